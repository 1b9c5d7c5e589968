//! The agent of one cluster. It publishes the cluster's exports to the federation, and configures
//! gateways, Envoys and DNS for the services that other clusters export.
//!
//! Data flow:
//! 1. A **source** reads the cluster's objects: [`source::files`] from a directory,
//!    `agent_kubernetes::source` from the API server.
//! 2. `agent-exports`, `agent-imports` and `agent-translate` combine them with the view of the
//!    federation, which `federation-client` receives, into a **plan**: the IR. `planner`
//!    computes it after every change.
//! 3. The **outputs** apply the plan: [`control`] configures the gateways, `agent-xds` the Envoys,
//!    and `agent-dns` resolves the imported services. On Kubernetes, `agent_kubernetes::apply`
//!    writes ServiceImports and EndpointSlices. The exports of the cluster go back to the
//!    federation.
//!
//! The agent continues to serve the last plan when servers, gateways or the source fail. It also
//! holds the CA of the cluster's trust domain ([`ca`]); it never receives the private key of a
//! gateway.
//!
//! Reading order: [`config`] → [`app`] (start) → [`source`] → `planner`, with `mesh`,
//! `peer_health` and `health_checks` → [`federation`] (joining, publication)
//! → [`control`] → [`load`] → [`ca`] → [`storage`] → [`status`] and [`metrics`] →
//! [`commands`] (`check`, `coredns`, `capture`) → [`node_capture`] → [`jwks`] → [`replicas`].
//!
//! Tests: unit tests beside the modules; `tests/it` runs whole agents over real sockets.

mod api_server;
pub mod app;
pub mod ca;
mod cluster_dns;
pub mod commands;
pub mod config;
pub mod control;
pub mod federation;
mod gateway_hosts;
mod global_hosts;
mod health_checks;
mod http_prober;
pub mod injection;
pub mod jwks;
pub mod label_state;
pub mod load;
mod mesh;
pub mod metrics;
mod name_server;
pub mod node_capture;
mod peer_health;
pub mod peer_records;
mod planner;
pub mod replicas;
mod report_limits;
pub mod source;
pub mod status;
pub mod storage;
