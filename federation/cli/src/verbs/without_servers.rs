//! `status`, `clusters`, `services`, `drains`, `latency` and `explain --from`, which ask the
//! agents if the servers are lost. The exit code still says that no server could be reached.

use federation_model::traffic_override::TrafficOverride;
use federation_model::{Cluster, ClusterId};
use serde::Serialize;

use super::{explain, status};
use crate::arguments::{ConnectionArgs, Format, Target};
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, Table, print};
use crate::survivors::{Reading, Survivors};

/// The state of the clusterset according to its agents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SurvivorStatus {
    /// Whether the agents still reach servers with a quorum, although this command does not.
    pub agents_have_servers: bool,
    /// The time since the last change that they have received.
    pub catalog_age_millis: Option<u64>,
    pub survivors: Vec<SurvivorRow>,
}

/// One cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SurvivorRow {
    pub cluster: ClusterId,
    /// Whether its agent has answered this command.
    pub answers: bool,
    /// Whether its agent answers this command or another cluster.
    pub alive: bool,
    /// The survivors whose probes reach its gateways.
    pub reachable_from: Vec<ClusterId>,
    /// Share of its normal traffic, in percent.
    pub traffic: u8,
    /// The TrafficOverrides in this cluster.
    pub overrides: Vec<TrafficOverride>,
}

/// Runs `status`. A server without a quorum knows best what is wrong with the servers.
pub(super) async fn status(connection: &ConnectionArgs, output: Format) -> Result<(), Failure> {
    let fetched = async { status::fetch(&Client::connect(connection).await?).await };

    match fetched.await {
        Ok(status) => print(&status, output),
        Err(failure) => {
            let (survivors, failure) = Survivors::after(connection, failure).await?;
            print(&SurvivorStatus::new(&survivors), output)?;
            Err(failure)
        }
    }
}

/// Runs a command that lists a part of the catalog.
pub(super) async fn list<R: Report>(
    connection: &ConnectionArgs,
    output: Format,
    fetch: impl AsyncFnOnce(&Client) -> Result<R, Failure>,
    report: impl FnOnce(&CatalogView) -> R,
) -> Result<(), Failure> {
    match Reading::of(connection, fetch).await? {
        Reading::Servers(report) => print(&report, output),
        Reading::Agents(survivors, failure) => {
            print(&report(&survivors.catalog()), output)?;
            failure.map_or(Ok(()), Err)
        }
    }
}

/// Runs `explain --from`.
pub(super) async fn explain(
    connection: &ConnectionArgs,
    target: &Target,
    from: &ClusterId,
    output: Format,
) -> Result<(), Failure> {
    let service = &target.service;
    let fetch = async |client: &Client| explain::fetch(client, service, from).await;

    let (report, failure) = match Reading::of(connection, fetch).await? {
        Reading::Servers(report) => (report, None),
        Reading::Agents(survivors, failure) => {
            let survivor = survivors.find(from).ok_or_else(|| {
                Failure::new(
                    Kind::Unreachable,
                    format!("no server has a quorum, and the agent of {from} has not answered"),
                )
                .hint("name its context with --agents")
            })?;
            let visible = CatalogView::of_agent(&survivor.page);

            (
                explain::report(&survivors.catalog(), &visible, service, from),
                failure,
            )
        }
    };

    let report = report.for_target(target);
    print(&report, output)?;
    failure.map_or_else(|| report.to_result(), Err)
}

impl SurvivorStatus {
    fn new(survivors: &Survivors) -> Self {
        let alive = survivors.alive();
        let row = |cluster: &Cluster| {
            let own = survivors.find(&cluster.id).map(|it| &it.page);
            let pages = survivors.iter().map(|it| &it.page);
            let reaching = pages.filter(|page| {
                page.inputs
                    .links
                    .get(&cluster.id)
                    .is_some_and(|link| link.is_reachable())
            });
            let overrides = own
                .iter()
                .flat_map(|page| page.overrides.iter().filter(|it| it.is_active(page.now)));

            SurvivorRow {
                cluster: cluster.id.clone(),
                answers: own.is_some(),
                alive: alive.contains(&cluster.id),
                reachable_from: reaching.map(|page| page.cluster.clone()).collect(),
                traffic: cluster.traffic.get(),
                overrides: overrides.cloned().collect(),
            }
        };

        Self {
            agents_have_servers: !survivors.is_outdated(),
            catalog_age_millis: survivors.catalog_age_ms(),
            survivors: survivors.newest().view.clusters.values().map(row).collect(),
        }
    }
}

impl Report for SurvivorStatus {
    fn to_text(&self) -> String {
        let mut text = if self.agents_have_servers {
            "The agents reach the federation servers, but this machine does not.\n".to_owned()
        } else {
            "Needs attention:\n  no federation server has a quorum; drain, undrain and promote still work\n    \
             next: if the servers do not return soon, isthmus recover --context CONTEXT\n".to_owned()
        };
        if let Some(age) = self.catalog_age_millis {
            text += &format!("\nThe catalog is {} old.\n", crate::output::format_age(age));
        }

        let mut table = Table::new(&["CLUSTER", "AGENT", "REACHABLE FROM", "TRAFFIC", "OVERRIDES"]);
        for row in &self.survivors {
            let agent = match (row.answers, row.alive) {
                (true, _) => "answers",
                (false, true) => "answers other clusters",
                (false, false) => "no answer",
            };
            let reaching: Vec<&str> = row.reachable_from.iter().map(ClusterId::as_str).collect();
            let overrides: Vec<String> = row
                .overrides
                .iter()
                .map(|it| format!("{}: {}", it.scope.describe(&it.cluster), it.traffic))
                .collect();

            table.row([
                row.cluster.to_string(),
                agent.to_owned(),
                reaching.join(","),
                format!("{} %", row.traffic),
                overrides.join("; "),
            ]);
        }

        format!("{text}\n{}", table.to_text())
    }
}
