//! Pods: their addresses and labels, and whether they have a sidecar.

use std::collections::BTreeSet;

use agent_objects::{Document, Finding, ObjectKey, Resource};
use agent_translate::cluster::MeshPod;

use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct Pods;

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
        let key = document.key().clone();
        let pod = MeshPod::decode(document)?;
        let has_sidecar = pod.has_sidecar();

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
        index.mesh.pods()
    }
}
