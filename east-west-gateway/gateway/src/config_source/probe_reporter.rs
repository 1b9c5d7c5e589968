//! Reports probe results to the agent.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_api::gateway as wire;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::{AgentClient, CALL_TIMEOUT};
use crate::peers::traffic::PeerTraffic;
use crate::probe::summary::summary;
use crate::probe::{Link, PeerLinks, RemoteGateway};

/// Report interval while the reachability of all clusters is unchanged.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// Sends probe results during one session with the agent.
#[derive(Debug)]
pub(super) struct ProbeReporter {
    gateway: String,
    links: watch::Receiver<BTreeMap<RemoteGateway, Link>>,
    probes: PeerLinks,
    traffic: PeerTraffic,
    last_report: Option<(Instant, Reachability)>,
}

/// The part of a cluster's probes whose change is reported at once.
#[derive(Debug, PartialEq, Eq)]
struct LinkState {
    is_reachable: bool,
    is_lossy: bool,
    unreachable_gateways: Vec<String>,
    relays: usize,
}

type Reachability = BTreeMap<String, LinkState>;

impl ProbeReporter {
    /// Starts a session. The first report is sent immediately.
    pub(super) fn new(gateway: &str, probes: &PeerLinks, traffic: PeerTraffic) -> Self {
        let mut links = probes.subscribe();
        links.mark_changed();
        Self {
            gateway: gateway.to_owned(),
            links,
            probes: probes.clone(),
            traffic,
            last_report: None,
        }
    }

    /// Waits for new probe results, or until the next report is due.
    pub(super) async fn changed(&mut self) {
        let due = self
            .last_report
            .as_ref()
            .map_or_else(Instant::now, |(at, _)| *at + REPORT_INTERVAL);
        let _elapsed = timeout_at(due, self.links.changed()).await;
    }

    /// Sends a report if the reachability of a gateway has changed, or if the last report is too
    /// old.
    pub(super) async fn report(&mut self, agent: &mut AgentClient) {
        let clusters = summary(&self.links.borrow_and_update(), &self.traffic);
        let reachability: Reachability = clusters
            .iter()
            .map(|line| {
                (
                    line.cluster.clone(),
                    LinkState {
                        is_reachable: line.answers,
                        is_lossy: line.is_lossy,
                        unreachable_gateways: line.unreachable.clone(),
                        relays: line.relays.len(),
                    },
                )
            })
            .collect();

        let is_current = |(at, last_report): &(Instant, Reachability)| {
            *last_report == reachability && at.elapsed() < REPORT_INTERVAL
        };
        if self.last_report.as_ref().is_some_and(is_current) {
            return;
        }

        let request = wire::ProbedRequest {
            gateway: self.gateway.clone(),
            clusters,
        };

        // A failure of this call must not affect the session.
        match timeout(CALL_TIMEOUT, agent.probed(request)).await {
            Ok(Ok(response)) => {
                let used = response
                    .into_inner()
                    .used
                    .map(|used| used.clusters.into_iter());
                let used = used.map(|names| names.filter_map(|it| it.parse().ok()).collect());
                self.probes.set_used_clusters(used);
            }
            Ok(Err(status)) => {
                tracing::debug!(%status, "the agent did not accept the probe results")
            }
            Err(_elapsed) => {}
        }

        self.last_report = Some((Instant::now(), reachability));
    }
}
