//! Translates gRPC-Web to gRPC on the ports of a pod that declare it, as Istio does.

use std::collections::{BTreeMap, BTreeSet};

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::extensions::filters::http::grpc_web::v3::GrpcWeb;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3 as hcm;
use agent_ir::Workload;
use agent_policy::ConnectionLimits;
use federation_model::AppProtocol;
use hcm::http_connection_manager::RouteSpecifier;

use super::http_manager;
use crate::http::http_filter;
use crate::outbound::capture;
use crate::upstream::cluster::{Path, protocol};

/// The cluster with the application. It uses HTTP/2 also for the requests of an HTTP/1.1 client.
pub(super) const CLUSTER: &str = "application_grpc";

pub(crate) fn filter() -> hcm::HttpFilter {
    http_filter("envoy.filters.http.grpc_web", &GrpcWeb {})
}

/// The ports of a pod for which no Service declares another protocol.
pub(super) fn ports(pod: &Workload, protocols: &BTreeMap<u16, AppProtocol>) -> BTreeSet<u16> {
    let is_declared = |port: &u16| {
        protocols
            .get(port)
            .is_some_and(|app| *app != AppProtocol::Undeclared)
    };

    pod.grpc_web_ports
        .iter()
        .copied()
        .filter(is_declared)
        .collect()
}

pub(super) fn cluster(limits: &ConnectionLimits) -> Cluster {
    Cluster {
        name: CLUSTER.to_owned(),
        typed_extension_protocol_options: protocol(AppProtocol::Http2, Path::Direct, limits),
        ..capture::application(limits)
    }
}

/// Translates the requests that `checks` allow.
pub(super) fn manager(
    is_mtls: bool,
    mut checks: Vec<hcm::HttpFilter>,
) -> hcm::HttpConnectionManager {
    checks.push(filter());
    let mut manager = http_manager(CLUSTER, is_mtls, checks);
    // A running Envoy can get the listener before the cluster.
    if let Some(RouteSpecifier::RouteConfig(routes)) = &mut manager.route_specifier {
        routes.validate_clusters = Some(false);
    }
    manager
}
