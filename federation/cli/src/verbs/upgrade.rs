//! `upgrade`: brings servers, CRDs, agents and gateways to the release of this binary, in this
//! order.

mod affected;
mod paths;
mod sidecars;
mod versions;

use std::path::PathBuf;
use std::time::SystemTime;

use futures::future::try_join_all;
use serde::Serialize;
use serde_json::{Value, json};

use self::affected::AffectedResource;
use super::snapshot;
use super::status::{self, ServerState};
use super::version::VERSION;
use crate::arguments::{ConnectionArgs, Format, UpgradeArgs};
use crate::client::Client;
use crate::failure::Failure;
use crate::home::Home;
use crate::json::{Fields, merged, without};
use crate::kubectl::Cluster;
use crate::output::{Report, note, print};
use crate::setup::admission::DryRun;
use crate::setup::balancers::{self, Exposure};
use crate::setup::checks::{Check, triage};
use crate::setup::facts::{Facts, check_access};
use crate::setup::helm::{Helm, Release, with_defaults};
use crate::setup::platforms::{Platform, applicable};
use crate::setup::rollout::{self, Until};
use crate::setup::server::local_server_values;
use crate::setup::target::{AGENT_VALUES, releases};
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
    /// What this release rejects or applies only in part.
    affected_resources: Vec<AffectedResource>,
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

    // The agent's account lacks the permissions of the new release, and `isthmus check` reports its
    // rejected writes.
    let skipped = [arguments.chart.skipped.as_slice(), &[Check::AgentWrites]].concat();

    let upgrade = Upgrade {
        connection,
        helm: Helm::new().await?,
        progress: Progress::new(arguments.chart.timeout),
        skipped,
        exposure: arguments.chart.load_balancer,
    };

    let given = upgrade.helm.given_values(&arguments.chart).await?;
    let (servers, agents) = upgrade.plan(&clusters, &given).await?;
    paths::check(connection, &given, &agents).await?;

    let contexts = clusters
        .iter()
        .map(|cluster| cluster.context.clone())
        .collect();

    let mut upgraded = Upgraded {
        version: VERSION,
        contexts,
        ..Upgraded::default()
    };

    // This also validates all values before the first change.
    let manifests = servers
        .iter()
        .chain(&agents)
        .map(|change| upgrade.verify(change));
    let manifests = try_join_all(manifests).await?.concat();
    upgraded.affected_resources = upgrade.affected_resources(&agents).await?;

    if arguments.chart.dry_run {
        return print(
            &Upgraded {
                manifests: Some(manifests),
                ..upgraded
            },
            output,
        );
    }

    if !arguments.force
        && upgraded
            .affected_resources
            .iter()
            .any(|resource| resource.new)
    {
        if output == Format::Json {
            print(
                &Upgraded {
                    contexts: Vec::new(),
                    ..upgraded
                },
                output,
            )?;
        }

        return Err(problem(
            "the upgrade would change the effect of the resources that are listed as new, so nothing was upgraded",
            "correct them and run this command again, or add --force to upgrade anyway",
        ));
    }

    upgraded.backup = upgrade.servers(&servers, &home).await?;
    for change in &agents {
        upgrade.agents_and_gateways(change).await?;
        upgraded
            .old_sidecars
            .extend(sidecars::outdated(change.cluster).await?);
    }

    if !given.at("/image").is_null() && !home.load()?.clusters.is_empty() {
        home.update(|saved| {
            saved.values = merged([&saved.values, &json!({"image": given.at("/image")})])
        })
        .await?;
    }

    print(&upgraded, output)
}

impl Upgrade<'_> {
    /// The releases with only a server, and those with an agent.
    async fn plan<'a>(
        &self,
        clusters: &'a [Cluster],
        given: &Value,
    ) -> Result<(Vec<Change<'a>>, Vec<Change<'a>>), Failure> {
        let mut servers = Vec::new();
        let mut agents = Vec::new();
        let mut problems = Vec::new();

        for cluster in clusters {
            self.progress
                .step(format_args!("checking {}", cluster.context));

            let version = check_access(cluster, &self.skipped).await?;
            let (facts, (agent, server)) = tokio::try_join!(
                Facts::read(cluster, &version),
                releases(&self.helm, cluster)
            )?;
            let platform = Platform::detect(&facts.objects, &[]);

            self.progress.step(format_args!(
                "platform of {}: {}",
                cluster.context,
                platform.names().join(", ")
            ));

            if agent.version.is_none() && server.version.is_none() {
                let cause = format!(
                    "Isthmus is not installed in the namespace {} of {}",
                    cluster.namespace, cluster.context
                );
                problems.push(problem(
                    cause,
                    "select other clusters with --context and --system-namespace",
                ));
            }

            problems.extend(
                [&agent, &server]
                    .into_iter()
                    .find_map(|release| versions::obstacle(&cluster.context, release, given)),
            );

            let change = |release: Release, given: &Value| {
                let services = balancers::of_upgrade(
                    &facts,
                    &platform,
                    &release,
                    given,
                    self.exposure,
                    &cluster.context,
                )?;

                Ok::<_, Failure>(Change {
                    cluster,
                    values: merged([&services, &release.values, given]),
                    release,
                })
            };

            let local_server = local_server_values(&server.values);
            let is_combined = agent.name == server.name;
            if server.version.is_some() && !is_combined {
                servers.push(change(server, &without(given, &AGENT_VALUES))?);
            }

            if agent.version.is_some() {
                let change = change(
                    agent,
                    &without(given, if is_combined { &[] } else { &["server"] }),
                )?;
                let suggested = applicable(
                    &merged([&facts.values(), &platform.values()]),
                    &change.release,
                );
                let values = merged([&suggested, &local_server, &change.values]);

                problems.extend(triage(
                    platform.notes(&facts.objects, &with_defaults(&values)),
                    &self.skipped,
                    true,
                ));
                agents.push(Change { values, ..change });
            }
        }

        report_all(problems).map(|()| (servers, agents))
    }

    /// Lists them on standard error at once: the command can still stop, or print manifests.
    async fn affected_resources(
        &self,
        agents: &[Change<'_>],
    ) -> Result<Vec<AffectedResource>, Failure> {
        let mut all = Vec::new();
        for Change {
            cluster, values, ..
        } in agents
        {
            self.progress.step(format_args!(
                "checking the mesh resources of {}",
                cluster.context
            ));
            all.extend(affected::find(self.connection, cluster, &with_defaults(values)).await?);
        }

        if !all.is_empty() {
            note(affected::to_text(&all));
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

        let all = with_defaults(values);
        let template = if all.is_true("/agent/enabled") {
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

        let all = with_defaults(values);
        let has_server = all.is_true("/server/enabled");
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
        if all.is_true("/gateway/enabled") {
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
