//! Nodes: the addresses of a gateways' Service of type NodePort, and the zones and address ranges of
//! pods.

use std::collections::BTreeSet;
use std::net::IpAddr;

use agent_objects::{Document, Finding, ObjectKey, Resource};
use federation_model::Zone;
use ipnet::IpNet;
use serde::Deserialize;

use super::namespace::Metadata;
use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

const ZONE: &str = "topology.kubernetes.io/zone";
/// Set by operators and by autoscalers (KEP-1143).
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

pub(in crate::source) struct Nodes;

/// What is kept of a Node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::source) struct Node {
    /// Ready and not being deleted.
    pub(in crate::source) ready: bool,
    /// Excluded from load balancers.
    pub(in crate::source) excluded: bool,
    /// `InternalIP`s.
    pub(in crate::source) addresses: Vec<IpAddr>,
    pub(in crate::source) zone: Option<Zone>,
}

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Spec {
    #[serde(rename = "podCIDRs")]
    pod_ranges: Vec<IpNet>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    addresses: Vec<Address>,
    conditions: Vec<Condition>,
}

#[derive(Deserialize)]
struct Address {
    #[serde(rename = "type")]
    kind: String,
    address: String,
}

#[derive(Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

impl Nodes {
    pub(in crate::source) const RESOURCE: Resource = Resource {
        kind: "Node",
        plural: "Nodes",
        group: "",
        versions: &["v1"],
        namespaced: false,
        without_crd: None,
    };
}

impl WatchedKind for Nodes {
    fn resource(&self) -> &Resource {
        &Self::RESOURCE
    }

    fn is_local(&self) -> bool {
        false
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let Manifest {
            metadata,
            spec,
            status,
        } = document.parse_fast()?;
        let ready = status
            .conditions
            .iter()
            .any(|c| c.kind == "Ready" && c.status == "True");
        let internal = status
            .addresses
            .iter()
            .filter(|address| address.kind == "InternalIP");

        let node = Node {
            ready: ready && metadata.deletion_timestamp.is_none(),
            excluded: metadata.labels.contains_key(EXCLUDED),
            addresses: internal
                .filter_map(|address| address.address.parse().ok())
                .collect(),
            zone: metadata.labels.get(ZONE).and_then(|zone| zone.parse().ok()),
        };

        let name = document.key().name.clone();
        Ok(Box::new(move |index| {
            index.mesh.set_zone(&name, node.zone.clone());
            index.mesh.set_pod_ranges(&name, Some(spec.pod_ranges));
            Touched::gateways(index.gateways.set_node(name, node))
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        index.mesh.set_zone(&key.name, None);
        index.mesh.set_pod_ranges(&key.name, None);
        Touched::gateways(index.gateways.nodes.remove(&key.name).is_some())
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        let names = index.gateways.nodes.keys();
        names
            .map(|name| ObjectKey {
                namespace: "".into(),
                name: name.clone(),
            })
            .collect()
    }

    fn count(&self, index: &Index) -> usize {
        index.gateways.nodes.len()
    }
}
