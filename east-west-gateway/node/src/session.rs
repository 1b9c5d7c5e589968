//! Sessions: the connections from one pod to one port of another share an mTLS connection with
//! HTTP/2. For a pod of another cluster that has no proxy, the east-west gateway is the server.
//!
//! Each connection is a `CONNECT` stream. Its client and destination are those of the session, and
//! the server authorizes it separately.
//!
//! Reading order: `plan` → `client` → `pool` → `lifetime` → `server` → `budget`.

mod budget;
mod client;
mod lifetime;
mod plan;
mod pool;
mod server;

pub(crate) use self::budget::{Budget, Budgets};
pub(crate) use self::client::{Opened, connect};
pub(crate) use self::lifetime::Lifetimes;
pub(crate) use self::plan::SessionPlan;
pub(crate) use self::pool::Pool;
pub(crate) use self::server::{ServedSession, lifetime_for};

pub(crate) const SESSION_ALPN: &str = "isthmus-node/1";

/// A further ALPN protocol, which no server selects. It asks for the window of a long link.
pub(crate) const DISTANT_ALPN: &str = "isthmus-distant";

/// Maximum number of connections of a session. Even if none is read, they do not use up its window.
const MAX_CONNECTIONS: u32 = 1_000;
