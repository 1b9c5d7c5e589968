//! `upgrade`: brings servers, CRDs, agents and gateways to the release of this binary, in this
//! order.

mod affected;
mod paths;
mod plan;
mod sidecars;
mod versions;

use std::path::PathBuf;
use std::time::SystemTime;

use futures::future::try_join_all;
use serde::Serialize;
use serde_json::{Value, json};

use self::affected::Effects;
use self::plan::Plan;
use super::snapshot;
use super::status::{self, ServerState};
use super::version::VERSION;
use crate::arguments::{ConnectionArgs, Format, UpgradeArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::home::Home;
use crate::json::{merged, only};
use crate::kubectl::Cluster;
use crate::output::{Report, note, print};
use crate::setup::admission::DryRun;
use crate::setup::balancers::Exposure;
use crate::setup::checks::Check;
use crate::setup::facts::Facts;
use crate::setup::helm::{Helm, Release, with_defaults};
use crate::setup::rollout::{self, Until};
use crate::setup::sealed_ca::{self, ClustersetCa};
use crate::setup::{AGENT, GATEWAY, Progress, SERVER, agent, crds, problem, report_all};

/// The result of an upgrade.
#[derive(Debug, Default, Serialize)]
pub(super) struct Upgraded {
    version: &'static str,
    contexts: Vec<String>,
    /// The state of the servers before the upgrade.
    backup: Option<PathBuf>,
    /// Pods (`context: namespace/name`) that get the new sidecar when they are replaced.
    old_sidecars: Vec<String>,
    #[serde(flatten)]
    effects: Effects,
    /// Only with `--dry-run`.
    #[serde(skip_serializing_if = "Option::is_none")]
    manifests: Option<String>,
}

/// A release with its next values.
struct Change<'a> {
    cluster: &'a Cluster,
    release: Release,
    values: Value,
}

struct Upgrade<'a> {
    connection: &'a ConnectionArgs,
    helm: Helm,
    progress: Progress,
    skipped: Vec<Check>,
    exposure: Option<Exposure>,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &UpgradeArgs,
    output: Format,
) -> Result<(), Failure> {
    let home = Home::new(connection);
    let clusters = home
        .load()?
        .select(
            &arguments.clusters.contexts,
            arguments.clusters.system_namespace.as_deref(),
        )
        .await?;

    let upgrade = Upgrade::new(connection, arguments).await?;
    let given = upgrade.helm.given_values(&arguments.chart).await?;
    let Plan { servers, agents } = upgrade.plan(&clusters, &given).await?;
    paths::check(connection, &given, &agents).await?;

    // This also validates all values before the first change.
    let changes = servers.iter().chain(&agents);
    let manifests = try_join_all(changes.map(|change| upgrade.verify(change))).await?;
    let mut upgraded = Upgraded {
        version: VERSION,
        contexts: clusters.iter().map(|it| it.context.clone()).collect(),
        effects: upgrade.effects(&agents).await?,
        ..Upgraded::default()
    };

    if arguments.chart.dry_run {
        upgraded.manifests = Some(manifests.concat());
        return print(&upgraded, output);
    }
    if !arguments.force
        && let Some(failure) = reason_to_stop(&upgraded.effects)
    {
        return stop(upgraded, output, failure);
    }

    upgraded.backup = upgrade.servers(&servers, &home).await?;
    for change in &agents {
        upgrade.agents_and_gateways(change).await?;
        let outdated = sidecars::outdated(change.cluster).await?;
        upgraded.old_sidecars.extend(outdated);
    }

    save_image(&home, &given).await?;
    seal_ca(&home, &clusters).await?;
    print(&upgraded, output)
}

fn reason_to_stop(effects: &Effects) -> Option<Failure> {
    if effects.losses.iter().any(|it| it.loss.ends_failover) {
        return Some(problem(
            "the upgrade would end the failovers that are listed as in use, so nothing was upgraded",
            "take the listed step or wait for ready local pods, and run this command again; or add --force to upgrade anyway",
        ));
    }

    if effects.affected_resources.iter().any(|it| it.new) {
        return Some(problem(
            "the upgrade would change the effect of the resources that are listed as new, so nothing was upgraded",
            "correct them and run this command again, or add --force to upgrade anyway",
        ));
    }
    None
}

