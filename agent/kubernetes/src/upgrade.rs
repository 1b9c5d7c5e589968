//! What an earlier release has left in the cluster, and this release cannot take over.

use std::fmt::Debug;
use std::time::Duration;

use agent_mcs::content::DerivedKind;
use agent_mcs::names::{MANAGED_BY, MANAGED_BY_VALUE};
use agent_mcs::parse;
use federation_model::release::is_too_old;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::call::RequestError;
use crate::connect::ApiServerError;

/// Timeout of each request. The agent does not start meanwhile.
const TIMEOUT: Duration = Duration::from_secs(10);
const PAGE_OBJECTS: u32 = 500;
const NAME_LABEL: &str = "app.kubernetes.io/name";
const VERSION_LABEL: &str = "app.kubernetes.io/version";

/// A derived Service that gives pods a VIP, as `namespace/name`.
///
/// # Errors
/// If the Services cannot be listed.
pub async fn find_service_with_vips(client: Client) -> Result<Option<String>, RequestError> {
    let selector = format!("{MANAGED_BY}={MANAGED_BY_VALUE}");
    let services: Api<Service> = Api::all(client);
    find(services, &selector, |service: &Service| {
        let (name, derived) = parse::derived(service)?;
        if derived.managed && derived.content.as_ref()?.kind == DerivedKind::LoadBalancer {
            Some(format!("{}/{}", name.namespace, name.name))
        } else {
            None
        }
    })
    .await
}

/// The name of a pod with an agent of a release before 0.5. Replicas report no release to each
/// other, but the chart labels their pods.
///
/// # Errors
/// If the pods cannot be listed.
pub async fn find_unsupported_agent(
    client: Client,
    namespace: &str,
) -> Result<Option<String>, RequestError> {
    let pods: Api<Pod> = Api::namespaced(client, namespace);
    let selector = format!("{NAME_LABEL}=isthmus-agent");
    find(pods, &selector, |pod: &Pod| {
        let phase = pod.status.as_ref()?.phase.as_deref()?;
        if phase == "Running" && is_too_old(pod.labels().get(VERSION_LABEL)?) {
            pod.metadata.name.clone()
        } else {
            None
        }
    })
    .await
}

/// The first result of `describe` for the objects with these labels.
async fn find<K: Clone + Debug + DeserializeOwned>(
    api: Api<K>,
    selector: &str,
    describe: fn(&K) -> Option<String>,
) -> Result<Option<String>, RequestError> {
    let mut params = ListParams::default().labels(selector).limit(PAGE_OBJECTS);
    loop {
        let page = timeout(TIMEOUT, api.list(&params)).await;
        let page = page
            .map_err(|elapsed| RequestError::Unreachable(Box::new(elapsed)))?
            .map_err(|error| {
                RequestError::Unreachable(Box::new(ApiServerError::from_kube(&error)))
            })?;

        if let Some(found) = page.items.iter().find_map(describe) {
            return Ok(Some(found));
        }

        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(None);
        }
    }
}
