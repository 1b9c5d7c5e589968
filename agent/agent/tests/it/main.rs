//! Tests of the whole agent, and of its local gRPC API with real sockets and a real Envoy.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]
#![allow(
    dead_code,
    unreachable_pub,
    reason = "other crates' tests use the rest of the shared fakes"
)]

mod access;
mod agent_on_kubernetes;
mod agent_with_files;
mod ambient;
mod envoy;
mod envoy_connections;
mod envoy_inbound;
#[path = "../../../kubernetes/tests/it/fake_api.rs"]
mod fake_api;
#[path = "../../../../federation/client/tests/support/fake_federation.rs"]
mod fake_federation;
mod features;
mod gateway_control;
mod gateway_control_tls;
mod golden;
mod ingress;
mod istio;
mod istio_cases;
mod jwks;
mod pod_bootstrap;
mod routes_page;
mod routing;
mod sidecars;
mod support;
mod telemetry;
mod xds;
