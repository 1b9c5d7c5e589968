//! Sample data: a clusterset of any size. Commands that agents would cause are proposed to the
//! servers directly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_api::federation::MeasureRequest;
use federation_health::measurements::Measurements;
use federation_model::command::Registration;
use federation_model::edge::{Edge, Security};
use federation_model::global_host::{HostGrant, IngressHost};
use federation_model::link::Percentiles;
use federation_model::traffic::{Latencies, TrafficStats};
use federation_model::{
    Bundle, Command, DrainOptions, Export, FailoverInputs, Gateway, InstanceId, Link, Operator,
    Rate, Recovery, RoundTrip, ServicePort, SessionNumber, Traffic, testing,
};
use federation_raft::Node;
use federation_trust::{DomainCa, Lifetime};

/// Commands per Raft entry.
const BATCH_SIZE: usize = 500;
/// Interval between lease renewals.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);

/// Shortest lifetime of a cluster's CA.
const CA_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3_600);

const REGIONS: [(&str, &str); 6] = [
    ("eu-west", "dublin"),
    ("eu-north", "oslo"),
    ("us-east", "boston"),
    ("us-west", "portland"),
    ("ap-south", "mumbai"),
    ("sa-east", "recife"),
];
/// Round trip between two regions, in milliseconds.
const ROUND_TRIP_MILLIS: [[u32; 6]; 6] = [
    [1, 34, 70, 132, 122, 178],
    [34, 1, 98, 155, 140, 205],
    [70, 98, 1, 72, 190, 118],
    [132, 155, 72, 1, 221, 172],
    [122, 140, 190, 221, 1, 302],
    [178, 205, 118, 172, 302, 1],
];
const NAMESPACES: [&str; 8] = [
    "shop", "pay", "search", "media", "ledger", "identity", "fleet", "notify",
];
const NAMES: [&str; 10] = [
    "catalog", "cart", "rates", "index", "images", "entries", "tokens", "routes", "mail", "quotes",
];

/// The size of the clusterset. Some services have too few ready endpoints.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SampleClusterset {
    pub(crate) clusters: usize,
    pub(crate) services: usize,
}

fn instance() -> InstanceId {
    "0".repeat(32).parse().unwrap()
}

impl SampleClusterset {
    pub(crate) fn cluster(self, n: usize) -> String {
        let (_, city) = REGIONS[n % REGIONS.len()];
        match n / REGIONS.len() {
            0 => city.to_owned(),
            more => format!("{city}-{}", more + 1),
        }
    }

    /// Creates the clusters, links and exports.
    pub(crate) async fn create(self, node: &Node) {
        let clusters = (0..self.clusters).flat_map(|n| {
            [
                Command::RegisterCluster(self.registration(n)),
                self.bundle(n),
            ]
        });

        let inputs = (0..self.clusters).map(|n| Command::PutFailoverInputs {
            cluster: self.cluster(n).parse().unwrap(),
            instance: instance(),
            inputs: self.measured_links(n),
        });

        let exports = (0..self.services).flat_map(|n| self.exports(n));
        let mut all: Vec<Command> = clusters.chain(inputs).chain(exports).collect();

        while !all.is_empty() {
            let some = all.drain(..all.len().min(BATCH_SIZE)).collect();
            let committed = node.propose(some).await.unwrap();
            assert!(
                committed.outcomes.iter().all(Result::is_ok),
                "{:?}",
                committed.outcomes
            );
        }
    }

