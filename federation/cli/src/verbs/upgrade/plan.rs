//! Checks each cluster, and computes the next values of its releases.

use serde_json::Value;

use super::{Change, Upgrade, versions};
use crate::failure::Failure;
use crate::json::{merged, without};
use crate::kubectl::Cluster;
use crate::setup::checks::triage;
use crate::setup::facts::{Facts, check_access};
use crate::setup::helm::{Release, with_defaults};
use crate::setup::platforms::{Platform, applicable};
use crate::setup::server::local_server_values;
use crate::setup::target::{AGENT_VALUES, releases};
use crate::setup::{balancers, problem, report_all};
use crate::values::Values;

#[derive(Default)]
pub(super) struct Plan<'a> {
    /// The releases with only a server.
    pub(super) servers: Vec<Change<'a>>,
    /// The releases with an agent.
    pub(super) agents: Vec<Change<'a>>,
}

/// A cluster before its upgrade.
struct Installed<'a> {
    cluster: &'a Cluster,
    facts: Facts,
    platform: Platform,
    agent: Release,
    server: Release,
}

impl Upgrade<'_> {
    /// Fails with the problems of all clusters.
    pub(super) async fn plan<'a>(
        &self,
        clusters: &'a [Cluster],
        given: &Value,
    ) -> Result<Plan<'a>, Failure> {
        let mut plan = Plan::default();
        let mut problems = Vec::new();

        for cluster in clusters {
            let installed = self.read(cluster).await?;
            problems.extend(installed.obstacle(&Values::decode(given)?)?);

            if installed.server.version.is_some() && !installed.is_combined() {
                let given = without(given, &AGENT_VALUES);
                plan.servers
                    .push(self.change(&installed, &installed.server, &given)?);
            }

            if installed.agent.version.is_some() {
                let change = self.change_agent(&installed, given)?;
                let values = with_defaults(&change.values)?;
                let notes = installed.platform.notes(&installed.facts.objects, &values);
                problems.extend(triage(notes, &self.skipped, true));
                plan.agents.push(change);
            }
        }

        report_all(problems)?;
        Ok(plan)
    }

    async fn read<'a>(&self, cluster: &'a Cluster) -> Result<Installed<'a>, Failure> {
        let context = &cluster.context;
        self.progress.step(format_args!("checking {context}"));
        let version = check_access(cluster, &self.skipped).await?;
        let (facts, (agent, server)) = tokio::try_join!(
            Facts::read(cluster, &version),
            releases(&self.helm, cluster)
        )?;

        let platform = Platform::detect(&facts.objects, &[]);
        let names = platform.names().join(", ");
        self.progress
            .step(format_args!("platform of {context}: {names}"));

        Ok(Installed {
            cluster,
            facts,
            platform,
            agent,
            server,
        })
    }

    fn change<'a>(
        &self,
        installed: &Installed<'a>,
        release: &Release,
        given: &Value,
    ) -> Result<Change<'a>, Failure> {
        let services = balancers::of_upgrade(
            &installed.facts,
            &installed.platform,
            release,
            given,
            self.exposure,
            &installed.cluster.context,
        )?;

        Ok(Change {
            cluster: installed.cluster,
            release: release.clone(),
            values: merged([&services, &release.values, given]),
        })
    }

    fn change_agent<'a>(
        &self,
        installed: &Installed<'a>,
        given: &Value,
    ) -> Result<Change<'a>, Failure> {
        let unused: &[&str] = if installed.is_combined() {
            &[]
        } else {
            &["server"]
        };
        let change = self.change(installed, &installed.agent, &without(given, unused))?;

        let suggested = merged([&installed.facts.values(), &installed.platform.values()]);
        let values = merged([
            &applicable(&suggested, &installed.agent)?,
            &local_server_values(&installed.server.values)?,
            &change.values,
        ]);
        Ok(Change { values, ..change })
    }
}

impl Installed<'_> {
    /// Whether one release has both the server and the agent.
    fn is_combined(&self) -> bool {
        self.agent.name == self.server.name
    }

    /// Why the cluster cannot be upgraded with the `given` values.
    fn obstacle(&self, given: &Values) -> Result<Option<Failure>, Failure> {
        let context = &self.cluster.context;
        if self.agent.version.is_none() && self.server.version.is_none() {
            let namespace = &self.cluster.namespace;
            return Ok(Some(problem(
                format!("Isthmus is not installed in the namespace {namespace} of {context}"),
                "select other clusters with --context and --system-namespace",
            )));
        }

        for release in [&self.agent, &self.server] {
            let Some(version) = &release.version else {
                continue;
            };
            let stored = Values::decode(&release.values)?;
            if let Some(obstacle) = versions::obstacle(context, version, &stored, given) {
                return Ok(Some(obstacle));
            }
        }

        Ok(None)
    }
}
