//! Real Kubernetes API servers for tests: etcd, kube-apiserver and optionally
//! kube-controller-manager, as processes on loopback, without root, containers or pods.
//!
//! It must never leave a process or directory behind, even if a test panics or is killed, and knows
//! nothing of Isthmus except where its CRDs are.
//!
//! Reading order: [`binaries`] → [`options`] and [`certificates`] → [`api_server`] (start and stop)
//! → [`objects`] and [`crds`] (reading and writing) → [`audit`] (the requests that it received).
//! [`proxy`] silences connections.
//!
//! Unit tests are beside each module; tests with real processes are in `tests/`. They need
//! `deploy/setup/kubernetes.sh` and `cargo build --workspace`.

pub mod api_server;
pub mod audit;
pub mod binaries;
pub mod certificates;
pub mod crds;
pub mod kubeconfig;
pub mod objects;
pub mod options;
pub mod proxy;

pub use api_server::ApiServer;
pub use objects::{Kind, Objects};
pub use options::{Options, User};