/// Fails the command. The JSON report lists the effects, and no upgraded context.
fn stop(mut upgraded: Upgraded, output: Format, failure: Failure) -> Result<(), Failure> {
    if output == Format::Json {
        upgraded.contexts.clear();
        print(&upgraded, output)?;
    }
    Err(failure)
}

/// Gives the clusters of a release before 0.4 their encrypted copy of the CA.
async fn seal_ca(home: &Home, selected: &[Cluster]) -> Result<(), Failure> {
    let saved = home.load()?;
    let is_saved = |cluster: &&Cluster| {
        saved
            .clusters
            .values()
            .any(|it| it.access.context == cluster.context)
    };

    for cluster in selected.iter().filter(is_saved) {
        let lacks_key =
            !sealed_ca::key_file(home).exists() && ClustersetCa::in_home(home).is_some();
        if lacks_key && !sealed_ca::exists_in(cluster).await? {
            sealed_ca::save_key(home, None).await?;
            note(format_args!(
                "give {} to those on call: `isthmus recover` needs nothing else",
                sealed_ca::key_file(home).display()
            ));
            note(
                "drains remain fences, unless they have --no-fence; to change that default, set the chart value server.drainsAreLastResort=true",
            );
        }
        sealed_ca::store(home, cluster).await?;
    }

    Ok(())
}

/// Saves the `given` image for the clusters that join later.
async fn save_image(home: &Home, given: &Value) -> Result<(), Failure> {
    let image = only(given, "image");
    if image == json!({}) || home.load()?.clusters.is_empty() {
        return Ok(());
    }
    home.update(|saved| saved.values = merged([&saved.values, &image]))
        .await
}

impl<'a> Upgrade<'a> {
    async fn new(connection: &'a ConnectionArgs, arguments: &UpgradeArgs) -> Result<Self, Failure> {
        // The agent's account lacks the permissions of the new release, and `isthmus check` reports
        // its rejected writes.
        let skipped = [arguments.chart.skipped.as_slice(), &[Check::AgentWrites]].concat();

        Ok(Self {
            connection,
            helm: Helm::new().await?,
            progress: Progress::new(arguments.chart.timeout),
            skipped,
            exposure: arguments.chart.load_balancer,
        })
    }

