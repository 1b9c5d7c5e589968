//! Network links for real IP packets, so that the kernel's TCP reacts to delay, loss and a full
//! queue as it does between regions. It needs Linux, `CAP_NET_ADMIN` and iproute2.
//!
//! A [`Router`] reads packets from a TUN device, and writes them back late or not at all. The
//! kernel removes the device and its routes when the process ends. This crate is optimized in debug
//! builds too, because it handles each packet.
//!
//! Reading order:
//! - [`quality`]: the properties of a link
//! - `device`, `attachment`: how packets reach the router
//! - `packet`, `classifier`, `flows`: which link a packet takes
//! - `emulator`, `netem`: two implementations of delay, loss and bandwidth
//! - `nat`: real NAT in front of a site, which also needs nftables
//! - `forwarder`, `router`: the thread that forwards packets, and its handle

mod attachment;
mod classifier;
mod device;
mod emulator;
mod flows;
mod forwarder;
mod nat;
mod netem;
mod packet;
pub mod quality;
mod router;

pub use self::attachment::Attachment;
pub use self::classifier::DirectionLookup;
pub use self::device::check_support;
pub use self::flows::{Direction, Flow};
pub use self::forwarder::Fault;
pub use self::nat::check_nat_support;
pub use self::router::{Router, Shaper};
