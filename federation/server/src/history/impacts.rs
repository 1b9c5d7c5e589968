//! Finds the imports that a problem hits, their calling workloads, and where their traffic goes.

use std::collections::{BTreeMap, BTreeSet};

use federation_health::measurements::ClusterSignals;
use federation_health::{ClustersetCalls, FailureKind, HealthState, Problem};
use federation_model::{ClusterId, UnixMillis};
use serde::{Deserialize, Serialize};

use super::MINUTE_MILLIS;
use super::incidents::Incident;
use super::outages::{MAX_DETECTION_MILLIS, Outages};
use super::rates::RateWindows;
use super::usage::{ClientImport, ImportUse, Usage};

/// Maximum number of impacts of an incident.
const MAX_IMPACTS: usize = 20;
/// Maximum number of workloads of an impact.
const MAX_WORKLOADS: usize = 5;
/// An import is hit only if it was used within this time before the incident.
const USE_MILLIS: u64 = 5 * MINUTE_MILLIS;
/// A report that arrives within this time can have traffic from before the incident.
const REPORT_DELAY_MILLIS: u64 = 11_000;

/// The effect of an incident on one import.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Impact {
    #[serde(flatten)]
    pub(crate) import: ClientImport,
    /// `namespace/name` of the calling workloads.
    pub(crate) workloads: BTreeSet<String>,
    /// The clusters that served them during the incident.
    pub(crate) served_by: BTreeSet<ClusterId>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Impacts {
    pub(crate) listed: Vec<Impact>,
    pub(crate) has_more: bool,
}

/// The present state of the traffic.
#[derive(Debug)]
pub(crate) struct ImpactSources<'a> {
    pub(crate) calls: &'a ClustersetCalls,
    pub(crate) signals: &'a BTreeMap<ClusterId, ClusterSignals>,
    pub(crate) usage: &'a Usage,
    pub(crate) outages: &'a Outages,
    pub(crate) rates: &'a RateWindows,
    pub(crate) now: UnixMillis,
}

impl ImpactSources<'_> {
    /// Adds the present effects of a problem that began at `start`.
    pub(super) fn add_to(&self, impacts: &mut Impacts, problem: &Problem, start: UnixMillis) {
        for (import, used) in self.usage.iter() {
            let was_used = start.since(used.last_used) <= USE_MILLIS;
            if was_used && self.hits(problem, import, used, start) {
                impacts.add(import);
            }

            // An import stays affected after its traffic has moved.
            if let Some(impact) = impacts.listed.iter_mut().find(|it| it.import == *import) {
                self.complete(impact, used, start);
            }
        }
    }

    /// An incident begins with the outages that it causes, which can be seconds before its detection.
    pub(super) fn start_of(&self, incident: &Incident) -> u64 {
        let impacts = incident.impacts.listed.iter();
        let outages = impacts.filter_map(|impact| self.outages.ongoing(&impact.import));

        outages
            .filter(|outage| outage.cause == incident.problem)
            .filter(|outage| UnixMillis(incident.from).since(outage.from) <= MAX_DETECTION_MILLIS)
            .fold(incident.from, |start, outage| start.min(outage.from.0))
    }

    fn hits(
        &self,
        problem: &Problem,
        import: &ClientImport,
        used: &ImportUse,
        start: UnixMillis,
    ) -> bool {
        let ClientImport { service, client } = import;
        let has_served = |cluster: &ClusterId| {
            let served_at = used.served_at.get(cluster);
            served_at.is_some_and(|at| start.since(*at) <= USE_MILLIS)
        };
        let has_used_link = |cluster: &ClusterId| cluster != client && has_served(cluster);

        match problem {
            Problem::Calls(calls) => self.calls.of(service, client).is_some_and(|health| {
                let has_used_cause = health.clusters.is_empty()
                    || health.state == HealthState::Down
                    || health.clusters.iter().any(has_served);
                has_used_cause && calls.includes(service, client, health)
            }),
            Problem::LinkSlow(link) => {
                link.clusters.contains(client) && link.clusters.iter().any(has_used_link)
            }
            Problem::Local(failure)
                if failure.kind == FailureKind::LinkLossy && failure.cluster == client.as_str() =>
            {
                let signals = self.signals.get(client);
                let mut links = signals.into_iter().flat_map(|it| &it.inputs.links);
                links.any(|(peer, link)| link.is_lossy && has_used_link(peer))
            }
            _ => false,
        }
    }

    fn complete(&self, impact: &mut Impact, used: &ImportUse, start: UnixMillis) {
        let ClientImport { service, client } = &impact.import;
        for workload in self.rates.client_workloads(client, service, self.now) {
            if impact.workloads.len() < MAX_WORKLOADS {
                impact.workloads.insert(workload);
            }
        }

        let health = self.calls.of(service, client);
        if health.is_none_or(|health| health.state != HealthState::Down) {
            let during = used.served_at.iter();
            let during = during.filter(|(_, at)| at.since(start) > REPORT_DELAY_MILLIS);
            impact
                .served_by
                .extend(during.map(|(cluster, _)| cluster.clone()));
        }
    }
}

impl Impacts {
    fn add(&mut self, import: &ClientImport) {
        if self.listed.iter().any(|it| it.import == *import) {
            return;
        }

        if self.listed.len() == MAX_IMPACTS {
            self.has_more = true;
            return;
        }

        self.listed.push(Impact {
            import: import.clone(),
            workloads: BTreeSet::new(),
            served_by: BTreeSet::new(),
        });
    }
}
