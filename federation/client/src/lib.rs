//! Client of the federation servers, for agents and operators. Any server can answer; the client
//! switches to another one when a server fails.
//!
//! Owns joining and certificate renewal, the agent's three streams (publish, watch, report), the
//! last known good view on disk, and the operators' calls. Decides neither what is exported nor how
//! imports are merged, and publishes only views that are complete up to one revision.
//!
//! Reading order: [`timing`], [`servers`], `connect` and [`error`] → [`mod@join`] and [`renew`] →
//! [`publish`], [`watch`], [`report`], [`counts`] and [`last_known_good`] → [`agent_client`], which
//! runs them → [`admin_client`] and [`admin_streams`].
//!
//! Tests: ledger, assembler and file format next to the code; against in-process servers with real
//! TLS in `tests/it`.

pub mod admin_client;
mod admin_failover;
pub mod admin_streams;
mod admin_trust;
pub mod agent_client;
mod connect;
pub mod counts;
pub mod error;
pub mod join;
pub mod last_known_good;
mod login;
mod measure;
mod notices;
pub mod publish;
pub mod renew;
pub mod report;
pub mod servers;
pub mod timing;
pub mod watch;

pub use admin_client::{AdminClient, OutdatedCatalog, TokenOptions};
pub use agent_client::{AgentClient, AgentConfig, AgentHandle, AppliedRevisions};
pub use connect::ChannelFactory;
pub use counts::RequestCounts;
pub use error::ClientError;
pub use join::{JoinedCluster, join, join_as_owner};
pub use login::LoginClient;
pub use measure::ReceivedRooms;
pub use notices::StateVerifier;
pub use publish::{ItemState, Publication, PublishStatus};
pub use renew::RenewedIdentity;
pub use servers::Servers;
pub use timing::Timing;
pub use watch::WatchStatus;
