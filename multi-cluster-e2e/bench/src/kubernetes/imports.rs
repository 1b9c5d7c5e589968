//! Records when imports become ready for traffic.

use std::collections::{BTreeMap, BTreeSet};

use std::time::{Duration, Instant};

use anyhow::bail;
use futures::StreamExt;
use kube::api::{ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, ResourceExt};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::services::NAMESPACE;

/// The end of the name of the Service of an import.
const SERVICE_SUFFIX: &str = "-clusterset";

/// When each import became ready, by name.
type ReadyTimes = BTreeMap<String, Instant>;

/// A watch of ServiceImports and EndpointSlices, until it is dropped.
#[derive(Debug)]
pub(super) struct Imports {
    ready: watch::Receiver<ReadyTimes>,
    task: JoinHandle<()>,
}

impl Drop for Imports {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Imports {
    pub(super) fn watch(client: Client) -> Self {
        let (sender, ready) = watch::channel(ReadyTimes::new());
        let task = tokio::spawn(record(client, sender));
        Self { ready, task }
    }

    /// Waits until an import is ready, and returns when that was. `None` after a timeout.
    pub(super) async fn wait_ready(&self, name: &str, limit: Duration) -> Option<Instant> {
        let mut ready = self.ready.clone();
        let ready = timeout(limit, ready.wait_for(|ready| ready.contains_key(name)))
            .await
            .ok()?
            .ok()?;
        ready.get(name).copied()
    }

    /// Waits until all imports are ready, and returns when each one was.
    pub(super) async fn wait_all_ready(
        &self,
        names: impl Iterator<Item = &str> + Clone,
        limit: Duration,
    ) -> anyhow::Result<Vec<Instant>> {
        let mut ready = self.ready.clone();
        let all = |ready: &ReadyTimes| names.clone().all(|name| ready.contains_key(name));
        if let Ok(Ok(ready)) = timeout(limit, ready.wait_for(all)).await {
            return Ok(names.filter_map(|name| ready.get(name)).copied().collect());
        }

        let ready = self.ready.borrow();
        let all = names.clone().count();
        let missing = names.filter(|name| !ready.contains_key(*name)).count();
        bail!(
            "{missing} of {all} imports are not ready after {} s",
            limit.as_secs()
        )
    }
}

async fn record(client: Client, ready: watch::Sender<ReadyTimes>) {
    let watch = |group, version, kind| {
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
        let api = Api::<DynamicObject>::namespaced_with(client.clone(), NAMESPACE, &resource);
        watcher(api, watcher::Config::default())
            .applied_objects()
            .boxed()
    };

    let imports = watch("multicluster.x-k8s.io", "v1beta1", "ServiceImport");
    let slices = watch("discovery.k8s.io", "v1", "EndpointSlice");
    let mut objects = futures::stream::select(imports, slices);

    let mut with_status = BTreeSet::new();
    let mut with_endpoints = BTreeSet::new();
    while let Some(object) = objects.next().await {
        let object = match object {
            Ok(object) => object,
            Err(error) => {
                eprintln!("a watch was interrupted and continues: {error}");
                continue;
            }
        };

        let (name, names) = match import_with_endpoints(&object) {
            Some(name) => (name.to_owned(), &mut with_endpoints),
            None if is_ready(&object.data) => (object.name_any(), &mut with_status),
            None => continue,
        };
        names.insert(name.clone());

        if with_status.contains(&name) && with_endpoints.contains(&name) {
            ready.send_modify(|ready| {
                ready.entry(name).or_insert_with(Instant::now);
            });
        }
    }
}

/// The import to which an EndpointSlice gives endpoints.
fn import_with_endpoints(slice: &DynamicObject) -> Option<&str> {
    slice.data.pointer("/endpoints/0")?;
    slice
        .labels()
        .get("kubernetes.io/service-name")?
        .strip_suffix(SERVICE_SUFFIX)
}

fn is_ready(import: &Value) -> bool {
    let conditions = import
        .pointer("/status/conditions")
        .and_then(Value::as_array);
    let has = |condition: &Value, key: &str, value: &str| {
        condition.get(key).and_then(Value::as_str) == Some(value)
    };

    conditions
        .into_iter()
        .flatten()
        .any(|condition| has(condition, "type", "Ready") && has(condition, "status", "True"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn import_is_ready_if_its_condition_is() {
        let with = |kind: &str, status: &str| json!({"status": {"conditions": [{"type": kind, "status": status}]}});
        assert!(is_ready(&with("Ready", "True")));
        assert!(!is_ready(&with("Ready", "False")));
        assert!(!is_ready(&with("Accepted", "True")));
        assert!(!is_ready(&json!({})));
    }
}
