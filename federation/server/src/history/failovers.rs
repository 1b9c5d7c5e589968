//! Finds failovers in the measured traffic: all calls of a cluster to a service go to other
//! clusters than before. Kept in memory only.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use federation_model::traffic::TrafficReport;
use federation_model::{ClusterId, ServiceId, UnixMillis};
use serde::Serialize;

use super::DAY_MILLIS;

/// Minimum number of calls in a sample. With fewer, a traffic split could miss a cluster by chance.
const SAMPLE_CALLS: u32 = 20;
/// Maximum number of pairs of a client cluster and a service.
const MAX_PAIRS: usize = 8_000;
/// Maximum number of failovers. The oldest ones are dropped.
const MAX_FAILOVERS: usize = 2_000;

/// A move of traffic. Drains and the return after a failover count too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Failover {
    /// The first report without calls to the earlier clusters.
    pub(crate) at: UnixMillis,
    pub(crate) client: ClusterId,
    pub(crate) service: String,
    pub(crate) from: BTreeSet<ClusterId>,
    pub(crate) to: BTreeSet<ClusterId>,
}

#[derive(Debug, Default)]
pub(crate) struct Failovers {
    pairs: BTreeMap<(ClusterId, ServiceId), Targets>,
    /// Oldest first.
    all: VecDeque<Failover>,
}

#[derive(Debug, Default)]
struct Targets {
    /// The clusters that serve the calls. It does not grow, so that a gradual move ends as a
    /// failover too.
    serving: BTreeSet<ClusterId>,
    /// Since when none of them has served a call.
    left_at: Option<UnixMillis>,
    /// The clusters and the number of calls of the current sample.
    sample: (BTreeSet<ClusterId>, u32),
    last_call: UnixMillis,
}

impl Failovers {
    /// Adds the calls of one report.
    pub(super) fn add(&mut self, client: &ClusterId, report: &TrafficReport, now: UnixMillis) {
        let mut served: BTreeMap<&ServiceId, (BTreeSet<ClusterId>, u32)> = BTreeMap::new();
        for ((service, target), stats) in &report.imports {
            if let Some(target) = target
                && stats.calls() > 0
            {
                let (clusters, calls) = served.entry(service).or_default();
                clusters.insert(target.clone());
                *calls = calls.saturating_add(stats.calls());
            }
        }

        for (service, (clusters, calls)) in served {
            let pair = (client.clone(), service.clone());
            if self.pairs.len() >= MAX_PAIRS && !self.pairs.contains_key(&pair) {
                continue;
            }

            let targets = self.pairs.entry(pair).or_default();
            if let Some((at, from)) = targets.add(clusters, calls, now) {
                let client = client.clone();
                let service = service.to_string();
                let to = targets.serving.clone();

                self.all.push_back(Failover {
                    at,
                    client,
                    service,
                    from,
                    to,
                });
            }
        }

        self.all
            .drain(..self.all.len().saturating_sub(MAX_FAILOVERS));
    }

    /// Forgets what is older than a day.
    pub(super) fn expire(&mut self, now: UnixMillis) {
        self.pairs
            .retain(|_, targets| now.since(targets.last_call) < DAY_MILLIS);
        self.all
            .retain(|failover| now.since(failover.at) < DAY_MILLIS);
    }

    /// Those that moved traffic of `client` to `server` or away from it, the latest first.
    pub(crate) fn between(
        &self,
        client: &ClusterId,
        server: &ClusterId,
    ) -> impl Iterator<Item = &Failover> {
        let of_client = self
            .all
            .iter()
            .rev()
            .filter(move |failover| failover.client == *client);
        of_client
            .filter(move |failover| failover.from.contains(server) || failover.to.contains(server))
    }
}

impl Targets {
    /// After a failover, returns its time and the earlier clusters.
    fn add(
        &mut self,
        clusters: BTreeSet<ClusterId>,
        calls: u32,
        now: UnixMillis,
    ) -> Option<(UnixMillis, BTreeSet<ClusterId>)> {
        self.last_call = now;
        self.left_at = if self.serving.is_disjoint(&clusters) {
            self.left_at.or(Some(now))
        } else {
            None
        };

        self.sample.0.extend(clusters);
        self.sample.1 = self.sample.1.saturating_add(calls);
        if self.sample.1 < SAMPLE_CALLS {
            return None;
        }

        let (sampled, _) = std::mem::take(&mut self.sample);
        if sampled.is_disjoint(&self.serving) {
            let earlier = std::mem::replace(&mut self.serving, sampled);
            return self
                .left_at
                .take()
                .zip(Some(earlier).filter(|earlier| !earlier.is_empty()));
        }

        if sampled.is_subset(&self.serving) {
            self.serving = sampled;
        }

        None
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::{measured_imports, parse};
    use federation_model::traffic::TrafficStats;

    use super::*;

    /// Takes the requests to west and south in each report. Returns the number of the report and
    /// the new cluster.
    fn failovers(reports: &[[u32; 2]]) -> Vec<String> {
        let mut failovers = Failovers::default();
        let east = parse("east");
        let west = parse("west");

        for (at, requests) in (0..).zip(reports) {
            let calls = ["west", "south"]
                .into_iter()
                .zip(*requests)
                .map(|(target, requests)| {
                    (
                        (parse("demo/a"), Some(parse(target))),
                        TrafficStats {
                            requests,
                            ..TrafficStats::default()
                        },
                    )
                });

            failovers.add(&east, &measured_imports(calls), UnixMillis(at));
        }

        failovers
            .between(&east, &west)
            .map(|it| format!("{} {}", it.at.0, it.to.first().unwrap()))
            .collect()
    }

    #[test]
    fn failover_and_gradual_return_are_recorded_once() {
        let reports = [
            [30, 0],
            [5, 5],
            [0, 10],
            [0, 10],
            [0, 10],
            [10, 20],
            [20, 10],
            [30, 0],
            [30, 0],
        ];

        assert_eq!(failovers(&reports), ["7 west", "2 south"]);
    }

    #[test]
    fn traffic_split_with_few_calls_is_no_failover() {
        assert_eq!(failovers(&[[3, 0], [0, 3], [0, 0]].repeat(50)), [""; 0]);
    }
}
