//! Receives the statistics of the Envoys (`MetricsService`): open connections and traffic.
//!
//! The traffic to imported services comes from the statistics of Envoy's clusters (`imports`),
//! which no Telemetry resource can disable. The standard metrics (`standard`) add the workloads,
//! and the failures that only they show. `offered` reads the demand for spill-over.

pub(crate) mod imports;
pub mod offered;
mod standard;
mod values;

use agent_envoy_api::envoy::service::metrics::v3::metrics_service_server::MetricsService;
use agent_envoy_api::envoy::service::metrics::v3::{StreamMetricsMessage, StreamMetricsResponse};
use agent_envoy_api::io::prometheus::client::MetricFamily;
use agent_ir::Role;
use federation_model::ClusterId;
use federation_model::edge::{Edge, Security, TrafficProtocol, WorkloadId};
use federation_model::traffic::{ImportKey, TrafficKey, TrafficReport, TrafficStats};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use self::offered::FlushInterval;
use self::standard::StandardReader;
use crate::config::MeshReceiver;
use crate::demand::Reporter;
use crate::node::NodeInfo;
use crate::open_connections::OpenConnections;
use crate::open_connections::report::Report;
use crate::server::account::ProxyAccount;
use crate::traffic::TrafficCollector;

/// The gRPC service. Envoys send counters as differences, see [`crate::bootstrap`].
#[derive(Debug, Clone)]
pub struct EnvoyStats {
    pub(crate) traffic: TrafficCollector,
    pub(crate) connections: OpenConnections,
    pub(crate) config: MeshReceiver,
    pub(crate) mesh: Option<MeshReceiver>,
    pub(crate) stop: CancellationToken,
}

#[tonic::async_trait]
impl MetricsService for EnvoyStats {
    async fn stream_metrics(
        &self,
        request: Request<Streaming<StreamMetricsMessage>>,
    ) -> Result<Response<StreamMetricsResponse>, Status> {
        let workload = request.extensions().get::<ProxyAccount>().cloned();
        let mut messages = request.into_inner();
        let mut node = None;
        let mut reader = StandardReader::default();
        let mut flushes = FlushInterval::default();

        loop {
            let message = tokio::select! {
                message = messages.message() => message?,
                () = self.stop.cancelled() => None,
            };
            let Some(message) = message else {
                return Ok(Response::new(StreamMetricsResponse {}));
            };

            // Only the first message has the node.
            if let Some(identifier) = message.identifier {
                let parsed = NodeInfo::parse(identifier.node.as_ref())
                    .map_err(|error| Status::invalid_argument(error.to_string()))?;
                let node = node.insert(parsed);
                workload.iter().for_each(|workload| workload.apply_to(node));
            }

            if let Some(node) = &node {
                self.record(node, &mut reader, &message.envoy_metrics);
                self.record_demand(node, &mut flushes, &message.envoy_metrics);
            }
        }
    }
}

impl EnvoyStats {
    fn record(&self, node: &NodeInfo, reader: &mut StandardReader, metrics: &[MetricFamily]) {
        self.connections.publish(&node.id, || Report::new(metrics));
        let Some(config) = self
            .config
            .borrow()
            .as_ref()
            .map(|current| current.ir.clusterset.clone())
        else {
            return;
        };

        let local = self.workload(node, &config.trust.cluster);

        let mut report = TrafficReport::default();
        for (import, stats) in imports::read(metrics) {
            if imports::is_known(&config, &import) {
                let needs_edge = !node.has_telemetry && stats.calls() > 0;
                let edge = if needs_edge {
                    Some(edge_to_import(&local, &import, &stats).into())
                } else {
                    None
                };

                report.record(
                    &TrafficKey {
                        import: Some(import),
                        edge,
                    },
                    &stats,
                );
            }
        }

        if node.has_telemetry {
            reader.read(metrics, &local, &config, &mut report);
        }

        self.traffic.add_from(local, &report);
    }

    fn record_demand(
        &self,
        node: &NodeInfo,
        flushes: &mut FlushInterval,
        metrics: &[MetricFamily],
    ) {
        let interval = flushes.observe(Instant::now());

        // The node proxies count all connections of a waypoint's clients, including those that
        // bypass it for another cluster.
        let mesh = self.mesh.as_ref().and_then(|mesh| mesh.borrow().clone());
        if mesh.is_some_and(|mesh| matches!(node.proxy(&mesh.ir).role, Role::Waypoint(..))) {
            return;
        }

        let namespace = node
            .meta
            .namespace
            .as_ref()
            .map_or("", |namespace| namespace.as_str());

        self.traffic.demand().record(
            Reporter {
                namespace,
                name: &node.id,
                interval,
            },
            &offered::read(metrics),
        );
    }

    /// The service account names a standalone Envoy.
    fn workload(&self, node: &NodeInfo, cluster: &ClusterId) -> WorkloadId {
        let known = self
            .mesh
            .as_ref()
            .and_then(|mesh| node.proxy(&mesh.borrow().as_ref()?.ir).info());

        let account = if node.meta.pod_ips.is_none() {
            node.meta.service_account.as_ref()
        } else {
            None
        };

        let name = known
            .as_ref()
            .map(|workload| &workload.name)
            .or(account)
            .map_or("", String::as_str);

        WorkloadId::new(
            Some(cluster.clone()),
            node.meta
                .namespace
                .as_ref()
                .map_or("", |namespace| namespace.as_str()),
            name,
        )
    }
}

fn edge_to_import(source: &WorkloadId, import: &ImportKey, stats: &TrafficStats) -> Edge {
    let protocol = if stats.requests > 0 {
        TrafficProtocol::Http
    } else {
        TrafficProtocol::Tcp
    };

    Edge {
        security: Security::Unknown,
        ..Edge::to_import(source.clone(), import, protocol)
    }
}
