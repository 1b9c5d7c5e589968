//! Decisions about the sessions between gateways: which one a connection uses ([`placement`]), how
//! much the peer may send ([`window`]), and when a session is dead ([`liveness`]).

pub mod liveness;
pub mod placement;
pub mod window;
