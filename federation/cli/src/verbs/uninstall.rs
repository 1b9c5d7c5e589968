//! `uninstall`: removes a cluster from the clusterset, and Isthmus from the cluster.

mod quorum;

use agent_inject::SIDECAR_LABEL;
use agent_inject::ambient::CONDITION;
use federation_model::ClusterId;
use serde::Serialize;
use serde_json::Value;

use self::quorum::check_quorum;
use super::{clusters, members, status};
use crate::arguments::{ConnectionArgs, MembersCommand, UninstallArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::home::{Clusterset, Home};
use crate::json::Fields;
use crate::kubectl::Cluster;
use crate::output::{Report, note};
use crate::setup::helm::{Helm, with_defaults};
use crate::setup::server::{self, MEMBERS_LOCK};
use crate::setup::target::releases;
use crate::setup::{AGENT, Progress, abbreviate, crds, facts, leftovers, problem, report_all};

const TIMEOUT_SECONDS: u64 = 60;

/// What remains in a cluster.
#[derive(Debug, Serialize)]
pub(super) struct Uninstalled {
    context: String,
    /// The CRDs of the chart.
    kept_crds: Vec<String>,
    /// Other objects in the system namespace, which therefore stays.
    kept_objects: Vec<String>,
}

/// What a cluster is in its clusterset.
struct Roles {
    name: Option<ClusterId>,
    server: Option<u64>,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &UninstallArgs,
) -> Result<Uninstalled, Failure> {
    let home = Home::new(connection);
    let progress = Progress::new(TIMEOUT_SECONDS);
    let saved = home.load()?;

    let cluster = &saved
        .open(
            Some(&arguments.context),
            arguments.system_namespace.as_deref(),
        )
        .await?;

    progress.step(format_args!("checking {}", cluster.context));
    let (helm, uid) = tokio::try_join!(Helm::new(), facts::uid(cluster))?;
    check_namespace(cluster).await?;

    let (agent, server) = releases(&helm, cluster).await?;
    let installed: Vec<_> = [&agent, &server]
        .into_iter()
        .filter(|release| release.version.is_some())
        .collect();

    if !arguments.force {
        report_all(dependents(cluster).await?)?;
    }

    if let Some(release) = installed.first() {
        let server = server
            .version
            .as_ref()
            .map(|_| with_defaults(&server.values).number("/server/id"));
        let roles = Roles {
            name: agent.values.text("/cluster").parse().ok(),
            server,
        };
        let is_saved = saved.clusters.values().any(|saved| saved.uid == uid);

        let left = if is_saved || !connection.servers.is_empty() {
            leave(
                connection,
                &helm,
                release.values.text("/clusterset"),
                &roles,
                &progress,
            )
            .await
        } else {
            Err(Failure::new(
                Kind::Usage,
                format!(
                    "{} does not have the clusterset of {}",
                    home.0.display(),
                    cluster.context
                ),
            ))
        };

        match left {
            Err(failure) if failure.kind() != Kind::Refused && arguments.force => {
                note(format_args!("warning: {}", failure.cause()))
            }
            Err(failure) if failure.kind() != Kind::Refused => {
                return Err(failure.hint(
                    "name the servers with --servers and --identity; to continue without them, use --force",
                ));
            }
            left => left?,
        }
    }

    for release in installed {
        progress.step(format_args!(
            "uninstalling the Helm release {}",
            release.name
        ));
        helm.uninstall(cluster, release).await?;
    }

    progress.step("removing the objects of the agents, the Secrets and the volume");

    // An agent that still runs could write them again.
    cluster
        .delete(&[
            "pods",
            &format!("--selector=app.kubernetes.io/name={AGENT}"),
        ])
        .await?;

    leftovers::remove(cluster).await?;
    let mut kept_crds: Vec<String> = crds::own(cluster)
        .await?
        .iter()
        .map(|crd| crd.name().to_owned())
        .collect();

    if arguments.delete_crds && !kept_crds.is_empty() {
        cluster
            .delete(
                &["crd"]
                    .into_iter()
                    .chain(kept_crds.iter().map(String::as_str))
                    .collect::<Vec<_>>(),
            )
            .await?;
        kept_crds.clear();
    }

    if !saved.clusters.is_empty() {
        home.update(|saved| forget(saved, &uid)).await?;
    }

    leftovers::remove_node_namespaces(cluster).await?;
    Ok(Uninstalled {
        context: cluster.context.clone(),
        kept_crds,
        kept_objects: leftovers::remove_namespace(cluster).await?,
    })
}

/// The objects of an agent are in all namespaces, and must stay while it runs.
async fn check_namespace(cluster: &Cluster) -> Result<(), Failure> {
    let agents = cluster
        .get(&[
            "deployments",
            "--all-namespaces",
            &format!("--selector=app.kubernetes.io/name={AGENT}"),
        ])
        .await?;

    match agents
        .iter()
        .map(|agent| agent.text("/metadata/namespace"))
        .find(|other| *other != cluster.namespace)
    {
        Some(other) => Err(problem(
            format!(
                "the agent of {} runs in the namespace {other}",
                cluster.context
            ),
            format!("use --system-namespace {other}"),
        )),
        None => Ok(()),
    }
}

fn forget(saved: &mut Clusterset, uid: &str) {
    saved.clusters.retain(|_, saved| saved.uid != uid);
    if saved.clusters.is_empty() {
        *saved = Clusterset {
            name: std::mem::take(&mut saved.name),
            ..Clusterset::default()
        };
    }
}

/// Sidecars and ingress gateways stop working when their certificates expire, and ambient pods at
/// once.
async fn dependents(cluster: &Cluster) -> Result<Vec<Failure>, Failure> {
    let running = async |selector, needs_agent: fn(&Value) -> bool| {
        let pods = cluster
            .get(&[
                "pods",
                "--all-namespaces",
                selector,
                "--field-selector=status.phase!=Succeeded,status.phase!=Failed",
            ])
            .await?;

        let pods = pods
            .iter()
            .filter(|pod| pod.at("/metadata/deletionTimestamp").is_null() && needs_agent(pod));
        Ok::<Vec<String>, Failure>(pods.map(Fields::key).collect())
    };

    let with_sidecar = format!("--selector={SIDECAR_LABEL}");
    let without_sidecar = format!("--selector=!{SIDECAR_LABEL}");

    let (sidecars, ambient, gateways) = tokio::try_join!(
        running(&with_sidecar, |_| true),
        running(&without_sidecar, |pod| pod
            .condition(CONDITION, "True")
            .is_some()),
        running(leftovers::OF_INGRESS, |_| true)
    )?;

    let found = [
        (
            sidecars,
            "pods with a sidecar",
            "remove the label isthmus.dev/inject and replace the pods, or use --force",
        ),
        (
            ambient,
            "ambient pods",
            "remove the label isthmus.dev/dataplane-mode; with --force, they lose their connections until they are replaced",
        ),
        (
            gateways,
            "ingress gateways",
            "delete their Gateways, or use --force",
        ),
    ];

    let found = found.into_iter().filter(|(pods, ..)| !pods.is_empty());

    Ok(found
        .map(|(pods, what, next)| {
            problem(
                format!(
                    "{what} need the agent of {}: {}",
                    cluster.context,
                    abbreviate(&pods)
                ),
                next,
            )
        })
        .collect())
}

/// Removes the cluster and its server from the clusterset.
async fn leave(
    connection: &ConnectionArgs,
    helm: &Helm,
    clusterset: &str,
    roles: &Roles,
    progress: &Progress,
) -> Result<(), Failure> {
    let home = Home::new(connection);
    let _lock = home.lock(MEMBERS_LOCK).await?;
    let client = Client::connect(connection).await?;
    let status = status::fetch(&client).await?;
    let catalog = client.catalog(None).await?;

    if status.clusterset != clusterset {
        return Err(Failure::new(
            Kind::Usage,
            format!(
                "the servers belong to the clusterset {}, and the cluster to {clusterset}",
                status.clusterset
            ),
        ));
    }

    let others = catalog
        .view
        .clusters
        .keys()
        .filter(|name| Some(*name) != roles.name.as_ref());

    let member = roles
        .server
        .filter(|id| status.servers.iter().any(|server| server.id == *id));

    if let Some(id) = member {
        check_quorum(
            id,
            &status.servers,
            &others.map(ToString::to_string).collect::<Vec<_>>(),
        )?;
    }

    if let Some(name) = &roles.name
        && catalog.has_joined(name)
    {
        progress.step(format_args!("removing {name} from the clusterset"));
        clusters::remove(&client, name).await?;
    }

    let Some(id) = member else { return Ok(()) };
    if status.servers.len() <= 1 {
        return Ok(());
    }

    progress.step(format_args!("removing server {id} from the Raft group"));
    let mut group = server::members(&client).await?;
    group.retain(|member| member.id != id);
    members::change(&client, MembersCommand::Remove { id }).await?;

    if home.load()?.clusters.is_empty() {
        return Ok(());
    }

    let forget = |saved: &mut Clusterset| {
        saved
            .clusters
            .values_mut()
            .for_each(|saved| drop(saved.server.take_if(|own| own.id == id)))
    };

    home.update(forget).await?;
    server::announce(helm, &home, &group).await
}

impl Report for Uninstalled {
    fn to_text(&self) -> String {
        let mut text = format!("Isthmus is removed from {}\n", self.context);
        if !self.kept_crds.is_empty() {
            text.push_str(&format!(
                "{} CRDs and their resources remain; --delete-crds deletes them\n",
                self.kept_crds.len()
            ));
        }

        if !self.kept_objects.is_empty() {
            text.push_str(&format!(
                "The system namespace remains, because it has other objects: {}\n",
                abbreviate(&self.kept_objects)
            ));
        }

        text
    }
}
