//! What an agent and its proxies share. Pure. The federation servers do not use it.
//!
//! Reading order: [`ServicePortId`] → [`Trust`] → [`GatewayConfig`] with [`client_rules`] and
//! [`endpoint_selector`] → [`Target`] → [`client_filter`] → [`GatewayPaths`] with [`ClusterTag`] →
//! [`CompletedDrain`] → [`sidecars`] → [`workload_info`] → [`machine`].

mod active_exports;
pub mod client_filter;
pub mod client_rules;
mod cluster_tag;
mod drain;
pub mod endpoint_selector;
mod gateway;
pub mod machine;
mod paths;
mod protocol;
pub mod proxy_timing;
mod service_port;
pub mod sidecars;
mod target;
pub mod testing;
mod trust;
pub mod workload_info;
mod zones;

pub use active_exports::ActiveExports;
pub use cluster_tag::ClusterTag;
pub use drain::CompletedDrain;
pub use gateway::{ExportedPort, GatewayConfig};
pub use paths::{GatewayPaths, ReverseCluster};
pub use protocol::{DETECTION_TIME, HTTP_ALPN, HTTP_DETECTION, HTTP_POOL_ALPN, UNREACHED_HEADER};
pub use service_port::{InvalidServicePortId, SNI_PREFIX, ServicePortId, sni};
pub use target::{DEFAULT_CONNECT_TIMEOUT, EgressListener, ExpectedPeer, Target, TargetGroup, Via};
pub use trust::{Admission, Denial, Trust};
pub use zones::GatewayZones;
