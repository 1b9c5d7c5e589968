//! `--abort-on-errors` needs a proxy that counts requests. For other clients, the east-west
//! gateways see only connections, and an HTTP error is a successful connection.

use std::collections::BTreeMap;

use federation_api::convert::traffic::import_from_wire;
use federation_api::federation::TrafficRequest;

use federation_model::traffic::TrafficStats;
use federation_model::{AppProtocol, DrainScope, Export, FederationView, ServiceId, ServicePort};

use super::Request;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::setup::abbreviate;

/// Fails if the drain would move HTTP requests whose errors the servers cannot see.
pub(super) async fn check(client: &Client, request: &Request) -> Result<(), Failure> {
    let catalog = client.catalog(None).await?;
    let traffic = client
        .call(client.admin.traffic(TrafficRequest::default()))
        .await?;

    let mut by_service: BTreeMap<ServiceId, TrafficStats> = BTreeMap::new();
    let calls = traffic.callers.into_iter().flat_map(|caller| caller.calls);
    for ((service, _), stats) in calls.filter_map(|call| import_from_wire(call).ok()) {
        by_service.entry(service).or_default().add(&stats);
    }

    let unseen = unseen_services(&catalog.view, request, &by_service);
    if unseen.is_empty() {
        return Ok(());
    }

    let cause = format!(
        "--abort-on-errors cannot see all failed requests to {}: no proxy counts them",
        abbreviate(&unseen)
    );
    Err(Failure::new(Kind::Refused, cause)
        .hint("give the clients a sidecar or waypoint, or use --connection-errors-only"))
}

fn unseen_services(
    view: &FederationView,
    request: &Request,
    traffic: &BTreeMap<ServiceId, TrafficStats>,
) -> Vec<String> {
    let is_unseen = |export: &Export| match traffic.get(&export.service) {
        Some(stats) => stats.calls() > stats.requests,
        // Idle services must not prevent the drain of a whole cluster.
        None => matches!(request.scope, DrainScope::Service(_)),
    };

    view.all_exports()
        .filter(|export| export.cluster == request.cluster && request.scope.affects(export))
        .filter(|export| export.ports.iter().any(is_http) && is_unseen(export))
        .map(|export| export.service.to_string())
        .collect()
}

fn is_http(port: &ServicePort) -> bool {
    matches!(
        port.application_protocol(),
        AppProtocol::Http | AppProtocol::Http2
    )
}
