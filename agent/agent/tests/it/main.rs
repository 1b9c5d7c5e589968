//! Tests of the whole agent, and of its local gRPC API with real sockets and a real Envoy.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]
#![allow(
    unreachable_pub,
    reason = "nothing is reachable from outside a test binary"
)]

mod access;
mod agent_on_kubernetes;
mod agent_with_files;
mod envoy;
mod envoy_connections;
mod envoy_inbound;
mod envoy_trust;
mod failover_policies;
mod features;
mod gateway_control;
mod gateway_control_tls;
mod ingress;
mod istio;
mod istio_cases;
mod jwks;
mod pod_bootstrap;
mod promotion;
mod routing;
mod sidecars;
mod stored_secrets;
mod support;
mod telemetry;
mod upgrade;
mod without_proxies;
mod xds;
