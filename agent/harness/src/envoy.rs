//! Starts Envoys for the local API of an agent.

use agent_testkit::envoy::Envoy;
use agent_xds::bootstrap::XdsProtocol;
use agent_xds::node::TELEMETRY_KEY;
use agent_xds::{NodeMeta, NodeStatus};
use federation_testkit::within_deadline;
use serde_json::Value;

use crate::LocalApiServer;

impl LocalApiServer {
    /// Starts an Envoy, and waits until it has accepted resources of these types from the agent.
    ///
    /// It rejects unknown fields, because the field numbers in `agent-envoy-api` are written by
    /// hand.
    pub async fn start_envoy(
        &self,
        node: &str,
        protocol: XdsProtocol,
        meta: NodeMeta,
        types: &[&str],
    ) -> Envoy {
        // `make soak` repeats the tests of sidecars and ingress gateways with telemetry.
        let has_telemetry =
            meta.pod_ips.is_some() && std::env::var_os("ISTHMUS_TELEMETRY").is_some();
        let edit = |bootstrap: &mut Value| {
            if has_telemetry {
                bootstrap["node"]["metadata"][TELEMETRY_KEY] = true.into();
            }
        };
        self.start_envoy_with(edit, node, protocol, meta, types)
            .await
    }

    /// Starts an Envoy without some sections of the bootstrap.
    pub async fn start_envoy_without(
        &self,
        sections: &[&str],
        node: &str,
        protocol: XdsProtocol,
        meta: NodeMeta,
        types: &[&str],
    ) -> Envoy {
        let edit = |bootstrap: &mut Value| {
            bootstrap
                .as_object_mut()
                .unwrap()
                .retain(|name, _| !sections.contains(&name.as_str()));
        };
        self.start_envoy_with(edit, node, protocol, meta, types)
            .await
    }

    /// Starts an Envoy with a changed bootstrap.
    pub async fn start_envoy_with(
        &self,
        edit: impl FnOnce(&mut Value),
        node: &str,
        protocol: XdsProtocol,
        meta: NodeMeta,
        types: &[&str],
    ) -> Envoy {
        let envoy = Envoy::spawn(edit, &self.dir, node, protocol, meta).await;
        let is_done = |status: &NodeStatus| {
            status.rejected > 0 || types.iter().all(|kind| status.acked.contains_key(kind))
        };
        let nodes = self
            .status
            .wait_for(|nodes| nodes.get(node).is_some_and(is_done));
        assert_eq!(within_deadline(nodes).await[node].last_error, None);

        envoy
    }
}