    /// Adds `shop/checkout` with a capacity and a global host to the first and the fourth cluster,
    /// and drains a zone of the first.
    pub(crate) async fn add_geo_failover(self, node: &Node) {
        let host = || testing::parse("www.example.com");
        let by = || Operator::from_certificate("ana");
        let mut commands = Vec::new();
        let mut grants = BTreeMap::new();

        for (n, ready, weight) in [(0, 2, 3), (3, 5, 1)] {
            let addresses = [testing::parse(&format!("203.0.113.{}", n + 1))].into();
            let ingress_hosts = [(
                host(),
                IngressHost {
                    addresses,
                    alias: None,
                    is_ready: true,
                },
            )]
            .into();

            commands.push(Command::RegisterCluster(Registration {
                ingress_hosts,
                ..self.registration(n)
            }));

            let export = Box::new(Export {
                capacity: Some(Rate::per_second(100)),
                localities: vec![testing::locality(ready, ready)],
                ..testing::export(&self.cluster(n), "shop/checkout")
            });

            commands.push(Command::PutExport {
                instance: instance(),
                session: SessionNumber(0),
                export,
            });

            grants.insert(
                testing::parse(&self.cluster(n)),
                HostGrant {
                    priority: 0,
                    weight: Some(weight),
                },
            );
        }

        commands.push(Command::GrantHost {
            host: host(),
            grants,
            by: by(),
        });

        let expires_after_ms = Some(7_200_000);

        let close_after_ms = Some(3_600_000);
        commands.push(Command::StartDrain {
            cluster: testing::parse(&self.cluster(0)),
            scope: testing::parse("zone=dublin-a"),
            to: Traffic::NONE,
            duration_ms: 0,
            options: DrainOptions {
                expires_after_ms,
                max_error_increase: Some(10),
                close_after_ms,
                is_last_resort: false,
            },
            checked_at: None,
            by: by(),
        });

        let committed = node.propose(commands).await.unwrap();
        assert!(
            committed.outcomes.iter().all(Result::is_ok),
            "{:?}",
            committed.outcomes
        );
    }

    /// Like [`Self::report`]. The clients of the first cluster call `shop/checkout` more often than
    /// its local endpoints can take.
    pub(crate) fn geo_failover_report(self, cluster: usize) -> MeasureRequest {
        let mut report = self.measurements(cluster);
        if cluster == 0 {
            report
                .demand
                .insert(testing::parse("shop/checkout"), Rate::per_second(340));
            report
                .drained_connections
                .insert(testing::parse("zone=dublin-a"), 17);
        }

        MeasureRequest {
            instance: instance().to_string(),
            measurements: Some((&report).into()),
        }
    }

    /// Renews the leases of all clusters except `disconnected`, forever.
    pub(crate) async fn renew_leases(self, node: Node, disconnected: &[usize]) {
        let mut interval = tokio::time::interval(RENEWAL_INTERVAL);
        loop {
            interval.tick().await;
            let alive = (0..self.clusters).filter(|n| !disconnected.contains(n));
            let renewals = alive.map(|n| Command::RenewLease {
                cluster: self.cluster(n).parse().unwrap(),
                instance: instance(),
            });
            if node.propose(renewals.collect()).await.is_err() {
                return;
            }
        }
    }

    fn registration(self, n: usize) -> Registration {
        let (region, city) = REGIONS[n % REGIONS.len()];
        let address = format!("198.51.100.{}:15443", n % 250 + 1).parse().unwrap();
        Registration {
            instance: instance(),
            region: Some(region.parse().unwrap()),
            zone: Some(format!("{city}-a").parse().unwrap()),
            gateways: vec![Gateway {
                address,
                zone: None,
                weight: 1,
            }],
            ..testing::registration(&self.cluster(n), 1)
        }
    }

    fn bundle(self, n: usize) -> Command {
        let domain = format!("{}.lab", self.cluster(n)).parse().unwrap();
        let lifetime = Lifetime::starting_at(
            SystemTime::now(),
            CA_LIFETIME * u32::try_from(1 + n % 4).unwrap(),
        );
        let ca = DomainCa::create(&domain, lifetime)
            .unwrap()
            .ca_certificate();

        Command::PutBundle {
            cluster: self.cluster(n).parse().unwrap(),
            instance: instance(),
            session: SessionNumber(0),
            bundle: Bundle::new(domain, vec![ca], 1, 300),
        }
    }

    /// The latency measured by cluster `n`, derived from the distance of the regions.
    fn measured_links(self, n: usize) -> Arc<FailoverInputs> {
        let link = |to: usize| {
            let between = ROUND_TRIP_MILLIS[n % REGIONS.len()][to % REGIONS.len()];
            let took = |percent: u32| {
                RoundTrip::from(
                    between * (10 * percent + u32::try_from((n + to) % 7).unwrap() * 20),
                )
            };

            let round_trip = Some(Percentiles {
                p50: took(100),
                p90: took(115),
                p99: took(150),
            });

            let loss_percent = u8::from((n + 2 * to) % 23 == 5) * 3;

            (
                self.cluster(to).parse().unwrap(),
                Link {
                    round_trip,
                    loss_percent,
                    recovery: Recovery::Stable,
                    relays: Vec::new(),
                    is_lossy: false,
                },
            )
        };

        let links = (0..self.clusters).filter(|to| *to != n).map(link).collect();
        Arc::new(FailoverInputs {
            links,
            ..FailoverInputs::default()
        })
    }

