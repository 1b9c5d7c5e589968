//! Combines the measurements of the gateways: reachability and round-trip time of other clusters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_api::gateway as wire;
use agent_imports::UnreachableGateways;
use federation_health::measurements::LinkSample;
use federation_model::ClusterId;
use federation_model::connectivity::MAX_RELAYS;
use federation_model::failover_inputs::MAX_LINKS;
use federation_model::ids::InvalidId;
use federation_model::link::{LinkMeasurement, Percentiles};
use federation_model::link_traffic::LinkCounters;
use tokio::sync::watch;
use tokio::time::Instant;

use super::gateways::MAX_GATEWAYS;
use super::link_traffic::{LinkTraffic, PeerCounters};

/// A report expires after this time. Gateways send one after each round of probes.
const REPORT_LIFETIME: Duration = Duration::from_secs(60);
/// From this age, the reports of other gateways replace a report: its gateway has probably stopped.
const OVERDUE_AFTER: Duration = Duration::from_secs(8);
/// Number of failed probes that a gateway needs to report a cluster that it has never reached. Its
/// first probes know no round-trip time, so one lost packet can fail them.
const MIN_FIRST_FAILURES: u64 = 3;

/// The last report of each gateway. Clones share the reports.
#[derive(Debug, Clone, Default)]
pub struct Probes {
    reports: Arc<watch::Sender<ProbeReports>>,
    traffic: LinkTraffic,
}

/// Reports by gateway name.
pub type ProbeReports = BTreeMap<String, ProbeReport>;

/// The measurements of one gateway.
#[derive(Debug, Clone, PartialEq)]
pub struct ProbeReport {
    /// When it arrived.
    pub(crate) received_at: Instant,
    /// The replica that it came from; `None` if it came from the gateway.
    pub(crate) replica: Option<String>,
    /// The report as it arrived, for other replicas.
    pub(crate) message: Vec<wire::ProbedCluster>,
    clusters: BTreeMap<ClusterId, LinkMeasurement>,
    /// Number of probes of each cluster since the gateway started, and of the failed ones.
    totals: BTreeMap<ClusterId, [u64; 2]>,
    /// The traffic since the gateway started.
    counters: PeerCounters,
    /// Gateways whose last probe failed, in clusters that still count as reachable.
    unreachable: UnreachableGateways,
}

/// A report was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidProbeReport {
    /// The report contains too many clusters.
    #[error("clusters: {0} given, at most {MAX_LINKS} are allowed")]
    TooMany(usize),
    /// A cluster id is invalid.
    #[error("clusters.cluster: {0}")]
    Cluster(#[from] InvalidId),
}

impl Probes {
    /// Replaces the report of a gateway.
    ///
    /// # Errors
    /// If the report is invalid.
    pub(crate) fn record(
        &self,
        gateway: &str,
        clusters: Vec<wire::ProbedCluster>,
        replica: Option<&str>,
    ) -> Result<(), InvalidProbeReport> {
        if clusters.len() > MAX_LINKS {
            return Err(InvalidProbeReport::TooMany(clusters.len()));
        }

        let mut totals = BTreeMap::new();
        let mut counters = PeerCounters::new();
        let mut unreachable = UnreachableGateways::new();

        for probed in &clusters {
            let cluster: ClusterId = probed.cluster.parse()?;
            counters.insert(cluster.clone(), to_counters(probed));

            if probed.answers {
                let addresses = probed
                    .unreachable
                    .iter()
                    .filter_map(|address| address.parse().ok());
                unreachable.extend(addresses.map(|address| (cluster.clone(), address)));
            }

            totals.insert(cluster, [probed.probes, probed.lost]);
        }

        let message = clusters.clone();
        let replica = replica.map(str::to_owned);

        let clusters = clusters
            .into_iter()
            .filter(|probed| !is_premature(probed))
            .map(to_measurement)
            .collect::<Result<_, _>>()?;

        let now = Instant::now();

        self.reports.send_modify(|reports| {
            reports.retain(|_, report| report.is_current(now));

            if reports.len() < MAX_GATEWAYS || reports.contains_key(gateway) {
                self.traffic.record(
                    reports.get(gateway).map(|previous| &previous.counters),
                    &counters,
                );

                reports.insert(
                    gateway.to_owned(),
                    ProbeReport {
                        received_at: now,
                        replica,
                        message,
                        clusters,
                        totals,
                        counters,
                        unreachable,
                    },
                );
            }
        });

        Ok(())
    }