    /// Lists them on standard error at once: the command can still stop, or print manifests.
    async fn effects(&self, agents: &[Change<'_>]) -> Result<Effects, Failure> {
        let mut all = Effects::default();
        for Change {
            cluster, values, ..
        } in agents
        {
            self.progress.step(format_args!(
                "checking the mesh resources of {}",
                cluster.context
            ));
            let found = affected::find(self.connection, &self.helm, cluster, values).await?;
            all.affected_resources.extend(found.affected_resources);
            all.losses.extend(found.losses);
        }

        if !all.affected_resources.is_empty() {
            note(affected::resources_to_text(&all.affected_resources));
        }
        if !all.losses.is_empty() {
            note(affected::losses_to_text(&all.losses));
        }

        Ok(all)
    }

    /// Returns the manifests, if the API server accepts their new objects and their pods.
    async fn verify(&self, change: &Change<'_>) -> Result<String, Failure> {
        let Change {
            cluster,
            release,
            values,
        } = change;

        let all = with_defaults(values)?;
        let template = if all.agent.enabled {
            "templates/agent.yaml"
        } else {
            "templates/server.yaml"
        };

        self.helm.render(values, template).await?;
        let manifests = self.helm.manifests(cluster, release, values).await?;

        let dry_run = DryRun {
            cluster,
            facts: &Facts::default(),
            values: &all,
            skipped: &self.skipped,
            progress: &self.progress,
        };
        report_all(dry_run.run(&manifests).await?.problems).map(|()| manifests)
    }

    /// Returns the backup.
    async fn servers(
        &self,
        changes: &[Change<'_>],
        home: &Home,
    ) -> Result<Option<PathBuf>, Failure> {
        let mut ready = Vec::new();

        let mut down = Vec::new();
        for change in changes {
            if rollout::is_ready(change.cluster, SERVER).await? {
                &mut ready
            } else {
                &mut down
            }
            .push(change);
        }

        // After a failed upgrade. They may need each other for a quorum.
        try_join_all(down.into_iter().map(|change| self.server(change))).await?;

        let backup = if ready.is_empty() {
            None
        } else {
            Some(self.back_up(home).await?)
        };

        for change in ready {
            self.wait_for_all_servers().await?;
            self.server(change).await?;
        }

        Ok(backup)
    }

    async fn back_up(&self, home: &Home) -> Result<PathBuf, Failure> {
        let seconds = SystemTime::UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .as_secs();
        let file = home.0.join(format!("before-{VERSION}-{seconds}.isthmus"));
        self.progress
            .step(format_args!("saving a backup to {}", file.display()));

        let _lock = home.lock("backup").await?;
        self.progress
            .retry(async || snapshot::save(&Client::connect(self.connection).await?, &file).await)
            .await?;
        Ok(file)
    }

    /// The restart of a server must not cost the quorum.
    async fn wait_for_all_servers(&self) -> Result<(), Failure> {
        let check = async || {
            let status = status::fetch(&Client::connect(self.connection).await?).await?;
            match status
                .servers
                .iter()
                .find(|server| matches!(server.state, ServerState::Unreachable(_)))
            {
                Some(server) => {
                    let cause = format!(
                        "server {} at {} does not answer, so the restart of another could cost the quorum",
                        server.id, server.api
                    );

                    Err(problem(
                        cause,
                        format!(
                            "start it, or remove it: isthmus members remove {}",
                            server.id
                        ),
                    ))
                }
                None => Ok(()),
            }
        };

        self.progress.retry(check).await
    }

    async fn server(&self, change: &Change<'_>) -> Result<(), Failure> {
        self.progress.step(format_args!(
            "upgrading the federation server in {}",
            change.cluster.context
        ));
        self.helm
            .apply(change.cluster, &change.release, &change.values)
            .await?;
        rollout::wait(change.cluster, SERVER, Until::Replaced, &self.progress).await
    }

    /// The gateways wait until the old agents have ended: only a running leader publishes their
    /// addresses.
    async fn agents_and_gateways(&self, change: &Change<'_>) -> Result<(), Failure> {
        let Change {
            cluster,
            release,
            values,
        } = change;

        let all = with_defaults(values)?;
        let has_server = all.server.enabled;
        let has_gateways = !cluster.get(&["deployment", GATEWAY]).await?.is_empty();

        let pause = async |is_paused: bool| {
            let patch = json!({"spec": {"paused": is_paused}}).to_string();
            if has_gateways {
                cluster
                    .run(&["patch", "deployment", GATEWAY, "--patch", &patch])
                    .await
                    .map(drop)
            } else {
                Ok(())
            }
        };

        if has_server && rollout::is_ready(cluster, SERVER).await? {
            self.wait_for_all_servers().await?;
        }

        self.progress.step(format_args!(
            "upgrading the CRDs and agents in {}",
            cluster.context
        ));
        crds::adopt(cluster, release).await?;
        agent::create_node_namespace(cluster, &all).await?;
        pause(true).await?;
        self.helm.apply(cluster, release, values).await?;

        if has_server {
            rollout::wait(cluster, SERVER, Until::Replaced, &self.progress).await?;
        }

        rollout::wait(cluster, AGENT, Until::Replaced, &self.progress).await?;
        if all.gateway.enabled {
            self.progress.step(format_args!(
                "upgrading the east-west gateways in {}",
                cluster.context
            ));
            pause(false).await?;
            rollout::wait(cluster, GATEWAY, Until::Ready, &self.progress).await?;
        }

        rollout::wait_for_node_proxies(cluster, &all, &self.progress).await
    }
}

impl Report for Upgraded {
    fn to_text(&self) -> String {
        if let Some(manifests) = &self.manifests {
            return manifests.clone();
        }

        let mut text = format!(
            "Upgraded to {}: {}\n",
            self.version,
            self.contexts.join(", ")
        );

        if !self.old_sidecars.is_empty() {
            text.push_str("These pods keep their old sidecar until you replace them, for example with kubectl rollout restart:\n");
            text.extend(self.old_sidecars.iter().map(|pod| format!("  {pod}\n")));
        }

        text
    }
}
