//! Waits until the gateways and proxies have closed the connections that a promotion or a
//! revocation ends. Each agent replica knows only those that are connected to it.

mod verdict;

use std::collections::BTreeSet;
use std::time::Duration;

use federation_model::ClusterId;
use federation_model::view::Enforcement;
use futures::future::join_all;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use self::verdict::Verdict;
use crate::arguments::Format;
use crate::confirmation::{Confirmation, POLL_INTERVAL};
use crate::failure::{Failure, Kind};
use crate::kubectl::Pages;
use crate::output::{Report, print};
use crate::setup::{problem, report_all};
use crate::survivors::{AgentSource, Survivor};

pub(crate) use self::verdict::{Change, Obstacle};

const PAGE: &str = "enforcement";
/// How long a replica that has stopped answering may delay the command.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// The report of a change that ends connections.
#[derive(Debug, Serialize)]
pub(crate) struct Enforced<R> {
    #[serde(flatten)]
    pub(crate) confirmation: Confirmation<R>,
    /// The clusters that have confirmed the change, without evidence about their connections.
    pub(crate) unverified: BTreeSet<ClusterId>,
    /// The cluster of the old primary, if its clients without a proxy passed no gateway before the
    /// service failed over manually.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) once_direct: Option<ClusterId>,
    /// Why connections can still be open in the clusters that have confirmed it.
    pub(crate) obstacles: Vec<ClusterObstacle>,
}

#[derive(Debug, Serialize)]
pub(crate) struct ClusterObstacle {
    pub(crate) cluster: ClusterId,
    #[serde(flatten)]
    pub(crate) obstacle: Obstacle,
}

/// Where to look for the connections that a change ends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Search<'a> {
    pub(crate) change: Change<'a>,
    pub(crate) clusters: &'a BTreeSet<ClusterId>,
    /// Those of their agents that this machine can read.
    pub(crate) agents: &'a [Survivor],
    pub(crate) timeout: Duration,
}

impl<R: Report> Enforced<R> {
    /// For a change that ends no connection of a gateway or proxy.
    pub(crate) fn without_search(confirmation: Confirmation<R>) -> Self {
        Self {
            confirmation,
            unverified: BTreeSet::new(),
            once_direct: None,
            obstacles: Vec::new(),
        }
    }

    /// Waits for the clusters that have confirmed the change.
    pub(crate) async fn wait(confirmation: Confirmation<R>, search: Search<'_>) -> Self {
        let deadline = Instant::now() + search.timeout;
        let confirmed = search.clusters - &confirmation.unconfirmed;
        let agents = search.agents.iter();
        let agents = Vec::from_iter(agents.filter(|it| confirmed.contains(&it.page.cluster)));
        let verdicts = agents
            .iter()
            .map(|agent| wait_for_cluster(agent, search.change, deadline));
        let verdicts = join_all(verdicts).await;

        let mut report = Self {
            unverified: confirmed,
            ..Self::without_search(confirmation)
        };
        for (agent, verdicts) in agents.into_iter().zip(verdicts) {
            let cluster = &agent.page.cluster;
            if !verdicts.contains(&Verdict::Unverified) {
                report.unverified.remove(cluster);
            }
            if verdicts.contains(&Verdict::OnceDirect) {
                report.once_direct = Some(cluster.clone());
            }

            for verdict in verdicts {
                if let Verdict::Open(obstacle) = verdict {
                    let cluster = cluster.clone();
                    report.obstacles.push(ClusterObstacle { cluster, obstacle });
                }
            }
        }
        report
    }

    /// Prints the report, because the change is made in any case. Fails if there are obstacles.
    pub(crate) fn finish(self, output: Format) -> Result<(), Failure> {
        print(&self, output)?;

        let failures = self.obstacles.iter().map(|it| {
            let cause = format!("in {}, {}", it.cluster, it.obstacle.cause());
            problem(cause, it.obstacle.next_step())
        });
        report_all(failures.collect())
    }
}

impl<R: Report> Report for Enforced<R> {
    fn to_text(&self) -> String {
        let mut text = self.confirmation.to_text();
        if !self.unverified.is_empty() {
            let names = Vec::from_iter(self.unverified.iter().map(ClusterId::as_str)).join(", ");
            text += &format!(
                "Open connections were not checked in: {names}. That needs their agents in --home or --agents, a finished upgrade with restarted sidecars, and the statistics of their Envoys.\n"
            );
        }
        if let Some(cluster) = &self.once_direct {
            text += &format!(
                "Connections from before the annotation isthmus.dev/failover were not checked in: {cluster}. A NetworkPolicy made them bypass the gateways. Restart the pods of the old primary if they are older than the annotation.\n"
            );
        }
        text
    }
}

/// One verdict for each replica.
async fn wait_for_cluster(agent: &Survivor, change: Change<'_>, deadline: Instant) -> Vec<Verdict> {
    let replicas = match &agent.source {
        AgentSource::Address(_) => vec![Replica::Source(&agent.source)],
        AgentSource::Cluster(access) => {
            match timeout(READ_TIMEOUT, access.agent_replicas()).await {
                Ok(Ok(pods)) => pods.into_iter().map(|it| Replica::Pod(it.into())).collect(),
                Ok(Err(_)) | Err(_) => return vec![Verdict::Unverified],
            }
        }
    };

    let cluster = &agent.page.cluster;
    join_all(replicas.iter().map(|it| it.wait(cluster, change, deadline))).await
}

enum Replica<'a> {
    Source(&'a AgentSource),
    Pod(Box<Pages>),
}

impl Replica<'_> {
    async fn wait(&self, cluster: &ClusterId, change: Change<'_>, deadline: Instant) -> Verdict {
        // The first configuration that was seen with the change.
        let mut sequence = None;
        let mut verdict = Verdict::Unverified;

        // An agent of release 0.5 has no such page.
        while let Ok(Ok(page)) = timeout(READ_TIMEOUT, self.read()).await {
            // The sequence starts again with the process.
            sequence = sequence.filter(|first| *first <= page.sequence);
            if change.is_part_of(&page) {
                sequence.get_or_insert(page.sequence);
            }

            verdict = change.judge(cluster, &page, sequence);
            if !verdict.may_change() || Instant::now() >= deadline {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        verdict
    }

    async fn read(&self) -> Result<Enforcement, Failure> {
        let text = match self {
            Self::Source(source) => source.get(PAGE).await?,
            Self::Pod(pages) => pages.get(PAGE).await?,
        };
        serde_json::from_str(&text).map_err(|error| Failure::new(Kind::Refused, error.to_string()))
    }
}
