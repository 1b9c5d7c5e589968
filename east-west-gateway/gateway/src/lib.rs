//! `isthmus-gateway`: carries traffic between clusters over mTLS, for workloads without a proxy of
//! their own.
//!
//! The gateway accepts connections from other clusters (ingress) and from local clients of imported
//! services (egress). It keeps running with its last good configuration while the agent is
//! unavailable.
//!
//! Start with [`app`]. An ingress connection passes through [`listen`], [`mod@tls`], `dial` of the
//! data path and [`relay`], and [`tracker`] closes it if a later configuration forbids it, or a
//! drain asks for that. [`reverse`] serves clusters behind NAT, and relays. [`unverified`] and
//! `forwarded` limit clients until they are verified, and [`permits`] and [`admission`] afterwards.
//! The tests in `tests/it/` run complete gateways in one process with a simulated agent.

pub mod access_log;
pub mod admission;
pub mod app;
pub mod applied_config;
pub mod client_traffic;
pub mod config;
pub mod config_source;
pub mod datagrams;
mod denials;
pub mod egress;
mod forwarded;
pub mod listen;
mod machines;
pub mod metrics;
pub mod peers;
pub mod permits;
pub mod probe;
pub mod proxy_header;
pub mod proxy_state;
mod reached_limits;
pub mod relay;
pub mod reverse;
pub mod status;
pub mod tls;
pub mod tracker;
pub mod transport;
pub mod tunnel;
pub mod unverified;
