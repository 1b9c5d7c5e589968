//! Finds running pods that should have a sidecar but have none, because they started before they
//! were labeled.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_inject::{SIDECAR_LABEL, Settings, inject};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::Namespace;
use k8s_openapi::api::core::v1;
use kube::Client;
use kube::api::{Api, ListParams};
use tokio::sync::watch;

use crate::connect::ApiServerError;

/// Time between two searches.
const INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of pods of a namespace that are examined.
const MAX_PODS: u32 = 100;
/// The webhooks ignore these namespaces, and the system namespace.
const EXCLUDED: [&str; 3] = ["kube-system", "kube-public", "kube-node-lease"];

/// The labels that ask for sidecars, as in the chart's MutatingWebhookConfiguration.
struct Selectors {
    /// Namespaces with sidecars.
    namespaces: &'static str,
    /// Their pods that should have one.
    pods: &'static str,
    /// Pods of any namespace that should have one.
    single_pods: &'static str,
}

const OWN: Selectors = Selectors {
    namespaces: "isthmus.dev/inject=enabled",
    pods: "isthmus.dev/inject!=disabled",
    single_pods: "isthmus.dev/inject=enabled",
};
const ISTIO: Selectors = Selectors {
    namespaces: "istio-injection=enabled,!isthmus.dev/inject",
    pods: "!isthmus.dev/inject,sidecar.istio.io/inject!=false",
    single_pods: "!isthmus.dev/inject,sidecar.istio.io/inject=true",
};

/// Searches periodically and publishes the pods (`namespace/name`), until the drain.
pub async fn run(
    client: Client,
    settings: Settings,
    system: Namespace,
    found: watch::Sender<BTreeSet<String>>,
    drain: DrainWatcher,
) {
    loop {
        match search(&client, &settings, &system).await {
            Ok(pods) => {
                send_if_changed(&found, pods);
            }
            Err(error) => tracing::debug!(%error, "cannot search for pods without a sidecar"),
        }

        tokio::select! {
            () = tokio::time::sleep(INTERVAL) => {}
            () = drain.wait() => return,
        }
    }
}

async fn search(
    client: &Client,
    settings: &Settings,
    system: &Namespace,
) -> Result<BTreeSet<String>, ApiServerError> {
    let mut found = BTreeSet::new();
    for selectors in std::iter::once(OWN).chain(settings.istio_annotations.then_some(ISTIO)) {
        // Any version, so that the API server answers from its cache.
        let labeled = ListParams::default()
            .match_any()
            .labels(selectors.namespaces);
        let namespaces = Api::<v1::Namespace>::all(client.clone())
            .list_metadata(&labeled)
            .await;

        let namespaces = namespaces
            .map_err(|error| ApiServerError::from_kube(&error))?
            .items;
        let names = namespaces
            .iter()
            .filter_map(|namespace| namespace.metadata.name.as_deref());

        let of_namespaces = names.map(|name| {
            (
                Api::<v1::Pod>::namespaced(client.clone(), name),
                selectors.pods,
            )
        });

        for (pods, labels) in
            of_namespaces.chain([(Api::all(client.clone()), selectors.single_pods)])
        {
            let without = ListParams::default()
                .match_any()
                .limit(MAX_PODS)
                .labels(&format!("!{SIDECAR_LABEL},{labels}"))
                .fields("status.phase=Running");

            let pods = pods
                .list(&without)
                .await
                .map_err(|error| ApiServerError::from_kube(&error))?;

            found.extend(
                pods.items
                    .iter()
                    .filter_map(|pod| name_if_missing(pod, settings, system)),
            );
        }
    }

    Ok(found)
}

/// The name of the pod if a new one like it would get a sidecar.
fn name_if_missing(pod: &v1::Pod, settings: &Settings, system: &Namespace) -> Option<String> {
    let namespace = pod.metadata.namespace.as_deref()?;
    let excluded = EXCLUDED.contains(&namespace) || namespace == system.as_str();
    let remains = !excluded && pod.metadata.deletion_timestamp.is_none();
    let name = format!("{namespace}/{}", pod.metadata.name.as_deref()?);

    if remains && inject(&mut serde_json::to_value(pod).ok()?, settings).is_ok() {
        Some(name)
    } else {
        None
    }
}
