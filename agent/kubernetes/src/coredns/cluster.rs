//! Edits the Corefile in ConfigMap `kube-system/coredns`, or `coredns-custom` if the Corefile imports it, and restarts
//! the Deployment `coredns` if it does not reload.
//!
//! Repeated and concurrent runs are safe: the ConfigMap is written with the resource version that was read, and the
//! Deployment's pod template has the hash of the Corefile.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use federation_model::ServiceId;
use http::StatusCode;
use k8s_openapi::api::core::v1::Service;
use kube::Client;
use serde::Deserialize;
use serde_json::json;

use super::block::stub_zone;
use super::corefile::{has_reload, imports_custom_servers, listen};
use super::custom;
use super::edit::{CorefileError, insert_block, remove_block};
use super::restart::Configuration;
use crate::call::{self, CallError, Response};

/// A ConfigMap with a Corefile: its path and its description for messages.
type ConfigMapName = (&'static str, &'static str);
const COREDNS: ConfigMapName =
    ("/api/v1/namespaces/kube-system/configmaps/coredns", "ConfigMap kube-system/coredns");
/// The DNS cache on each node, an add-on of Kubernetes. Pods ask it instead of CoreDNS.
const NODE_LOCAL_DNS: ConfigMapName =
    ("/api/v1/namespaces/kube-system/configmaps/node-local-dns", "ConfigMap kube-system/node-local-dns");
const KEY: &str = "Corefile";
/// Maximum number of attempts if other clients change the ConfigMap at the same time.
pub(super) const MAX_ATTEMPTS: u32 = 8;

/// What was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EditResult {
    /// The change of the Corefile.
    pub change: CorefileChange,
    /// How CoreDNS loads it.
    pub restart: Restart,
}

/// A change of the Corefile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CorefileChange {
    /// The Corefile was up to date.
    None,
    /// The stub zone was added.
    Added,
    /// The stub zone was updated.
    Replaced,
    /// The stub zone was removed.
    Removed,
}

/// Whether to restart CoreDNS after a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestartPolicy {
    /// Only if CoreDNS does not reload the Corefile.
    IfNeeded,
    /// Always, instead of waiting up to two minutes for the reload.
    Always,
}

/// How CoreDNS loads the Corefile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Restart {
    /// There is nothing to load.
    None,
    /// Its plugin `reload` checks the file about every 30 s, after the kubelet has updated the volume.
    Reload,
    /// A rolling restart of its Deployment was started.
    Rollout,
}

