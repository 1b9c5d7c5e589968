//! The clusters of collectors. They are separate from those that applications use, because they
//! have limits and a fixed protocol.

use std::sync::Arc;
use std::time::Duration;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::core::v3::{
    GrpcService, HttpService, HttpUri, grpc_service, http_uri,
};
use agent_ir::{Backend, BackendId, PortEndpoints};
use agent_policy::telemetry::{Collector, CollectorProtocol};
use agent_policy::{ClusterDomain, ConnectionLimits, Domain, TrafficPolicy};
use federation_model::AppProtocol;

use crate::common::messages::duration;
use crate::resource::Resource;
use crate::upstream::{ClientKind, Upstream};

/// Maximum number of batches that wait for a collector, and of those in flight. Envoy drops further
/// ones.
const MAX_BATCHES: u32 = 32;
/// Time after which a batch is dropped. Envoy 1.40 ignores it for gRPC.
const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn name(collector: &Collector) -> String {
    format!("telemetry|{}|{:?}", collector.service, collector.protocol)
}

/// The cluster and its endpoints. Without a backend it has none, and Envoy drops the telemetry.
pub(crate) fn cluster(
    collector: &Collector,
    backend: Option<&Arc<Backend>>,
    cluster_domain: &ClusterDomain,
) -> (Resource, Option<Resource>) {
    let app = if collector.protocol == CollectorProtocol::OtlpGrpc {
        AppProtocol::Http2
    } else {
        AppProtocol::Http
    };

    let mut backend = backend
        .map(|backend| Backend::clone(backend))
        .unwrap_or_else(|| {
            let id = BackendId {
                entry_namespace: None,
                domain: Domain::Cluster,
                port: collector.service.clone(),
                subset: None,
                address: None,
                cluster_domain: cluster_domain.clone(),
            };

            Backend::new(
                id,
                PortEndpoints::new(app, Vec::new()),
                TrafficPolicy::default(),
            )
        });

    backend.port.app = app;
    let max = Some(MAX_BATCHES);
    backend.policy.limits = Some(ConnectionLimits {
        connections: max,
        pending_requests: max,
        requests: max,
        ..ConnectionLimits::default()
    });

    let Upstream {
        cluster, endpoints, ..
    } = Upstream::new(name(collector), &backend, ClientKind::Ingress);

    // Batches are no calls of the application, and their failures are dropped telemetry.
    let renamed = |cluster| {
        Resource::new(&Cluster {
            alt_stat_name: format!("telemetry/{}", collector.service),
            ..cluster
        })
    };
    (cluster.body.to_msg().map_or(cluster, renamed), endpoints)
}

/// How Envoy sends to a collector: with gRPC, or with HTTP to `path`.
pub(super) fn services(
    collector: &Collector,
    path: &str,
    cluster_domain: &ClusterDomain,
) -> (Option<GrpcService>, Option<HttpService>) {
    let authority = format!(
        "{}:{}",
        Domain::Cluster.host(&collector.service.service, cluster_domain),
        collector.service.port
    );

    let cluster_name = name(collector);
    let timeout = Some(duration(TIMEOUT));

    if collector.protocol == CollectorProtocol::OtlpGrpc {
        let target = grpc_service::EnvoyGrpc {
            cluster_name,
            authority,
        };

        let target_specifier = Some(grpc_service::TargetSpecifier::EnvoyGrpc(target));
        return (
            Some(GrpcService {
                target_specifier,
                timeout,
            }),
            None,
        );
    }

    let http_upstream_type = Some(http_uri::HttpUpstreamType::Cluster(cluster_name));
    let uri = HttpUri {
        uri: format!("http://{authority}{path}"),
        http_upstream_type,
        timeout,
    };

    (
        None,
        Some(HttpService {
            http_uri: Some(uri),
        }),
    )
}
