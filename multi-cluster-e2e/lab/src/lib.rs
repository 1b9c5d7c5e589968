//! A whole clusterset on one machine: federation servers, agents, gateways, sample backends and
//! optional Envoys, all as real processes with real certificates. `isthmus-lab`, the scenarios and
//! the benchmarks use this library.
//!
//! It must never leave a process or a file behind that the user did not ask to keep, listen on
//! anything but loopback, or change a daemon other than through its sockets. Only the Envoys of
//! [`ingress`] listen on all addresses, as in a pod.
//!
//! Reading order:
//! - [`topology`], [`samples`], [`ports`], [`loopback`], [`plan`]: which clusters, services and
//!   addresses a lab has
//! - [`layout`], [`binaries`], [`cache`], [`render`], [`ca`]: its files
//! - [`process`]: its processes
//! - [`network`], [`wan`]: simulated links between clusters
//! - [`launch`], [`lab`]: starting and stopping it
//! - [`deployment`], [`ingress`], [`unbound`], [`outage`]: what tests and benchmarks add to it
//! - [`state`], [`control`], [`overview`]: what the commands of `isthmus-lab` read and send
//! - [`backend`], [`client`], [`admin`], [`observe`], [`wait`], [`mod@envoy`]: calling and
//!   observing it
//! - [`check`], [`kind`]: the checks of `isthmus-lab check` and `isthmus-lab kind-check`
//!
//! Unit tests are beside each module; tests with all processes are in
//! `multi-cluster-e2e/scenarios`.

pub mod admin;
pub mod backend;
pub mod binaries;
pub mod ca;
pub mod cache;
pub mod check;
pub mod client;
pub mod control;
pub mod deployment;
pub mod envoy;
pub mod ingress;
pub mod kind;
pub mod lab;
pub mod launch;
pub mod layout;
pub mod loopback;
pub mod network;
pub mod observe;
pub mod outage;
pub mod overview;
pub mod plan;
pub mod ports;
pub mod process;
pub mod render;
pub mod samples;
pub mod state;
pub mod topology;
pub mod unbound;
pub mod wait;
pub mod wan;
