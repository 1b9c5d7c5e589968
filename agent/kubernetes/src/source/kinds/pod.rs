//! Pods: those with a sidecar, and the labels of the others, for subsets.

use std::collections::{BTreeMap, BTreeSet};

use agent_inject::SIDECAR_LABEL;
use agent_inject::options::inbound_ports;
use agent_objects::{Document, Finding, ObjectKey, Resource};
use agent_plan::mesh::MeshPod;
use federation_model::sidecars::PortSet;
use serde::Deserialize;

use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct Pods;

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
struct Metadata {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    service_account_name: Option<String>,
    node_name: Option<String>,
    host_network: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    phase: String,
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp>,
}

#[derive(Deserialize)]
struct PodIp {
    ip: String,
}

impl Pods {
    pub(in crate::source) const RESOURCE: Resource = Resource {
        kind: "Pod",
        plural: "Pods",
        group: "",
        versions: &["v1"],
        namespaced: true,
        without_crd: None,
    };
}

impl WatchedKind for Pods {
    fn resource(&self) -> &Resource {
        &Self::RESOURCE
    }

    fn is_local(&self) -> bool {
        false
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let Manifest { metadata, spec, status } = document.parse_fast()?;
        // The address of a finished pod can already belong to another one.
        let has_own_address = !spec.host_network && !matches!(status.phase.as_str(), "Succeeded" | "Failed");
        let has_sidecar = metadata.labels.contains_key(SIDECAR_LABEL);
        let addresses =
            status.pod_ips.iter().filter(|_| has_own_address).filter_map(|pod| pod.ip.parse().ok());
        let pod = MeshPod {
            namespace: document.namespace()?,
            service_account: spec.service_account_name.unwrap_or_else(|| "default".to_owned()),
            addresses: addresses.collect(),
            node: spec.node_name,
            labels: metadata.labels.into(),
            // A pod with an invalid annotation gets no sidecar. It was changed later, without effect.
            inbound_ports: inbound_ports(&metadata.annotations).unwrap_or_else(|_| PortSet::all()),
        };
        let key = document.key().clone();
        Ok(Box::new(move |index| {
            index.mesh.set_pod(key, pod, has_sidecar);
            Touched::default()
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        index.mesh.remove_pod(key);
        Touched::default()
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        index.mesh.pod_keys().cloned().collect()
    }

    fn count(&self, index: &Index) -> usize {
        index.mesh.pod_keys().count()
    }
}
