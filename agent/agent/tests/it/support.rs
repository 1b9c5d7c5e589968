//! Fixtures that only these tests use. The others are in `agent-testkit` and `agent-harness`.

pub mod agent;
pub mod backend;
pub mod gateway;
pub mod ingress;
pub mod mesh;
pub mod peers;
pub mod scrape;
pub mod sidecar;

use agent_xds::NodeMeta;

/// The settings of an Envoy with a certificate for `demo/client`.
pub fn workload() -> NodeMeta {
    NodeMeta {
        namespace: Some("demo".parse().unwrap()),
        service_account: Some("client".to_owned()),
        ..NodeMeta::default()
    }
}