/// Why the stub zone could not be changed.
#[derive(Debug, thiserror::Error)]
pub enum CoreDnsError {
    /// The ConfigMap does not exist or has no Corefile.
    #[error(
        "there is no Corefile in ConfigMap kube-system/coredns; add the output of `isthmus-agent coredns print` to \
         the configuration of the cluster's DNS"
    )]
    NoCorefile,
    /// The operator must change the Corefile first.
    #[error("cannot edit the Corefile in ConfigMap kube-system/coredns")]
    Corefile(#[from] CorefileError),
    /// CoreDNS cannot forward to a headless Service.
    #[error("Service {0} has no ClusterIP; CoreDNS needs a Service that is not headless")]
    Headless(ServiceId),
    /// Other clients changed the ConfigMap in every attempt.
    #[error(
        "another client changed ConfigMap kube-system/coredns during each of {MAX_ATTEMPTS} attempts; run the command again"
    )]
    Contended,
    /// The API server rejected a request.
    #[error("the API server rejected the request to {verb} {what} ({status}): {message}")]
    Refused {
        /// `read` or `change`.
        verb: &'static str,
        /// The object.
        what: &'static str,
        /// HTTP status.
        status: u16,
        /// The message of the API server.
        message: String,
    },
    /// There is no usable response.
    #[error("cannot access the API server")]
    Unreachable(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Adds or updates the stub zone. `dns` is the address of the Service for the agent's DNS.
///
/// # Errors
/// [`CoreDnsError`]. If the restart fails, the Corefile is already changed; another run repeats the restart.
pub async fn apply(client: &Client, dns: IpAddr, restart: RestartPolicy) -> Result<EditResult, CoreDnsError> {
    let insert = |corefile: &str| insert_block(corefile, &stub_zone(dns, &listen(corefile)));
    match edit(client, NODE_LOCAL_DNS, RestartPolicy::IfNeeded, insert).await {
        Ok(_) | Err(CoreDnsError::NoCorefile) => {}
        Err(error) => return Err(error),
    }
    let (_, corefile) = read_corefile(client, COREDNS).await?;
    if !imports_custom_servers(&corefile) {
        return edit(client, COREDNS, restart, insert).await;
    }
    // CoreDNS does not load a configuration that has the zone twice.
    edit(client, COREDNS, RestartPolicy::IfNeeded, remove_block).await?;
    let block = stub_zone(dns, &listen(&corefile));
    let change = custom::set(client, Some(&block)).await?;
    let has_reload = has_reload(&corefile);
    let loaded = Configuration { text: &format!("{corefile}{block}"), has_stub_zone: true, has_reload };
    let restart = loaded.load(client, restart, change).await?;
    Ok(EditResult { change, restart })
}

/// Removes the stub zone.
///
/// # Errors
/// As [`apply`].
pub async fn remove(client: &Client, restart: RestartPolicy) -> Result<EditResult, CoreDnsError> {
    match edit(client, NODE_LOCAL_DNS, RestartPolicy::IfNeeded, remove_block).await {
        Ok(_) | Err(CoreDnsError::NoCorefile) => {}
        Err(error) => return Err(error),
    }
    let removed = edit(client, COREDNS, restart, remove_block).await;
    let custom = custom::set(client, None).await?;
    match removed {
        // A cluster without a Corefile has no stub zone.
        Err(CoreDnsError::NoCorefile) => Ok(EditResult { change: custom, restart: Restart::None }),
        Ok(edited) if edited.change == CorefileChange::None && custom != CorefileChange::None => {
            let (_, corefile) = read_corefile(client, COREDNS).await?;
            let has_reload = has_reload(&corefile);
            let loaded = Configuration { text: &corefile, has_stub_zone: false, has_reload };
            let restart = loaded.load(client, restart, custom).await?;
            Ok(EditResult { change: custom, restart })
        }
        other => other,
    }
}

/// The resource version of the ConfigMap, and the Corefile.
async fn read_corefile(
    client: &Client,
    (path, what): ConfigMapName,
) -> Result<(String, String), CoreDnsError> {
    let response = call::get(client, path).await.map_err(unreachable)?;
    if response.status == StatusCode::NOT_FOUND {
        return Err(CoreDnsError::NoCorefile);
    }
    check_success(&response, "read", what)?;
    let mut config_map: ConfigMap = response.object().map_err(unreachable)?;
    let corefile = config_map.data.remove(KEY).ok_or(CoreDnsError::NoCorefile)?;
    Ok((config_map.metadata.resource_version, corefile))
}

/// The ClusterIP of the Service for the agent's DNS.
///
/// # Errors
/// If the Service does not exist, or is headless.
pub async fn service_address(client: &Client, service: &ServiceId) -> Result<IpAddr, CoreDnsError> {
    let path = format!("/api/v1/namespaces/{}/services/{}", service.namespace, service.name);
    let response = call::get(client, &path).await.map_err(unreachable)?;
    check_success(&response, "read", "the Service of the agent's DNS")?;
    let found: Service = response.object().map_err(unreachable)?;
    let address = found.spec.and_then(|spec| spec.cluster_ip).unwrap_or_default();
    address.parse().map_err(|_| CoreDnsError::Headless(service.clone()))
}

async fn edit(
    client: &Client,
    config_map: ConfigMapName,
    restart: RestartPolicy,
    edit: impl Fn(&str) -> Result<String, CorefileError>,
) -> Result<EditResult, CoreDnsError> {
    for _ in 0..MAX_ATTEMPTS {
        let (version, before) = read_corefile(client, config_map).await?;
        let after = edit(&before)?;
        let change = compare(&before, &after)?;
        if change != CorefileChange::None {
            let body = json!({
                "metadata": {"resourceVersion": version},
                "data": {KEY: after},
            });
            let response =
                call::patch(client, config_map.0, call::MERGE, &body).await.map_err(unreachable)?;
            if response.status == StatusCode::CONFLICT {
                continue;
            }
            check_success(&response, "change", config_map.1)?;
        }
        let has_stub_zone = remove_block(&after)? != after;
        let loaded = Configuration { text: &after, has_stub_zone, has_reload: has_reload(&before) };
        let restart = loaded.load(client, restart, change).await?;
        return Ok(EditResult { change, restart });
    }
    Err(CoreDnsError::Contended)
}

fn compare(before: &str, after: &str) -> Result<CorefileChange, CorefileError> {
    let had_block = remove_block(before)? != before;
    let has_block = remove_block(after)? != after;
    Ok(match (had_block, has_block) {
        _ if before == after => CorefileChange::None,
        (false, _) => CorefileChange::Added,
        (true, true) => CorefileChange::Replaced,
        (true, false) => CorefileChange::Removed,
    })
}

pub(super) fn check_success(
    response: &Response,
    verb: &'static str,
    what: &'static str,
) -> Result<(), CoreDnsError> {
    if response.status.is_success() {
        return Ok(());
    }
    let (status, message) = (response.status.as_u16(), response.error_status().message);
    Err(CoreDnsError::Refused { verb, what, status, message })
}

pub(super) fn unreachable(error: CallError) -> CoreDnsError {
    CoreDnsError::Unreachable(Box::new(error))
}

impl fmt::Display for EditResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.change {
            CorefileChange::None => "the Corefile is up to date",
            CorefileChange::Added => "added the stub zone for clusterset.local to the Corefile",
            CorefileChange::Replaced => "updated the stub zone for clusterset.local in the Corefile",
            CorefileChange::Removed => "removed the stub zone for clusterset.local from the Corefile",
        })?;
        f.write_str(match self.restart {
            Restart::None => "",
            Restart::Reload => "; CoreDNS reloads it within about two minutes",
            Restart::Rollout => "; started a rolling restart of CoreDNS to load it",
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConfigMap {
    pub(super) metadata: Metadata,
    #[serde(default)]
    pub(super) data: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) resource_version: String,
}
