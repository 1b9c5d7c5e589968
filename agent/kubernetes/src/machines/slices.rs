//! Keeps the EndpointSlices of virtual machines in line with their readiness, and with the
//! selectors of Services.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::machine::{GROUP_LABEL, HEARTBEAT, READY};
use agent_mcs::names::{FIELD_MANAGER, SLICE_MANAGED_BY};
use agent_objects::LocalObjects;
use agent_objects::source_state::SourceState;
use agent_translate::Translation;
use agent_translate::cluster::MeshObjects;
use agent_translate::cluster::machines::{SLICE_MANAGER, endpoint_slice};
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use http::Method;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Client;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{API, Entry, MachineEntry};
use crate::call::{self, RequestError};
use crate::write_errors::ErrorReporter;

/// Time between two passes. They list what the watches of the agent drop: heartbeats, and the
/// selectors of Services.
const INTERVAL: Duration = Duration::from_secs(2);
/// A machine is unready after this time without a heartbeat. Only time in which this agent could
/// read the entry counts.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(40);
const SLICES: &str = "/apis/discovery.k8s.io/v1";

/// When each heartbeat of a ready machine was first seen, by the UID of its entry.
type Heartbeats = BTreeMap<String, (String, Instant)>;

/// Runs until the drain.
pub async fn run(
    client: Client,
    source: watch::Receiver<Arc<SourceState>>,
    translations: watch::Receiver<Option<Arc<Translation>>>,
    errors: ErrorReporter,
    drain: DrainWatcher,
) {
    let mut ready = Heartbeats::new();
    loop {
        let pass = async {
            let state = Arc::clone(&source.borrow());
            let translation = translations.borrow().clone();

            // Kubernetes deletes the slices of the last machine with its entry.
            let result = if state.loaded
                && let Some(translation) = translation
                && state
                    .objects
                    .workload_entries
                    .values()
                    .any(|entry| entry.machine.is_some())
            {
                reconcile(&client, &state.objects, &translation.mesh, &mut ready).await
            } else {
                Ok(())
            };

            errors.set(result.as_ref().err().map(|error| chain(error)));
            if let Err(error) = result {
                tracing::warn!(error = %chain(&error), "cannot update the EndpointSlices of machines, retrying");
            }

            sleep(INTERVAL).await;
        };

        tokio::select! {
            () = pass => {}
            () = drain.wait() => return,
        }
    }
}

/// Returns the first error of a write, after it has tried all.
async fn reconcile(
    client: &Client,
    objects: &LocalObjects,
    mesh: &MeshObjects,
    ready: &mut Heartbeats,
) -> Result<(), RequestError> {
    *ready = ready_machines(client, std::mem::take(ready)).await?;
    let existing = list(
        client,
        &format!("{SLICES}/endpointslices?labelSelector={SLICE_MANAGED_BY}%3D{SLICE_MANAGER}"),
    )
    .await?;

    let mut existing: BTreeMap<_, EndpointSlice> = existing
        .into_iter()
        .map(|slice| (path(&slice), slice))
        .collect();
    let mut listed = None;
    let mut services = Vec::<Service>::new();
    let mut result = Ok(());

    for (key, entry) in &objects.workload_entries {
        let Some(machine) = &entry.machine else {
            continue;
        };

        if listed.replace(&key.namespace) != Some(&key.namespace) {
            services = list(
                client,
                &format!("/api/v1/namespaces/{}/services", key.namespace),
            )
            .await?;
        }

        for service in &services {
            let Some(slice) =
                endpoint_slice(mesh, service, key, entry, ready.contains_key(&machine.uid))
            else {
                continue;
            };

            if existing
                .remove(&path(&slice))
                .is_none_or(|old| old.endpoints != slice.endpoints || old.ports != slice.ports)
            {
                let path = format!("{}?fieldManager={FIELD_MANAGER}&force=true", path(&slice));
                result = result.and(
                    call::patch(client, &path, call::APPLY, &json!(slice))
                        .await?
                        .require_success()
                        .map(drop),
                );
            }
        }
    }

    for path in existing.keys() {
        result = result.and(
            call::call(
                client,
                Method::DELETE,
                path,
                call::JSON,
                call::JSON,
                Vec::new(),
            )
            .await?
            .require_success()
            .map(drop),
        );
    }

    result
}

/// Also marks silent machines as unready, so that the next leader knows.
async fn ready_machines(client: &Client, mut last: Heartbeats) -> Result<Heartbeats, RequestError> {
    let mut ready = Heartbeats::new();
    for entry in list::<Entry>(
        client,
        &format!("{API}/workloadentries?labelSelector={GROUP_LABEL}"),
    )
    .await?
    {
        let (Some("true"), Some(heartbeat)) = (
            entry.annotation(READY),
            entry.annotation(HEARTBEAT).map(String::from),
        ) else {
            continue;
        };

        let [namespace, name, uid] = [
            entry.metadata.namespace,
            entry.metadata.name,
            entry.metadata.uid,
        ]
        .map(Option::unwrap_or_default);

        let since = last
            .remove(&uid)
            .filter(|(known, _)| *known == heartbeat)
            .map_or_else(Instant::now, |(_, since)| since);

        if since.elapsed() < HEARTBEAT_TIMEOUT {
            ready.insert(uid, (heartbeat, since));
        } else {
            tracing::warn!(
                namespace,
                machine = name,
                "the machine is unready, because it has no connection to an agent"
            );

            MachineEntry {
                namespace,
                name,
                uid,
            }
            .report(client, false)
            .await?;
        }
    }

    Ok(ready)
}

async fn list<T: DeserializeOwned>(client: &Client, path: &str) -> Result<Vec<T>, RequestError> {
    #[derive(Deserialize)]
    struct List<T> {
        items: Vec<T>,
    }

    Ok(call::get(client, path)
        .await?
        .require_success()?
        .object::<List<T>>()?
        .items)
}

fn path(EndpointSlice { metadata, .. }: &EndpointSlice) -> String {
    let [namespace, name] =
        [&metadata.namespace, &metadata.name].map(|text| text.as_deref().unwrap_or_default());
    format!("{SLICES}/namespaces/{namespace}/endpointslices/{name}")
}
