//! `uninstall`: removes a cluster from the clusterset, and Isthmus from the cluster.

mod quorum;

use agent_inject::SIDECAR_LABEL;
use agent_inject::ambient::CONDITION;
use federation_model::ClusterId;
use serde::Serialize;

use self::quorum::check_quorum;
use super::{clusters, members, status};
use crate::arguments::{ConnectionArgs, MembersCommand, UninstallArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::home::{Clusterset, Home};
use crate::kubectl::Cluster;
use crate::kubernetes::{Object, Pod};
use crate::output::{Report, note};
use crate::setup::helm::{Helm, Release, with_defaults};
use crate::setup::server::{self, MEMBERS_LOCK};
use crate::setup::target::releases;
use crate::setup::{AGENT, Progress, abbreviate, crds, facts, leftovers, problem, report_all};
use crate::values::Values;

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

impl Roles {
    fn new(agent: &Release, server: &Release) -> Result<Self, Failure> {
        let name = Values::decode(&agent.values)?.cluster.parse().ok();
        let server = match server.version {
            Some(_) => Some(with_defaults(&server.values)?.server.id),
            None => None,
        };
        Ok(Self { name, server })
    }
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
        let roles = Roles::new(&agent, &server)?;
        let clusterset = Values::decode(&release.values)?.clusterset;
        let is_saved = saved.clusters.values().any(|saved| saved.uid == uid);

        let left = if is_saved || !connection.servers.is_empty() {
            leave(connection, &helm, &clusterset, &roles, &progress).await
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

        left.or_else(|failure| continue_without_servers(failure, arguments.force))?;
    }

    for release in installed {
        progress.step(format_args!(
            "uninstalling the Helm release {}",
            release.name
        ));
        helm.uninstall(cluster, release).await?;
    }

    progress.step("removing the objects of the agents, the Secrets and the volume");

    remove_objects(cluster).await?;
    let kept_crds = remaining_crds(cluster, arguments.delete_crds).await?;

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

/// `--force` overrides servers that are unknown or unreachable, but no rejection.
fn continue_without_servers(failure: Failure, force: bool) -> Result<(), Failure> {
    if failure.kind() == Kind::Refused {
        return Err(failure);
    }
    if !force {
        return Err(failure.hint(
            "name the servers with --servers and --identity; to continue without them, use --force",
        ));
    }

    note(format_args!("warning: {}", failure.cause()));
    Ok(())
}

async fn remove_objects(cluster: &Cluster) -> Result<(), Failure> {
    // An agent that still runs could write them again.
    let agents = format!("--selector=app.kubernetes.io/name={AGENT}");
    cluster.delete(&["pods", &agents]).await?;
    leftovers::remove(cluster).await
}

/// Deletes the CRDs of the chart if `delete` is set. Otherwise, returns their names.
async fn remaining_crds(cluster: &Cluster, delete: bool) -> Result<Vec<String>, Failure> {
    let own = crds::own(cluster).await?;
    if !delete || own.is_empty() {
        return Ok(own.into_iter().map(|crd| crd.metadata.name).collect());
    }

    let mut arguments = vec!["crd"];
    arguments.extend(own.iter().map(Object::name));
    cluster.delete(&arguments).await?;
    Ok(Vec::new())
}

/// The objects of an agent are in all namespaces, and must stay while it runs.
async fn check_namespace(cluster: &Cluster) -> Result<(), Failure> {
    let agents: Vec<Object> = cluster
        .list(&[
            "deployments",
            "--all-namespaces",
            &format!("--selector=app.kubernetes.io/name={AGENT}"),
        ])
        .await?;

    match agents
        .iter()
        .map(Object::namespace)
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
    let running = async |selector, needs_agent: fn(&Pod) -> bool| {
        let pods: Vec<Pod> = cluster
            .list(&[
                "pods",
                "--all-namespaces",
                selector,
                "--field-selector=status.phase!=Succeeded,status.phase!=Failed",
            ])
            .await?;

        let pods = pods
            .iter()
            .filter(|pod| !pod.is_terminating() && needs_agent(pod));
        Ok::<Vec<String>, Failure>(pods.map(Pod::key).collect())
    };

    let with_sidecar = format!("--selector={SIDECAR_LABEL}");
    let without_sidecar = format!("--selector=!{SIDECAR_LABEL}");

    let (sidecars, ambient, gateways) = tokio::try_join!(
        running(&with_sidecar, |_| true),
        running(&without_sidecar, |pod| pod
            .status
            .conditions
            .is_true(CONDITION)),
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
        clusters::removal::remove(&client, name).await?;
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
