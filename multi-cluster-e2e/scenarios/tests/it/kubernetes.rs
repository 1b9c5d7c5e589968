//! Agents on Kubernetes, with real API servers and controllers, but without nodes and pods.
//!
//! Each test starts a [`federation::KubeFederation`] of its own. `agent/kubernetes` tests errors
//! that a real API server does not return on demand (429, 500, closed streams), and
//! `multi-cluster-e2e/pods` tests pods.

mod api_server_down;
mod cluster;
mod cluster_dns;
mod conflict;
mod export_import;
mod federation;
mod inject;
mod invalid_exports;
mod later_namespace;
mod local_addresses;
mod manual_changes;
mod missing_crds;
mod no_needless_writes;
mod permissions;
mod replicas;
mod servers_down;
mod silent_api_server;
mod untrusted_pods;
