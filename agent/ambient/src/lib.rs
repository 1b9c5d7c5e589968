//! The part of the IR that a node proxy gets, and its decisions about connections. Pure.
//!
//! These types are sent as JSON between releases, so a new field needs a default.
//!
//! Reading order: [`NodeConfig`] → [`Route`] → [`Member`] → [`ConnectionPolicy`] → [`PodWaypoint`] → [`Changes`].

mod changes;
mod config;
mod member;
mod policy;
mod waypoint;

pub use agent_ir::PodNetwork;
pub use agent_ir::waypoint::Record;
pub use changes::Changes;
pub use config::{Federation, NodeConfig, Peer, PodConfig, Route};
pub use member::{Inbound, Member};
pub use policy::ConnectionPolicy;
pub use waypoint::{Hop, PodWaypoint};
