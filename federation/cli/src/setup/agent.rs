//! Installs the agents and east-west gateways of a cluster, and waits until other clusters know their addresses.

use serde_json::{Value, json};

use super::helm::with_defaults;
use super::rollout::{self, Until};
use super::target::TargetCluster;
use super::{AGENT, GATEWAY, problem};
use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::failure::Failure;
use crate::json::Fields;

/// The token is used at once, but the image may take long to pull.
const TOKEN_SECONDS: u64 = 3_600;

/// The Secret in which the agent keeps its identity, if an agent has run in this cluster.
pub(crate) async fn identity(target: &TargetCluster<'_>) -> Result<Option<Value>, Failure> {
    Ok(target.cluster.get(&["secret", AGENT]).await?.pop())
}

pub(crate) async fn install(
    target: &TargetCluster<'_>,
    connection: &ConnectionArgs,
    values: &Value,
) -> Result<(), Failure> {
    let TargetCluster { helm, cluster, name, progress, .. } = target;
    let all = with_defaults(values);
    let has_joined =
        identity(target).await?.is_some_and(|secret| !secret.text("/data/membership.json").is_empty());
    let create_token = async || {
        let client = Client::connect(connection).await?;
        if has_joined && client.catalog(None).await?.view.clusters.contains_key(name) {
            return Ok(None);
        }
        Ok(Some(client.call(client.admin.create_token(name, TOKEN_SECONDS)).await?.token))
    };
    if let Some(token) = progress.retry(create_token).await? {
        cluster.apply_secret(all.text("/agent/join/secret"), json!({"token": token})).await?;
    }
    progress.step(format_args!("installing the agents and east-west gateways in {name}"));
    helm.apply(cluster, &target.agent, values).await?;
    rollout::wait(cluster, AGENT, Until::Ready, progress).await?;
    if all.is_true("/gateway/enabled") {
        rollout::wait(cluster, GATEWAY, Until::Ready, progress).await?;
        let addresses = progress.retry(async || gateway_addresses(target, connection).await).await?;
        progress.step(format_args!("other clusters reach {name} at {addresses}"));
    }
    rollout::wait_for_node_proxies(cluster, &all, progress).await?;
    target.home.update(|saved| saved.clusters.entry(name.clone()).or_default().is_installed = true).await
}

async fn gateway_addresses(
    target: &TargetCluster<'_>,
    connection: &ConnectionArgs,
) -> Result<String, Failure> {
    let view = Client::connect(connection).await?.catalog(None).await?.view;
    let Some(registered) = view.clusters.get(&target.name) else {
        let next = format!("{} logs deployment/{AGENT}", target.cluster.kubectl_text());
        return Err(problem(
            format!("the agent of {} has not registered at the federation servers", target.name),
            next,
        ));
    };
    let addresses = registered.gateway_host_ports();
    if addresses.is_empty() {
        return Err(problem(
            format!("the Service {GATEWAY} in {} has no address for other clusters", target.name),
            "install a load balancer controller, or use --set gateway.service.type=NodePort",
        ));
    }
    Ok(super::abbreviate(&addresses))
}
