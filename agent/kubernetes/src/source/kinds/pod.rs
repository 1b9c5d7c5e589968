//! Pods: their addresses and labels, and whether they have a sidecar.

use std::collections::BTreeSet;

use agent_objects::service_labels::evidence::{self, Evidence};
use agent_objects::{Document, Finding, ObjectKey, Resource};
use agent_translate::cluster::MeshPod;

use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct Pods;

impl Pods {
    pub(in crate::source) const RESOURCE: Resource = evidence::POD;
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

        let mut evidence = Evidence::decode(&Self::RESOURCE, document)?;
        if let Some(evidence) = &mut evidence {
            evidence.share_labels(&pod.labels);
        }

        Ok(Box::new(move |index| {
            let inventory = &mut index.labels.inventory;
            inventory.set_evidence(&Self::RESOURCE, &key, evidence);
            index.mesh.set_pod(key, pod, has_sidecar);
            Touched::default()
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        let inventory = &mut index.labels.inventory;
        inventory.set_evidence(&Self::RESOURCE, key, None);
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
