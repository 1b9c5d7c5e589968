//! The part of the IR that a node proxy gets, and its decisions about connections. Pure.
//!
//! The JSON of these types is a protocol between releases: see [`PROTOCOL_VERSION`].
//!
//! Reading order: [`NodeConfig`] → [`Route`] → [`Member`] → [`ConnectionPolicy`] → [`PodWaypoint`]
//! → [`Changes`] → [`NodeEncoder`] → [`Update`].

mod changes;
mod config;
mod datagrams;
mod encoder;
mod federation;
mod member;
mod policy;
mod route;
mod update;
mod waypoint;

pub use agent_ir::PodNetwork;
pub use agent_ir::waypoint::Record;
pub use changes::{Changes, OLDEST_PROTOCOL_VERSION, PROTOCOL_VERSION};
pub use config::{NodeConfig, Peer, PodConfig};
pub use datagrams::DatagramPolicy;
pub use encoder::{NodeEncoder, NodeView, Outdated};
pub use federation::Federation;
pub use member::{Inbound, Member};
pub use policy::ConnectionPolicy;
pub use route::Route;
pub use update::{Piece, Update};
pub use waypoint::{Hop, PodWaypoint};
