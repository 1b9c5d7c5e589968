//! `Traffic`, `Links`, `Graph` and `Demand`: the figures of the dashboard, for `isthmus traffic`,
//! `latency`, `top` and `failover simulate`.

use std::collections::BTreeMap;

use federation_api::convert::measurements::link_to_wire;
use federation_api::convert::traffic::{edges_to_wire, import_to_wire};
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

    let traffic = |cluster: ClusterId| caller_traffic(context, &cluster, service.as_ref());

    // The gateways do not count by service.
    let flows = if service.is_some() {
        Vec::new()
    } else {
        list_flows(context, &clusters, caller.as_ref())
    };

    let selected = clusters
        .into_iter()
        .filter(|cluster| caller.as_ref().is_none_or(|caller| caller == cluster));
    let silent = selected
        .clone()
        .filter(|cluster| context.health.live.of(cluster).is_none());

    Ok(wire::TrafficResponse {
        callers: selected.filter_map(traffic).collect(),
        flows,
        silent_clusters: silent.map(|cluster| cluster.to_string()).collect(),
    })
}

fn caller_traffic(
    context: &Context,
    caller: &ClusterId,
    service: Option<&ServiceId>,
) -> Option<wire::CallerTraffic> {
    let history = &context.health.history;
    let now = context.node.now();
    let is_selected = |id: &ServiceId| service.is_none_or(|service| service == id);

    let select = |(id, _): &ImportKey| is_selected(id);
    let sum = history.rates().imports(caller, now, select)?;
    let mut edges = history.rates().import_edges(caller, now);
    edges.retain(|edge, _| edge.import().is_some_and(|import| select(&import)));

    let recent = history.outages().last_minute(now);
    let recent = recent.into_iter();
    let unavailable = recent
        .filter(|(import, _)| import.client == *caller && is_selected(&import.service))
        .map(|(import, recent)| wire::Unavailability {
            service: Some((&import.service).into()),
            millis: recent.millis,
            cause: recent.cause,
            is_ongoing: recent.is_ongoing,
        });

    Some(wire::CallerTraffic {
        caller: caller.to_string(),
        interval_millis: sum.interval_ms,
        calls: sum.imports.iter().map(import_to_wire).collect(),
        edges: edges_to_wire(&edges),
        unavailable: unavailable.collect(),
    })
}

pub(super) fn links(context: &Context) -> wire::LinksResponse {
    let live = &context.health.live;
    let clusters: Vec<ClusterId> = context
        .node
        .read(|state, _| state.clusters().map(|cluster| cluster.id.clone()).collect());

    let measured = clusters.iter().filter(|from| live.of(from).is_some());
    let links_of = |from: &ClusterId| {
        let link = |to| Some(link_to_wire((to, &live.link(from, to)?)));
        wire::ClusterLinks {
            cluster: from.to_string(),
            links: clusters.iter().filter_map(link).collect(),
        }
    };

    let slow_links = &context.health.report().slow_links;
    wire::LinksResponse {
        clusters: measured.map(links_of).collect(),
        slow_links: slow_links.iter().map(Into::into).collect(),
    }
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
