//! Namespaces, by their metadata only.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_inject::ProxyUser;
use agent_objects::service_labels::Labels;
use agent_objects::{Document, Finding, Kind, ObjectKey, Resource, decode};
use federation_model::Namespace;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct Namespaces;

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Metadata {
    #[serde(default)]
    pub(super) deletion_timestamp: Option<IgnoredAny>,
    #[serde(default)]
    pub(super) labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

impl WatchedKind for Namespaces {
    fn resource(&self) -> &Resource {
        &Namespace::RESOURCE
    }

    fn metadata_only(&self) -> bool {
        true
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let name = decode::<Namespace>(document)?;
        let Manifest { metadata } = document.parse()?;
        // Kubernetes sets the timestamp and the phase `Terminating` together.
        let exists = metadata.deletion_timestamp.is_none();
        Ok(Box::new(move |index| {
            set(index, &name, exists.then_some(metadata))
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        key.name
            .parse()
            .map_or_else(|_| Touched::default(), |name| set(index, &name, None))
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        let names = index.local.objects().namespaces.iter();
        names
            .map(|name| ObjectKey {
                namespace: "".into(),
                name: name.as_str().into(),
            })
            .collect()
    }

    fn count(&self, index: &Index) -> usize {
        index.local.objects().namespaces.len()
    }
}

/// `metadata` is `None` if the namespace does not exist.
fn set(index: &mut Index, name: &Namespace, metadata: Option<Metadata>) -> Touched {
    let exists = metadata.is_some();
    let labels = metadata.as_ref().map(|it| Labels::read(&it.labels));
    let inventory = &mut index.labels.inventory;
    let has_new_labels = inventory.set_namespace(name, labels.unwrap_or_default());

    let user = metadata
        .as_ref()
        .and_then(|metadata| ProxyUser::of_namespace(&metadata.annotations));
    index.mesh.set_proxy_user(name, user);
    index
        .mesh
        .set_namespace(name, metadata.map(|metadata| metadata.labels));

    let set = |namespaces: &mut BTreeSet<Namespace>| {
        if exists {
            namespaces.insert(name.clone())
        } else {
            namespaces.remove(name)
        }
    };

    let namespaces = &mut index.local.tables().namespaces;
    let local = namespaces.contains(name) != exists && set(Arc::make_mut(namespaces));
    Touched {
        local,
        observed: set(&mut index.observed.namespaces),
        ..Touched::problems(has_new_labels)
    }
}
