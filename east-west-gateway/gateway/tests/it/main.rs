//! Complete gateways in one process, with real sockets and TLS. Only the agent is simulated.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic fails the test"
)]

mod access_log;
mod agent_tls;
mod assigned_ports;
mod backends;
mod balancer;
mod client_filters;
mod clients;
mod config_source;
mod datagrams;
mod drains;
mod egress;
mod failover;
mod fake_agent;
mod fixture;
mod http_pools;
mod ingress;
mod local_clients;
mod long_links;
mod outages;
mod policies;
mod probes;
mod proxy_protocol;
mod refusals;
mod relays;
mod session_affinity;
mod sessions;
mod spill_over;
mod strangers;
