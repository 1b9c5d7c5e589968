//! Agents that publish their exports, renew their leases and send measurements.

use std::sync::Arc;

use federation_client::{
    AgentClient, AgentConfig, AgentHandle, AppliedRevisions, Publication, Servers, Timing,
};
use federation_health::measurements::Measurements;
use federation_kit::drain::{self, DrainTrigger};
use federation_model::command::Registration;
use federation_model::traffic::TrafficStats;
use federation_model::{Connectivity, Export, FederationView, Revision, State, testing};
use tokio::sync::{mpsc, watch};

use crate::harness::{Federation, LONG};

/// An agent that is connected to one server. It stops when it is dropped.
pub(super) struct Agent {
    pub(super) handle: AgentHandle,
    measurements: mpsc::Sender<Measurements>,
    _drain: DrainTrigger,
}

pub(super) fn config(federation: &Federation, server: usize, cluster: &str) -> AgentConfig {
    AgentConfig {
        servers: Servers::new(vec![federation.servers[server].api.clone()]).unwrap(),
        identity: federation.identity(&federation_trust::infra::agent_id(
            &federation.clusterset,
            &cluster.parse().unwrap(),
        )),
        bundles: federation.bundles.clone(),
        clusterset: federation.clusterset.clone(),
        store: None,
        view: FederationView::default(),
        version: federation_kit::build_info::VERSION.to_owned(),
        failover_inputs: watch::channel(Arc::default()).1,
        timing: Timing::default(),
    }
}

/// A cluster of this release with a gateway.
pub(super) fn registration(cluster: &str) -> Registration {
    Registration {
        gateways: vec![testing::gateway("127.0.0.1:15443")],
        connectivity: Some(Connectivity::default()),
        ..testing::registration(cluster, 1)
    }
}

/// A report of requests to one service in one cluster.
pub(super) fn requests(
    service: &str,
    target: &str,
    requests: u32,
    failed_requests: u32,
) -> Measurements {
    let stats = TrafficStats {
        requests,
        failed_requests,
        ..TrafficStats::default()
    };

    testing::measured_imports([(
        (testing::parse(service), Some(testing::parse(target))),
        stats,
    )])
    .into()
}

impl Agent {
    /// Returns when all servers have its exports.
    pub(super) async fn start(
        federation: &Federation,
        server: usize,
        registration: Registration,
        exports: &[Export],
    ) -> Self {
        let cluster = registration.cluster.clone();
        let by_service = exports
            .iter()
            .map(|export| (export.service.clone(), Arc::new(export.clone())));

        let publication = Publication {
            registration,
            bundle: None,
            exports: by_service.collect(),
        };

        let applied = AppliedRevisions::without_proxies(watch::channel(Revision(0)).1);
        let config = config(federation, server, cluster.as_str());
        let (client, handle) =
            AgentClient::new(config, watch::channel(Arc::new(publication)).1, applied).unwrap();
        let (measurements, reports) = mpsc::channel(1);
        let (drain, watcher) = drain::channel();

        tokio::spawn(async move {
            client
                .with_measurements(reports)
                .run(watcher)
                .await
                .unwrap()
        });

        let is_published = |state: &State| {
            state.cluster(&cluster).is_some()
                && exports
                    .iter()
                    .all(|it| state.export(&it.service, &cluster).is_some())
        };

        federation.wait_for_state(is_published).await;
        Self {
            handle,
            measurements,
            _drain: drain,
        }
    }

    /// Returns when the server has answered.
    pub(super) async fn measure(&self, measurements: Measurements) {
        let mut rooms = self.handle.rooms.clone();
        rooms.mark_unchanged();
        self.measurements.send(measurements).await.unwrap();
        tokio::time::timeout(LONG, rooms.changed())
            .await
            .unwrap()
            .unwrap();
    }
}
