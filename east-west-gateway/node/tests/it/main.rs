//! The node proxy with the agent that configures it. `processes` runs real node proxies, and
//! `multi-cluster-e2e/pods/ambient` tests real pods.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]
#![allow(
    unreachable_pub,
    reason = "nothing is reachable from outside a test binary"
)]

mod control;
mod decisions;
mod growth;
mod istio;
mod machines;
mod processes;
mod protocol;
mod waypoints;

use std::sync::Arc;

use agent_ambient::{Hop, Inbound, NodeConfig, PodNetwork};
use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_inject::SIDECAR_LABEL;
use agent_inject::ambient::MODE_LABEL;
use agent_ir::{Clusterset, Ir};
use agent_policy::Semantics;
use agent_testkit::node_stream::NodeStream;
use agent_testkit::resources::{Resources, pod, resource, settings};
use agent_translate::cluster::{AmbientSettings, MeshPod};
use agent_translate::{MeshSettings, Translation, Translator};
use federation_model::testing::parse;
use serde_json::{Value, json};

const WEB: &str = "10.0.0.1:8080";

/// The pod `web` on the node `a`, and `db` on `b`. The UID of a pod is its name.
#[derive(Clone)]
struct Cluster {
    /// The label of their namespace; `None` while it is deleted.
    mode: Option<&'static str>,
    network: PodNetwork,
    /// The labels of `web`.
    labels: Value,
    resources: Vec<Value>,
    semantics: Semantics,
    outbound: OutboundTrafficPolicy,
}

impl Cluster {
    fn new(resources: impl IntoIterator<Item = Value>) -> Self {
        let network = PodNetwork {
            condition: Some(true),
            ..PodNetwork::default()
        };

        Self {
            mode: Some("ambient"),
            network,
            labels: json!({}),
            resources: resources.into_iter().collect(),
            semantics: Semantics::Isthmus,
            outbound: OutboundTrafficPolicy::AllowAny,
        }
    }

    fn translate(&self) -> Arc<Ir> {
        self.translate_with(agent_testkit::clusterset::config([]))
    }

    fn translate_with(&self, federation: Clusterset) -> Arc<Ir> {
        self.translation(federation).ir
    }

    fn translation(&self, federation: Clusterset) -> Translation {
        let pods = [
            ("demo", "web", "web", "a"),
            ("demo", "db", "db", "b"),
            ("kube-system", "proxy-a", "isthmus-node", "a"),
            ("kube-system", "proxy-b", "isthmus-node", "b"),
        ];

        let pods = pods
            .into_iter()
            .zip(1..)
            .map(|((namespace, name, account, node), host)| {
                let mut pod = pod(
                    name,
                    account,
                    format!("10.0.0.{host}"),
                    if name == "web" {
                        self.labels.clone()
                    } else {
                        json!({})
                    },
                );

                pod["metadata"]["namespace"] = namespace.into();
                pod["spec"]["nodeName"] = node.into();
                pod
            });

        let mut all = Resources::decode(&pods.chain(self.resources.clone()).collect::<Vec<_>>());

        for (key, pod) in std::mem::take(&mut all.mesh.pods) {
            let (pods, mut network) = if pod.labels.contains_key(SIDECAR_LABEL) {
                (&mut all.mesh.pods, PodNetwork::default())
            } else {
                (&mut all.mesh.pods_without_sidecar, self.network.clone())
            };
            network.uid = key.name.to_string();

            let pod = MeshPod {
                network: Some(network.into()),
                ..Arc::unwrap_or_clone(pod)
            };
            pods.insert(key, pod.into());
        }

        all.mesh.namespaces.extend(self.mode.map(|mode| {
            (
                parse("demo"),
                Arc::new([(MODE_LABEL.into(), mode.into())].into()),
            )
        }));

        all.mesh = AmbientSettings {
            system: parse("isthmus-system"),
            nodes: parse("kube-system"),
            reads_istio_label: false,
            has_machines: true,
        }
        .enroll(&all.mesh, &all.objects.workload_entries);

        all.translate(
            &mut Translator::new(MeshSettings {
                semantics: self.semantics,
                outbound: self.outbound,
                ..settings()
            }),
            federation,
        )
    }

    fn config(&self) -> NodeConfig {
        node_config(&self.translate())
    }
}

fn node_config(ir: &Arc<Ir>) -> NodeConfig {
    let mut config = NodeConfig::default();
    stream().update(&mut config, ir).unwrap();
    config
}

fn stream() -> NodeStream {
    NodeStream::new("proxy-a")
}

fn authorize(config: &NodeConfig, client: Option<&str>) -> Result<(), String> {
    let inbound = Inbound {
        client: client.map(|id| parse(&format!("spiffe://{id}"))),
        routed_for: None,
        source: parse("10.0.0.2"),
        destination: parse(WEB),
        server_name: String::new(),
        service: Some(parse("demo/web:80")),
        hop: Hop::Direct,
    };

    config.pods["web"]
        .member
        .as_ref()
        .unwrap()
        .authorize(config.federation.as_ref().unwrap(), &inbound)
}

fn policy(action: &str, rule: Value) -> Value {
    resource(
        "AuthorizationPolicy",
        "rule",
        json!({"action": action, "rules": [rule]}),
    )
}