    pub(crate) fn report(self, cluster: usize) -> MeasureRequest {
        let measurements = Some((&self.measurements(cluster)).into());
        MeasureRequest {
            instance: instance().to_string(),
            measurements,
        }
    }

    /// Five seconds of the traffic of a cluster. The services of a namespace form a tree, and some
    /// call the next namespaces. Every 50th one has failures, and every 30th no mTLS.
    fn measurements(self, cluster: usize) -> Measurements {
        let width = NAMESPACES.len();
        let home = |service: usize| (service % width + service / 64) % self.clusters;
        let workload =
            |service| format!("{}@{}", self.service(service), self.cluster(home(service)));
        let inside = (width..self.services).map(|n| ((n / width - 1) / 4 * width + n % width, n));
        let across = (1..width).map(|n| ((n - 1) / 3 + width, n));

        let mut report = Measurements {
            inputs: self.measured_links(cluster),
            ..testing::measured_imports([]).into()
        };

        for (client, server) in inside
            .chain(across)
            .filter(|(client, _)| home(*client) == cluster)
        {
            let service: federation_model::ServiceId = testing::parse(&self.service(server));
            let requests = 10 + u32::try_from(2_000 / server).unwrap();
            let millis = ROUND_TRIP_MILLIS[cluster % REGIONS.len()][home(server) % REGIONS.len()]
                + 10
                + requests % 9;
            let latencies =
                Latencies::from_buckets([(Latencies::bucket(millis * 1_100), requests)]);

            let stats = TrafficStats {
                requests,
                failed_requests: u32::from(server % 50 == 32) * 9,
                latencies,
                ..TrafficStats::default()
            };

            let security = if server % 30 == 10 {
                Security::Plaintext
            } else {
                Security::Mtls
            };

            let edge = Edge {
                security,
                ..testing::edge(&workload(client), &service.host(), &workload(server))
            };
            report.traffic.edges.insert(edge.into(), stats.clone());
            report
                .traffic
                .imports
                .insert((service, self.cluster(home(server)).parse().ok()), stats);
        }

        report
    }

    pub(crate) fn service(self, n: usize) -> String {
        let namespace = NAMESPACES[n % NAMESPACES.len()];
        let name = NAMES[n / NAMESPACES.len() % NAMES.len()];
        match n / (NAMESPACES.len() * NAMES.len()) {
            0 => format!("{namespace}/{name}"),
            more => format!("{namespace}/{name}-{}", more + 1),
        }
    }

    /// Exports of service `n` by one to three clusters. Every 400th service has no ready endpoint,
    /// and every 60th too few in one cluster.
    fn exports(self, n: usize) -> Vec<Command> {
        let total = 2 + u32::try_from(n % 5).unwrap();
        let exporters = (1 + n % 3).min(self.clusters);

        let export = |at: usize| {
            let ready = match n {
                n if n % 400 == 7 => 0,
                n if n % 60 == 11 && at == 0 => 1,
                _ => total,
            };

            self.export(
                &self.service(n),
                (n + n / 7 + at * (1 + n % 4)) % self.clusters,
                ready,
                total,
            )
        };

        let mut exports: Vec<Command> = (0..exporters).map(export).collect();
        exports.dedup();
        exports
    }

    pub(crate) fn export(self, service: &str, cluster: usize, ready: u32, total: u32) -> Command {
        let export = Export {
            ports: vec![ServicePort {
                app_protocol: Some("http".to_owned()),
                ..testing::named_port("http", 8080)
            }],
            localities: vec![testing::locality(ready, total)],
            ..testing::export(&self.cluster(cluster), service)
        };

        Command::PutExport {
            instance: instance(),
            session: SessionNumber(0),
            export: Box::new(export),
        }
    }
}
