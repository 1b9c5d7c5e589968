//! `check`: fails while the clusterset has problems, for pipelines and probes.

mod first_reports;
mod recovery;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use federation_health::{Finding, Severity};
use federation_model::{Endpoint, Export, FederationView, ServiceId, UserRole};
use serde::Serialize;
use tokio::time::{Instant, sleep};

pub use self::recovery::{RecoveryRisk, verify_secrets};
use super::connectivity::{self, Experiment, Outcome, Path, Results};
use super::drains::{self, DrainNote};
use super::risks::{self, Risk};
use super::status;

use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, counted, note};
use crate::saved_login::user_of;

/// Interval of the checks while waiting.
const INTERVAL: Duration = Duration::from_secs(1);

/// What to check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Options {
    /// How long to wait until there are no problems.
    pub wait: Option<Duration>,
    /// Ignores warnings.
    pub critical_only: bool,
}

/// The result of a check.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Check {
    /// Whether there are no problems.
    pub healthy: bool,
    /// The problems, worst first.
    pub problems: Vec<Finding>,
    /// Headless services whose pod addresses are in another network than some of their clients.
    /// They are no problems, because routes between the networks may exist.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unreachable_headless: BTreeSet<String>,
    /// The number of voting servers, if the failure of one stops the control plane. No problem,
    /// because labs have only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub too_few_servers: Option<usize>,
    /// Clusters that are declared, have a join token or have redeemed one, and that no agent has
    /// registered.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub not_joined: BTreeSet<String>,
    /// What the loss of a region would do. No problems, because nothing has failed yet.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub risks: Vec<Risk>,
    /// Why `isthmus recover` would fail. No problems, because the servers run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub recovery_risks: Vec<RecoveryRisk>,
    /// The drains of clusters, services and zones. No problems, because an operator began them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drains: Vec<DrainNote>,
    /// The requests between clusters, with `--connectivity`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub connectivity: Vec<Path>,
    /// The result of each check of `--connectivity`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub experiments: Vec<Experiment>,
}

/// Reads the problems of the clusterset, and waits until there are none if requested.
pub async fn check(client: &Client, options: Options) -> Result<Check, Failure> {
    let mut check = wait_for_health(client, options).await?;

    // The catalog may be unavailable during a critical problem.
    if !options.critical_only
        && check
            .problems
            .iter()
            .all(|finding| finding.severity != Severity::Critical)
    {
        let (catalog, status) = tokio::try_join!(client.catalog(None), client.status())?;
        // Servers with intermediate CAs need the offline key or cert-manager instead.
        if status.intermediates.is_empty() {
            check.recovery_risks = recovery::without_secret(&catalog);
        }

        let CatalogView {
            view,
            unregistered_clusters,
            ..
        } = catalog;
        check.unreachable_headless = unreachable_headless(&view);
        check.risks = risks::of_each_region(&view, &risks::locate_servers(client, &view).await?);

        // The call of a lower role would appear as a denial in the audit log.
        let mut tokens = Vec::new();
        if user_of(&client.certificate.identity).is_none_or(|user| user.role == UserRole::Admin) {
            tokens = client.admin.tokens().await.unwrap_or_default().tokens;
        }
        let has_joined = |cluster: &String| view.clusters.keys().any(|id| id.as_str() == cluster);
        check.not_joined = tokens
            .into_iter()
            .map(|token| token.cluster)
            .filter(|it| !has_joined(it))
            .collect();
        check.not_joined.extend(unregistered_clusters);
        let declaration = status.declaration.unwrap_or_default();
        check.not_joined.extend(declaration.awaited_clusters);
    }

    Ok(check)
}

fn unreachable_headless(view: &FederationView) -> BTreeSet<String> {
    let is_unreachable = |export: &&Arc<Export>| {
        let network = view
            .clusters
            .get(&export.cluster)
            .map(|cluster| &cluster.network);

        let has_route = |endpoint: &Endpoint| match &endpoint.vip_service {
            Some(name) => view.exports.contains_key(&ServiceId {
                namespace: export.service.namespace.clone(),
                name: name.clone(),
            }),
            // Clusters on one machine share their loopback addresses.
            None => endpoint.address.is_loopback(),
        };

        export.endpoints.iter().any(|it| it.ready && !has_route(it))
            && view
                .clusters
                .values()
                .any(|client| export.visible_to(&client.id) && Some(&client.network) != network)
    };

    let exports = view
        .exports
        .values()
        .flat_map(|exporters| exporters.values());

    exports
        .filter(is_unreachable)
        .map(|export| export.service.to_string())
        .collect()
}

