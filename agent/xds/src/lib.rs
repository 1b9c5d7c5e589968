//! The xDS server of the agent. It configures the Envoys of the cluster over ADS with clusters,
//! endpoints, listeners, routes and secrets.
//!
//! - It sends nothing before the first configuration, because an empty response deletes what an
//!   Envoy still serves.
//! - It sends only changed resources, and never mixes the CA certificates of two trust domains.
//! - What an Envoy rejects is left out for that Envoy, and all else applies
//!   ([`session::Containment`], [`rejection`]).
//! - With many services, sidecars get the cluster of one when their workload connects to it
//!   ([`used_clusters`]), so their memory does not depend on the number of services.
//!
//! Reading order:
//! 1. [`node`] (Envoy's metadata), [`config`] (the IR arrives) and [`resource`] (names and
//!    versions).
//! 2. [`encoder`], then the path of a request: `outbound`, `inbound`, `ingress`, `waypoint` and
//!    `standalone`. These are pure. They share `upstream` (clusters), `http` (routes), `security`
//!    and [`common`]. `telemetry` and `envoy_filter` change their results.
//! 3. [`session`] (the protocol; pure), [`server`] (streams), [`status`] and [`bootstrap`].
//! 4. [`envoy_stats`] receives statistics for [`traffic`], [`demand`] and [`open_connections`], and
//!    `plaintext` the connections without mTLS.
//!
//! Tests: `standalone/tests.rs` compares resources with snapshots; `session/*/tests.rs` test the
//! protocol. `agent/agent/tests` runs the server over gRPC and with a real Envoy.

pub mod bootstrap;
pub mod common;
pub mod config;
pub mod demand;
pub mod encoder;
mod envoy_filter;
pub mod envoy_stats;
mod http;
mod inbound;
mod ingress;
mod metrics;
pub mod node;
pub mod open_connections;
mod outbound;
mod plaintext;
pub mod rejection;
pub mod release;
pub mod resource;
mod security;
pub mod server;
pub mod session;
mod standalone;
pub mod status;
mod telemetry;
pub mod traffic;
mod upstream;
pub mod used_clusters;
mod waypoint;

pub use config::{ConfigSender, MeshReceiver, MeshSender};
pub use encoder::{Encoder, EnvoyState};
pub use envoy_stats::EnvoyStats;
pub use node::{Inbound, NodeInfo, NodeMeta};
pub use resource::{ResourceType, Snapshot};
pub use server::{AdsService, XdsServer};
pub use status::{NodeStatus, XdsStatus};
pub use traffic::TrafficCollector;
pub use used_clusters::UsedClusters;

pub use self::plaintext::{PlaintextClients, PlaintextLog};
pub use self::server::account::ProxyAccount;
