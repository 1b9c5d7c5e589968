//! The agent's access to its cluster's API server. Only `agent-agent` and end-to-end tests use this
//! crate, and no other crate of the agent uses kube.
//!
//! - [`connect`]: the client, and errors of the API server.
//! - [`permissions`]: the RBAC rules that the agent needs.
//! - [`source`]: watches, and the objects that they deliver.
//! - [`apply`]: writes the objects that `agent_mcs` desires.
//! - [`lease`] and [`system_pods`]: the leader among the replicas, and the pods of agents and
//!   gateways.
//! - [`upgrade`]: the objects of an earlier release that stop an upgrade.
//! - [`changes`]: watches of single objects.
//! - [`references`]: the Secrets and ConfigMaps that Gateways use.
//! - [`secrets`], [`config_map`], [`tokens`], [`coredns`] and [`webhook_ca`]: the agent's identity,
//!   the published CA certificates, reviews of service-account tokens, CoreDNS' stub zone, and the
//!   certificate of the agent's webhook.
//!
//! Unmanaged objects are never written. There is no client-side rate limit for reads and writes of
//! objects. Secrets do not appear in logs, errors or metrics.
//!
//! Tests: tables beside each module; `tests/` runs the watches against a fake API server with
//! faults. Tests with a real kube-apiserver are in `multi-cluster-e2e`.

mod call;
mod error_status;
mod events;

pub mod apply;
pub mod capture_failures;
pub mod changes;
pub mod config_map;
pub mod connect;
pub mod coredns;
pub mod lease;
pub mod local_addresses;
pub mod logins;
pub mod machines;
pub mod missing_sidecars;
pub mod node_pods;
pub mod permissions;
pub mod pod_condition;
pub mod pod_events;
pub mod references;
pub mod secrets;
pub mod source;
pub mod system_pods;
pub mod tokens;
pub mod uninstall;
pub mod upgrade;
pub mod webhook_ca;
pub mod write_errors;

pub use call::RequestError;
pub use kube::Client;