async fn wait_for_health(client: &Client, options: Options) -> Result<Check, Failure> {
    let deadline = options.wait.map(|wait| Instant::now() + wait);

    let mut last_note = String::new();
    loop {
        let result = first_reports::fetch_status(client).await.map(|status| {
            let voters = status
                .servers
                .iter()
                .filter(|server| server.role != "learner")
                .count();

            let too_few_servers =
                Some(voters).filter(|voters| *voters < 3 && !options.critical_only);
            Check {
                too_few_servers,
                drains: status.drains,
                ..Check::new(status.problems, options)
            }
        });

        let remains = deadline.is_some_and(|deadline| Instant::now() < deadline);

        let waits_for = match &result {
            // Waiting does not help against wrong arguments or certificates.
            Err(failure) if failure.kind() != Kind::Unreachable => return result,
            Err(failure) => failure.cause().to_owned(),
            Ok(Check { healthy: true, .. }) => return result,
            Ok(check) => check
                .problems
                .first()
                .map(|finding| finding.text.clone())
                .unwrap_or_default(),
        };

        if !remains {
            return result;
        }

        if waits_for != last_note {
            note(format_args!("waiting: {waits_for}"));
            last_note = waits_for;
        }

        sleep(INTERVAL).await;
    }
}

impl Check {
    /// Creates the result from the problems that `status` reports.
    pub fn new(mut problems: Vec<Finding>, options: Options) -> Self {
        problems.retain(|finding| !options.critical_only || finding.severity == Severity::Critical);
        Self {
            healthy: problems.is_empty(),
            problems,
            ..Self::default()
        }
    }

    /// Adds the result of `--connectivity`.
    pub fn add_results(&mut self, results: Results) {
        self.healthy &= results.failures().is_empty();
        self.connectivity = results.connectivity;
        self.experiments = results.experiments;
    }

    /// Returns a failure if there are problems.
    pub fn to_result(&self) -> Result<(), Failure> {
        let failed = self
            .experiments
            .iter()
            .filter(|it| it.verdict.outcome == Outcome::Failed);

        match self.problems.len() + failed.count() {
            0 => Ok(()),
            count => Err(Failure::new(
                Kind::Refused,
                counted(count, "problem") + " found",
            )),
        }
    }
}

/// The note for fewer than three voters.
pub(crate) fn too_few_servers(count: usize) -> String {
    format!(
        "Note: 3 federation servers are needed to tolerate a failure, and the clusterset has {count}\n    next: isthmus join --context CONTEXT --with-server\n"
    )
}

impl Report for Check {
    fn to_text(&self) -> String {
        let mut text = connectivity::describe(&self.connectivity, &self.experiments);
        text += &match (self.healthy, self.not_joined.is_empty()) {
            (true, true) => "All healthy\n".to_owned(),
            (true, false) => "No problems in the clusters that have joined\n".to_owned(),
            (false, _) => status::describe(&self.problems),
        };

        for cluster in &self.not_joined {
            text.push_str(&format!(
                "Note: {cluster} has a join token or a declared credential, but has not joined\n    next: read the log of its agent, or run `isthmus-agent check` there\n"
            ));
        }

        text.push_str(&drains::describe_notes(&self.drains));
        text.extend(self.too_few_servers.map(too_few_servers));
        text.extend(self.risks.iter().map(Risk::to_text));
        text.extend(self.recovery_risks.iter().map(RecoveryRisk::to_text));
        for service in &self.unreachable_headless {
            text.push_str(&format!(
                "Note: clusters in other networks cannot reach the pods of the headless service {service}\n    next: list its ports in the Service, \
                 and set the chart value podVips if it is off; if pods can reach each other, give their clusters the same network\n"
            ));
        }

        text
    }
}

#[cfg(test)]
mod tests {
    use federation_model::{Item, testing};

    use super::*;

    #[test]
    fn pod_addresses_in_another_network_are_reported() {
        let count = |network: &str, vip_service: Option<&str>| {
            let mut view = FederationView::default();
            view.upsert(Item::Cluster(testing::cluster("west")));
            view.upsert(Item::Cluster(federation_model::Cluster {
                network: testing::parse(network),
                ..testing::cluster("east")
            }));

            let endpoints = vec![Endpoint {
                vip_service: vip_service.map(testing::parse),
                ..testing::endpoint("10.1.0.1")
            }];

            view.upsert(Item::Export(
                Export {
                    endpoints,
                    ..testing::export("west", "demo/db")
                }
                .into(),
            ));
            view.upsert(Item::Export(
                testing::export("west", "demo/pod-db-0").into(),
            ));
            unreachable_headless(&view).len()
        };

        assert_eq!(
            [
                count("east", None),
                count("west", None),
                count("east", Some("pod-db-0")),
                count("east", Some("pod-db-100"))
            ],
            [1, 0, 0, 1]
        );
    }
}
