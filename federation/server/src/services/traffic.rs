//! `Traffic`, `Graph` and `Demand`: the figures of the dashboard, for `isthmus traffic`, `top` and
//! `failover simulate`.

use std::collections::BTreeMap;

use federation_api::convert::traffic::import_to_wire;
use federation_api::federation as wire;
use federation_model::{ClusterId, ServiceId};
use tonic::{Code, Status};

use super::{Context, ResponseStream};
use crate::history::flows;
use federation_model::traffic::{ImportKey, MAX_IMPORTS};

pub(super) fn traffic(
    context: &Context,
    request: wire::TrafficRequest,
) -> Result<wire::TrafficResponse, Status> {
    let service = request.service.map(ServiceId::try_from).transpose();
    let service = service.map_err(|error| context.refuse_invalid("bad_service", &error))?;

    let caller: Option<ClusterId> = match request.caller.as_str() {
        "" => None,
        name => Some(
            name.parse()
                .map_err(|error| context.refuse_invalid("bad_cluster", &error))?,
        ),
    };

    let clusters: Vec<ClusterId> = context
        .node
        .read(|state, _| state.clusters().map(|cluster| cluster.id.clone()).collect());

    let traffic = |cluster: ClusterId| {
        let select = |(of, _): &ImportKey| service.as_ref().is_none_or(|service| service == of);
        let sum = context
            .health
            .history
            .rates()
            .imports(&cluster, context.node.now(), select)?;

        Some(wire::CallerTraffic {
            caller: cluster.to_string(),
            interval_millis: sum.interval_ms,
            calls: sum.imports.iter().map(import_to_wire).collect(),
        })
    };

    // The gateways do not count by service.
    let flows = if service.is_some() {
        Vec::new()
    } else {
        list_flows(context, &clusters, caller.as_ref())
    };

    let selected = clusters
        .into_iter()
        .filter(|cluster| caller.as_ref().is_none_or(|caller| caller == cluster));
    Ok(wire::TrafficResponse {
        callers: selected.filter_map(traffic).collect(),
        flows,
    })
}

/// The flows from and to `caller`, or all flows.
fn list_flows(
    context: &Context,
    clusters: &[ClusterId],
    caller: Option<&ClusterId>,
) -> Vec<wire::Flow> {
    let health = &context.health;
    let all = flows::between(
        &clusters.iter().collect(),
        &health.live,
        &health.history,
        context.node.now(),
    );

    let selected = all
        .0
        .iter()
        .filter(|((from, to), _)| caller.is_none_or(|it| it == from || it == to));

    selected
        .map(|((from, to), flow)| wire::Flow {
            from: from.to_string(),
            to: to.to_string(),
            bytes_per_second: flow.bytes_per_second(),
            retransmitted_ppm: flow.retransmitted_ppm,
        })
        .collect()
}

pub(super) async fn demand(
    context: &Context,
    request: wire::DemandRequest,
) -> Result<wire::DemandResponse, Status> {
    let service = request.service.map(ServiceId::try_from).transpose();
    let service = service.map_err(|error| context.refuse_invalid("bad_service", &error))?;
    let state = context.node.read(|state, _| state.clone());
    let now = context.node.now();
    let live = context.health.live.clone();

    let response = tokio::task::spawn_blocking(move || {
        let mut clients: BTreeMap<ClusterId, Vec<wire::ServiceDemand>> = BTreeMap::new();
        for (service, rates) in live.demand(&state, service.as_ref(), now) {
            for (client, rate) in rates {
                let demand = wire::ServiceDemand {
                    service: Some((&service).into()),
                    rate_millis: rate.millis(),
                };
                clients.entry(client).or_default().push(demand);
            }
        }

        let clients = clients.into_iter().map(|(cluster, mut services)| {
            services.truncate(MAX_IMPORTS);
            wire::ClientDemand {
                cluster: cluster.to_string(),
                services,
            }
        });

        wire::DemandResponse {
            clients: clients.collect(),
        }
    });

    response
        .await
        .map_err(|_| Status::internal("cannot add up the demand"))
}

pub(super) fn graph(
    context: &Context,
    request: &wire::GraphRequest,
) -> Result<ResponseStream<wire::ClusterEdges>, Status> {
    let range = request
        .range
        .parse()
        .map_err(|error: &str| context.refuse(Code::InvalidArgument, "invalid", error))?;

    let clusters = context
        .health
        .history
        .rates()
        .edges(range, context.node.now());

    Ok(Box::pin(futures::stream::iter(
        clusters.into_iter().map(|edges| Ok((&edges).into())),
    )))
}
