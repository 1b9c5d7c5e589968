//! Releases that a tool such as Argo CD or Flux applies from Git. Its next sync would undo a change
//! by the CLI, so the CLI says what to commit. It reads their values from the applied objects.

use serde::Deserialize;
use serde_json::{Value, json};

use super::helm::{Helm, Release};
use super::{AGENT, SERVER, problem, target};
use crate::failure::{Failure, Kind};
use crate::home::Member;
use crate::json::merged;
use crate::kubectl::Cluster;
use crate::kubernetes::{ConfigMap, Workload};

/// The part of the server's configuration that comes from the values of `recover`.
#[derive(Debug, Deserialize)]
struct ServerConfig {
    id: u64,
    data_dir: String,
    members: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct AgentConfig {
    clusterset: String,
}

/// The releases of the agent and of the server, also if Helm does not know them. `is_synced`
/// declares that a tool applies releases that look like plain Helm releases.
pub(crate) async fn releases(
    helm: &Helm,
    cluster: &Cluster,
    is_synced: bool,
) -> Result<(Release, Release), Failure> {
    let agent: Option<Workload> = cluster.find("deployment", AGENT).await?;
    let server: Option<Workload> = cluster.find("statefulset", SERVER).await?;
    let is_synced = is_synced || agent.iter().chain(&server).any(is_applied_by_tool);

    let (Some(agent), true) = (agent, is_synced) else {
        return target::releases(helm, cluster).await;
    };

    let config: Option<AgentConfig> = read_config(cluster, AGENT, "agent.toml").await?;
    let common = json!({"clusterset": config.map(|it| it.clusterset), "image": image(&agent)});

    // The values of the gateways are unknown, and no check must assume their defaults.
    let agent_values = merged([&common, &json!({"gateway": {"enabled": false}})]);
    let server_values = merged([&common, &server_values(cluster).await?]);

    Ok((
        release(Some(&agent), "isthmus", agent_values),
        release(server.as_ref(), SERVER, server_values),
    ))
}

/// Flux installs Helm releases, and labels their objects.
fn is_applied_by_tool(workload: &Workload) -> bool {
    workload.annotation("meta.helm.sh/release-name").is_empty()
        || workload.has_label("helm.toolkit.fluxcd.io/name")
}

fn release(workload: Option<&Workload>, name: &str, values: Value) -> Release {
    let version = workload.map(|it| it.label("app.kubernetes.io/version").to_owned());
    Release::synced(name, version, values)
}

/// The chart value `image` for the image of a workload.
fn image(workload: &Workload) -> Value {
    let containers = &workload.spec.template.spec.containers;
    let reference = containers.first().map_or("", |it| it.image.as_str());
    let (name, digest) = reference.split_once('@').unwrap_or((reference, ""));

    // The chart always writes a tag.
    let (repository, tag) = name.rsplit_once(':').unwrap_or((name, ""));
    let pull_secrets = &workload.spec.template.spec.image_pull_secrets;
    let pull_secrets = Vec::from_iter(pull_secrets.iter().map(|it| &it.name));
    json!({"repository": repository, "tag": tag, "digest": digest, "pullSecrets": pull_secrets})
}

/// The id, the members and the recovery of the applied server. Null if the cluster has none.
pub(crate) async fn server_values(cluster: &Cluster) -> Result<Value, Failure> {
    let Some(config) = read_config::<ServerConfig>(cluster, SERVER, "server.toml").await? else {
        return Ok(Value::Null);
    };

    let recovery = config.data_dir.rsplit_once("/recovered-");
    Ok(json!({"server": {
        "id": config.id,
        "members": config.members,
        "recovery": recovery.map_or("", |(_, recovery)| recovery),
    }}))
}

async fn read_config<T: serde::de::DeserializeOwned>(
    cluster: &Cluster,
    name: &str,
    file: &str,
) -> Result<Option<T>, Failure> {
    let Some(config_map) = cluster.find::<ConfigMap>("configmap", name).await? else {
        return Ok(None);
    };

    toml::from_str(config_map.file(file))
        .map(Some)
        .map_err(|error| {
            let cause = format!(
                "cannot read the ConfigMap {name} in {}: {error}",
                cluster.context
            );
            Failure::new(Kind::Usage, cause)
        })
}

/// Fails until a sync has applied a server with this recovery and address.
pub(crate) async fn check_server(
    cluster: &Cluster,
    recovery: &str,
    own: &Member,
) -> Result<(), Failure> {
    let expected = json!({"server": {"id": own.id, "members": [own], "recovery": recovery}});
    if server_values(cluster).await? == expected {
        return Ok(());
    }

    Err(problem(
        format!("no sync has applied the new server in {}", cluster.context),
        "commit the values above, and run this command again",
    ))
}
