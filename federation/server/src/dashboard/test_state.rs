//! A small clusterset for unit tests, built by applying real commands.

use std::collections::BTreeMap;

use federation_health::measurements::Measurements;
use federation_model::command::Registration;
use federation_model::global_host::{HostGrant, IngressHost};
use federation_model::testing::{self, parse};
use federation_model::{
    Batch, ClusterId, Command, DrainOptions, Export, ExportScope, Generation, InstanceId, Operator,
    Rate, Revision, SessionNumber, State, Traffic, UnixMillis,
};

use crate::dashboard::snapshot::DashboardSnapshot;

/// Start time in milliseconds.
pub(crate) const START: u64 = 1_000_000;

/// Longer than any lease, in milliseconds.
const LEASE_EXPIRY_MILLIS: u64 = 60_000;

pub(crate) struct TestState {
    state: State,
    pub(crate) now: u64,
    connected: Vec<Registration>,
    measured: BTreeMap<ClusterId, Measurements>,
}

fn instance() -> InstanceId {
    "0".repeat(32).parse().unwrap()
}

impl TestState {
    /// A clusterset with these clusters.
    pub(crate) fn new(clusters: &[&str]) -> Self {
        let mut test_state = Self {
            state: State::default(),
            now: START,
            connected: Vec::new(),
            measured: BTreeMap::new(),
        };

        for name in clusters {
            let registration = Registration {
                instance: instance(),
                gateways: vec![testing::gateway("192.0.2.1:15443")],
                ..testing::registration(name, 1)
            };
            test_state.apply(Command::RegisterCluster(registration.clone()));
            test_state.connected.push(registration);
        }

        test_state
    }

    pub(crate) fn apply(&mut self, command: Command) {
        let revision = Revision(self.state.revision().0 + 1);
        let batch = Batch {
            at: UnixMillis(self.now),
            commands: vec![command.clone()],
        };

        assert_eq!(
            self.state.apply(revision, &batch).outcomes,
            [Ok(())],
            "{command:?}"
        );
    }

    pub(crate) fn region(&mut self, cluster: &str, region: &str) -> &mut Self {
        self.register(cluster, |registration| {
            registration.region = Some(parse(region))
        })
    }

    pub(super) fn publish_host(&mut self, cluster: &str, host: &str) -> &mut Self {
        let ingress = IngressHost {
            addresses: [parse("192.0.2.80")].into(),
            alias: None,
            is_ready: true,
        };
        self.register(cluster, |registration| {
            registration.ingress_hosts.insert(parse(host), ingress);
        })
    }

    pub(super) fn grant_host(&mut self, host: &str, clusters: &[&str]) -> &mut Self {
        let grants = clusters
            .iter()
            .map(|cluster| (parse(cluster), HostGrant::default()))
            .collect();

        self.apply(Command::GrantHost {
            host: parse(host),
            grants,
            by: Operator::from_certificate("ana"),
        });
        self
    }

    fn register(&mut self, cluster: &str, change: impl FnOnce(&mut Registration)) -> &mut Self {
        let registration = self
            .connected
            .iter_mut()
            .find(|registration| registration.cluster.as_str() == cluster)
            .unwrap();

        change(registration);
        let registration = registration.clone();
        self.apply(Command::RegisterCluster(registration));
        self
    }

    pub(crate) fn export(
        &mut self,
        cluster: &str,
        service: &str,
        ready: u32,
        total: u32,
    ) -> &mut Self {
        self.put(Export {
            localities: vec![testing::locality(ready, total)],
            ..testing::export(cluster, service)
        })
    }

    pub(crate) fn export_for(
        &mut self,
        cluster: &str,
        service: &str,
        clients: &[&str],
    ) -> &mut Self {
        let clients = clients
            .iter()
            .map(|client| client.parse().unwrap())
            .collect();
        self.put(Export {
            scope: ExportScope::Clusters(clients),
            ..testing::export(cluster, service)
        })
    }

    /// Exports one endpoint that can take `per_second` calls.
    pub(super) fn export_with_capacity(
        &mut self,
        cluster: &str,
        service: &str,
        per_second: u32,
    ) -> &mut Self {
        self.put(Export {
            capacity: Some(Rate::per_second(per_second)),
            ..testing::export(cluster, service)
        })
    }

    /// Sets the demand that the agent of `cluster` reports.
    pub(super) fn demand(&mut self, cluster: &str, service: &str, per_second: u32) -> &mut Self {
        self.measured
            .entry(parse(cluster))
            .or_default()
            .demand
            .insert(parse(service), Rate::per_second(per_second));
        self
    }

    fn put(&mut self, export: Export) -> &mut Self {
        let generation = Generation(self.state.revision().0 + 1);
        let export = Export {
            generation,
            ports: vec![testing::named_port("http", 80)],
            ..export
        };

        let session = SessionNumber(0);
        self.apply(Command::PutExport {
            instance: instance(),
            session,
            export: Box::new(export),
        });
        self
    }

    /// Lets the lease of a cluster expire.
    pub(crate) fn disconnect(&mut self, cluster: &str) -> &mut Self {
        self.connected
            .retain(|registration| registration.cluster.as_str() != cluster);
        self.now += LEASE_EXPIRY_MILLIS;

        let renewals = self
            .connected
            .iter()
            .map(|r| r.cluster.clone())
            .collect::<Vec<ClusterId>>();

        for cluster in renewals {
            self.apply(Command::RenewLease {
                cluster,
                instance: instance(),
            });
        }

        self.apply(Command::ExpireLeases);
        self
    }

    /// Renews the lease of a disconnected cluster.
    pub(crate) fn reconnect(&mut self, cluster: &str) -> &mut Self {
        self.apply(Command::RenewLease {
            cluster: cluster.parse().unwrap(),
            instance: instance(),
        });
        self
    }

    /// Drains a cluster at once.
    pub(crate) fn drain(&mut self, cluster: &str, percent: u8) -> &mut Self {
        let by = Operator::from_certificate("ana");
        let cluster = cluster.parse().unwrap();
        let to = Traffic::percent(percent);

        self.apply(Command::Drain {
            cluster,
            to,
            duration_ms: 0,
            force: true,
            by,
        });
        self
    }

    /// Drains a scope completely and at once.
    pub(super) fn start_drain(
        &mut self,
        cluster: &str,
        scope: &str,
        options: DrainOptions,
    ) -> &mut Self {
        let cluster = parse(cluster);
        let scope = parse(scope);
        let by = Operator::from_certificate("ana");
        let to = Traffic::NONE;

        self.apply(Command::StartDrain {
            cluster,
            scope,
            to,
            duration_ms: 0,
            options,
            checked_at: None,
            by,
        });

        self
    }

    pub(crate) fn state(&self) -> State {
        self.state.clone()
    }

    pub(super) fn snapshot(&self) -> DashboardSnapshot {
        let snapshot = DashboardSnapshot::of(self.state.clone());
        for (cluster, measurements) in &self.measured {
            snapshot
                .live
                .record(cluster, measurements.clone(), snapshot.now);
        }
        snapshot
    }
}