    /// The present reports, including expired ones.
    pub fn subscribe(&self) -> watch::Receiver<ProbeReports> {
        self.reports.subscribe()
    }

    /// The traffic in the reports.
    pub fn traffic(&self) -> &LinkTraffic {
        &self.traffic
    }
}

impl ProbeReport {
    fn is_current(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.received_at) < REPORT_LIFETIME
    }
}

/// When the next current report expires; `None` if there is none.
pub fn next_expiry(reports: &ProbeReports, now: Instant) -> Option<Instant> {
    let current = reports.values().filter(|report| report.is_current(now));
    current
        .map(|report| report.received_at + REPORT_LIFETIME)
        .min()
}

/// The best measurement of each cluster in the current reports.
pub fn best_measurements(
    reports: &ProbeReports,
    now: Instant,
) -> BTreeMap<ClusterId, LinkMeasurement> {
    best_reports(reports, now)
        .into_iter()
        .map(|(cluster, (_, link))| (cluster.clone(), link.clone()))
        .collect()
}

/// For each cluster: reachable before unreachable, without a relay before with one, recent before
/// overdue, then the lowest round-trip time.
fn best_reports(
    reports: &ProbeReports,
    now: Instant,
) -> BTreeMap<&ClusterId, (&ProbeReport, &LinkMeasurement)> {
    let rank = |report: &ProbeReport, link: &LinkMeasurement| {
        let is_overdue = now.saturating_duration_since(report.received_at) > OVERDUE_AFTER;
        let round_trip = link.round_trip.map_or(Duration::MAX, |it| it.p50);
        (
            !link.reachable,
            !link.relays.is_empty(),
            is_overdue,
            round_trip,
        )
    };

    let mut best = BTreeMap::new();
    for report in reports.values().filter(|report| report.is_current(now)) {
        for (cluster, link) in &report.clusters {
            let known = best.entry(cluster).or_insert((report, link));
            if rank(report, link) < rank(known.0, known.1) {
                *known = (report, link);
            }
        }
    }

    best
}

/// The east-west gateways of reachable clusters that a current report names as unreachable.
pub fn unreachable_gateways(reports: &ProbeReports, now: Instant) -> UnreachableGateways {
    let current = reports.values().filter(|report| report.is_current(now));
    current
        .flat_map(|report| &report.unreachable)
        .cloned()
        .collect()
}

/// The best measurements and the probes of all gateways, for the servers.
pub fn link_samples(all: &Probes, now: Instant) -> BTreeMap<ClusterId, LinkSample> {
    let reports = &all.reports.borrow();
    let micros = |time: Duration| u32::try_from(time.as_micros()).unwrap_or(u32::MAX);

    let mut samples = BTreeMap::new();
    for (cluster, (report, link)) in best_reports(reports, now) {
        let mut sample = LinkSample {
            reachable: link.reachable,
            round_trip_micros: link
                .round_trip
                .map(|Percentiles { p50, p90, p99 }| [p50, p90, p99].map(micros)),
            loss_percent: link.loss_percent,
            last_minute: all.traffic.last_minute(cluster),
            ..LinkSample::default()
        };

        if let Some(probed) = report
            .message
            .iter()
            .find(|it| it.cluster == cluster.as_str())
        {
            let report_age = now.saturating_duration_since(report.received_at);
            let report_age_ms = micros(report_age) / 1_000;
            sample.min_micros = Some(probed.min_micros).filter(|micros| *micros > 0);
            sample.age_ms = probed.age_millis.map(|ms| ms.saturating_add(report_age_ms));
        }

        for [probes, lost] in reports.values().filter_map(|it| it.totals.get(cluster)) {
            sample.probes = sample.probes.saturating_add(*probes);
            sample.lost = sample.lost.saturating_add(*lost);
        }
        samples.insert(cluster.clone(), sample);
    }

    samples
}

/// Gateways that do not count their probes report zero failures, and are believed.
fn is_premature(probed: &wire::ProbedCluster) -> bool {
    !probed.answers && probed.p50_micros == 0 && (1..MIN_FIRST_FAILURES).contains(&probed.lost)
}

fn to_counters(probed: &wire::ProbedCluster) -> LinkCounters {
    LinkCounters {
        sent_bytes: probed.sent_bytes,
        received_bytes: probed.received_bytes,
        sent_segments: probed.sent_segments,
        retransmitted_segments: probed.retransmitted_segments,
    }
}

