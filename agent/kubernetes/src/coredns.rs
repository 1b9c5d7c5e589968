//! Configures the cluster's DNS to forward `clusterset.local` to the agent, by a stub zone.
//!
//! Only the zone that Isthmus wrote is changed. If another entry already serves `clusterset.local`,
//! the operator must decide.
//!
//! Reading order: [`cluster`] (detects the backend) → [`object`] (reads and writes) → the backends:
//! [`edit`] (a Corefile, with [`block`] and [`corefile`]), [`custom`], [`kube_dns`], [`openshift`]
//! → [`restart`] → [`manual`] (the steps for an operator).
//!
//! Tests: golden files in `tests/golden/coredns` and tables in `tests.rs`.
//! `multi-cluster-e2e/scenarios` tests each backend with a real API server, and
//! `multi-cluster-e2e/pods` with CoreDNS.

mod block;
mod cluster;
mod corefile;
mod custom;
mod edit;
mod kube_dns;
mod manual;
mod object;
mod openshift;
mod outcome;
mod restart;

#[cfg(test)]
mod tests;

pub use block::{Listen, stub_zone};
pub use cluster::{apply, remove, service_address};
pub use edit::CorefileError;
pub use manual::{custom_patch, eks_values, kube_dns_entry, openshift_server, rke2_config};
pub use outcome::{CoreDnsError, EditResult, Restart, ZoneChange};
pub use restart::RestartPolicy;
