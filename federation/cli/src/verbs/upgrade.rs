//! `upgrade`: brings servers, CRDs, agents and gateways to the release of this binary, in this
//! order.

mod affected;
mod defaults;
mod paths;
mod plan;
mod sidecars;
mod versions;

use std::path::PathBuf;
use std::time::SystemTime;

use futures::future::{join_all, try_join_all};
use serde::Serialize;
use serde_json::{Value, json};

use self::affected::Effects;
use self::defaults::ChangedDefault;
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
use crate::setup::{AGENT, GATEWAY, Progress, SERVER, agent, crds, problem, report_all, sealed_ca};

/// The result of an upgrade.
#[derive(Debug, Default, Serialize)]
pub(super) struct Upgraded {
    version: &'static str,
    contexts: Vec<String>,
    /// The state of the servers before the upgrade.
    backup: Option<PathBuf>,
    /// Pods (`context: namespace/name`) that get the new sidecar when they are replaced.
    old_sidecars: Vec<String>,
    changed_defaults: Vec<ChangedDefault>,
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

    // Before the dry runs, in which the chart stops for a default that needs a choice.
    let changes = Vec::from_iter(servers.iter().chain(&agents));
    let changed_defaults = upgrade.changed_defaults(&changes, &agents).await?;
    let manifests = upgrade.verify_all(&changes).await?;
    let mut upgraded = Upgraded {
        version: VERSION,
        contexts: clusters.iter().map(|it| it.context.clone()).collect(),
        changed_defaults,
        effects: upgrade.effects(&agents).await?,
        ..Upgraded::default()
    };

    if arguments.chart.dry_run {
        upgraded.manifests = Some(manifests);
        return print(&upgraded, output);
    }
    let mut changed_defaults = upgraded.changed_defaults.iter();
    if changed_defaults.any(ChangedDefault::weakens_fences) {
        let failure = problem(
            "a drain would stop being a fence by default, so nothing was upgraded",
            "add --fence to each `isthmus drain` that must be a fence, and run this command again with --set server.drainsAreLastResort=true",
        );
        return stop(upgraded, output, failure);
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

/// Writes the encrypted copy of the CA to each selected cluster that `home` has saved.
async fn seal_ca(home: &Home, selected: &[Cluster]) -> Result<(), Failure> {
    let saved = home.load()?;
    let is_saved = |cluster: &&Cluster| {
        saved
            .clusters
            .values()
            .any(|it| it.access.context == cluster.context)
    };

    for cluster in selected.iter().filter(is_saved) {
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

    /// Lists them on standard error, like the effects.
    async fn changed_defaults(
        &self,
        all: &[&Change<'_>],
        agents: &[Change<'_>],
    ) -> Result<Vec<ChangedDefault>, Failure> {
        let mut changed = defaults::of_servers(self.connection, all).await?;
        for change in agents {
            changed.extend(defaults::of_cluster(change).await?);
        }

        if !changed.is_empty() {
            note(defaults::to_text(&changed));
        }
        Ok(changed)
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

    /// Validates all values before the first change. Fails with the problems of all releases.
    async fn verify_all(&self, changes: &[&Change<'_>]) -> Result<String, Failure> {
        let results = join_all(changes.iter().map(|change| self.verify(change))).await;

        let mut manifests = String::new();
        let mut problems = Vec::new();
        for result in results {
            match result {
                Ok(text) => manifests.push_str(&text),
                Err(failure) => problems.push(failure),
            }
        }
        report_all(problems).map(|()| manifests)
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
