//! Process infrastructure that all daemons share: start-up and shutdown, command line,
//! configuration file, logs, exit codes, admin endpoint, the TLS and Unix sockets under gRPC,
//! tunnels through HTTP proxies, UDP sockets, and limits of rates and connections.
//!
//! This crate knows no clusters, services or SPIFFE ids, makes no trust decisions (callers pass the
//! TLS configurations), and depends on no other crate of the workspace.
//!
//! Start with [`daemon`]: a daemon's `main.rs` is a [`daemon::Daemon`] value.

pub mod admin;
pub mod backoff;
pub mod bind;
pub mod build_info;
pub mod channel;
pub mod config;
pub mod connection_limit;
pub mod daemon;
pub mod drain;
pub mod exit;
pub mod expiry;
pub mod fair_pool;
pub mod file_limit;
pub mod files;
pub mod grpc;
pub mod http_proxy;
pub mod keyed_semaphore;
pub mod long_link;
pub mod memory_limit;
pub mod metrics;
#[cfg(target_os = "linux")]
pub mod netns;
pub mod readiness;
pub mod renewal;
pub mod request_headers;
pub mod signal;
pub mod state_file;
pub mod tasks;
pub mod telemetry;
pub mod token_bucket;
pub mod udp;