fn to_measurement(probed: wire::ProbedCluster) -> Result<(ClusterId, LinkMeasurement), InvalidId> {
    let micros = |micros: u32| Duration::from_micros(micros.into());
    let measured = probed.p50_micros > 0;
    let round_trip = if measured {
        Some(Percentiles {
            p50: micros(probed.p50_micros),
            p90: micros(probed.p90_micros),
            p99: micros(probed.p99_micros),
        })
    } else {
        None
    };

    let loss_percent = u8::try_from(probed.lost_percent.min(100)).unwrap_or(100);
    let relay = |relay: &wire::ProbedRelay| Ok((relay.cluster.parse()?, micros(relay.p50_micros)));

    let relays = probed
        .relays
        .iter()
        .take(MAX_RELAYS)
        .map(relay)
        .collect::<Result<_, InvalidId>>()?;

    Ok((
        probed.cluster.parse()?,
        LinkMeasurement {
            reachable: probed.answers,
            round_trip,
            loss_percent,
            relays,
            is_lossy: probed.is_lossy,
        },
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probed(cluster: &str, answers: bool, p50_micros: u32) -> wire::ProbedCluster {
        let cluster = cluster.to_owned();
        let p90_micros = p50_micros;
        let p99_micros = p50_micros;

        wire::ProbedCluster {
            cluster,
            answers,
            p50_micros,
            p90_micros,
            p99_micros,
            lost_percent: 3,
            ..Default::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn cluster_is_reachable_while_one_gateway_reports_it() {
        let probes = Probes::default();
        let west: ClusterId = "west".parse().unwrap();
        let best = |probes: &Probes| {
            best_measurements(&probes.subscribe().borrow(), Instant::now())
                .get(&west)
                .cloned()
        };
        assert_eq!(best(&probes), None);
        probes
            .record("a", vec![probed("west", false, 0)], None)
            .unwrap();
        assert!(!best(&probes).unwrap().reachable);
        probes
            .record("b", vec![probed("west", true, 900)], None)
            .unwrap();
        probes
            .record("c", vec![probed("west", true, 300)], None)
            .unwrap();
        let nearest = best(&probes).unwrap();
        assert_eq!(
            (nearest.reachable, nearest.round_trip.unwrap().p50),
            (true, Duration::from_micros(300))
        );

        tokio::time::advance(REPORT_LIFETIME / 2).await;
        probes
            .record("a", vec![probed("west", false, 0)], None)
            .unwrap();
        tokio::time::advance(REPORT_LIFETIME / 2).await;
        assert!(
            !best(&probes).unwrap().reachable,
            "the reports of b and c have expired"
        );
        let expiry = || next_expiry(&probes.subscribe().borrow(), Instant::now());
        assert_eq!(expiry(), Some(Instant::now() + REPORT_LIFETIME / 2));
        tokio::time::advance(REPORT_LIFETIME).await;
        assert_eq!(
            expiry(),
            None,
            "an expired report must not wake the planner again"
        );
    }

    #[test]
    fn unreachable_address_belongs_to_the_cluster_that_claims_it() {
        let probes = Probes::default();
        let address = "192.0.2.1:15443";
        let liar = wire::ProbedCluster {
            unreachable: vec![address.to_owned()],
            ..probed("liar", true, 300)
        };
        probes
            .record("a", vec![liar, probed("west", true, 300)], None)
            .unwrap();

        let unreachable = unreachable_gateways(&probes.subscribe().borrow(), Instant::now());
        assert_eq!(
            unreachable,
            [("liar".parse().unwrap(), address.parse().unwrap())].into()
        );
    }

    #[test]
    fn first_failed_probes_of_a_gateway_do_not_count() {
        let probes = Probes::default();

        for (lost, expected) in [(1, 0), (2, 0), (3, 1)] {
            probes
                .record(
                    "a",
                    vec![wire::ProbedCluster {
                        lost,
                        ..probed("west", false, 0)
                    }],
                    None,
                )
                .unwrap();

            assert_eq!(
                best_measurements(&probes.subscribe().borrow(), Instant::now()).len(),
                expected
            );
        }
    }

    #[test]
    fn invalid_probe_report_is_rejected() {
        let probes = Probes::default();
        let many = vec![probed("west", true, 1); MAX_LINKS + 1];
        assert_eq!(
            probes.record("a", many, None),
            Err(InvalidProbeReport::TooMany(MAX_LINKS + 1))
        );

        let unnamed = vec![probed("", true, 1)];
        assert!(matches!(
            probes.record("a", unnamed, None),
            Err(InvalidProbeReport::Cluster(_))
        ));
        assert!(probes.subscribe().borrow().is_empty());
    }
}
