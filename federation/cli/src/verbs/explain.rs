//! `explain SERVICE --from CLUSTER`: how requests from a cluster to a service are routed, and why.
//!
//! Compares the whole catalog with the part that the client cluster may see: exports that are only
//! in the first are out of scope.

mod capacity;
mod causes;
mod command;
mod endpoints;
mod local_name;
mod paths;
mod text;

use std::collections::BTreeMap;

use federation_health::diagnostics::LocalName;
use federation_health::{CallHealth, HealthState};
use federation_model::capacity::ClientLoads;
use federation_model::export::Protocol;
use federation_model::failover::{RankReason, RankedExporter, Ranking};
use federation_model::import::ImportPort;
use federation_model::reported_status::describe_rank;
use federation_model::spelling::{nearest, suggestion};
use federation_model::{ClusterId, Export, ExportKind, Import, RoundTrip, ServiceId};
use serde::Serialize;

pub(super) use self::causes::lacks_namespace;
pub use self::causes::{Causes, IgnoredRow};
pub(super) use self::command::run;
pub use self::endpoints::EndpointRow;
pub use self::paths::{PathRow, PathState};
use super::services::scope_of;
use crate::catalog::{CatalogView, declares_capacity};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{PerSecond, format_age};

/// How requests from one cluster to one service are routed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Explanation {
    /// Full DNS name of the service.
    pub host: String,
    /// The client cluster.
    pub from: String,
    /// Revision of the catalog.
    pub revision: u64,
    /// Whether the service is reachable.
    pub outcome: Outcome,
    /// Health of the calls: `healthy`, `degraded`, `down` or `unknown`. Absent if the service is
    /// not exported to the cluster.
    pub health: Option<&'static str>,
    /// Why the calls are not healthy.
    pub health_reason: Option<String>,
    /// IPv4 VIP of the service; absent if it is headless.
    pub vip: Option<String>,
    /// The calls of the cluster's clients; absent unless an exporter declares a capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub demand_per_second: Option<PerSecond>,
    /// All exporting clusters, oldest export first, including those out of scope.
    pub exporters: Vec<ExporterRow>,
    /// Conflicts between the visible exports, as reasons of KEP-1645.
    pub conflicts: Vec<String>,
    /// Routing of each port.
    pub ports: Vec<PortRouting>,
    /// What explains an unexpected result.
    #[serde(flatten)]
    pub causes: Causes,
    /// What the client cluster reports about its own Service with this name.
    #[serde(skip)]
    local_name: Option<LocalName>,
}

/// Whether a service is reachable from a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// There are ready endpoints.
    Reachable,
    /// No cluster exports the service.
    NotExported,
    /// The service is exported, but not to this cluster.
    OutOfScope,
    /// The service is exported to this cluster but has no ready endpoints.
    #[serde(rename = "nothing_ready")]
    NoReadyEndpoints,
    /// There are ready endpoints, but none that this cluster can use.
    NoUsableExporter,
    /// There are endpoints that this cluster could use, but calls fail.
    CallsFail,
    /// The client cluster lacks the namespace, so it has no import.
    NoNamespace,
    /// The service does not have the requested port.
    NoPort,
    /// The name is that of the client cluster's own Service, which has no ready endpoints.
    NoLocalEndpoints,
}

/// One exporting cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ExporterRow {
    /// Name of the cluster.
    pub cluster: String,
    /// Whether the service is exported to the client cluster.
    pub visible: bool,
    /// Clusters that may import the service; absent means all.
    pub scope: Option<Vec<String>>,
    /// Number of ready endpoints.
    pub ready: u32,
    /// Number of endpoints.
    pub total: u32,
    /// What the ready endpoints can take; absent if the export declares no capacity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity_per_second: Option<PerSecond>,
    /// Share of its normal traffic that each drained zone receives, in percent.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub drained_zones: BTreeMap<String, u8>,
    /// Time since the first export, in milliseconds.
    pub age_millis: u64,
    /// Its endpoints; absent if it publishes only their number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoints: Option<Vec<EndpointRow>>,
}

/// Routing of one port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PortRouting {
    /// For example `http:8080/TCP`.
    pub port: String,
    #[serde(skip)]
    number: u16,
    /// The application protocol that proxies assume: `HTTP/1.1`, `HTTP/2`, `TCP` or `undeclared`;
    /// `UDP` or `SCTP` for such a port.
    pub application_protocol: String,
    /// Why no request can reach this port; absent if requests can.
    pub problem: Option<&'static str>,
    /// Scope of the failover policy that applies, for example `shop/*`; absent for the defaults.
    pub policy: Option<String>,
    /// Exporting clusters, best first.
    pub order: Vec<ExporterRoute>,
}

/// Routing to one exporting cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ExporterRoute {
    /// Share of the requests, in thousandths.
    pub share: u32,
    /// The share that it would have if no exporter declared a capacity.
    pub preferred_share: u32,
    /// Failover tier; 0 is best. Clusters without a share are used in this order if all others are
    /// unreachable.
    pub tier: u8,
    /// Name of the exporting cluster.
    pub cluster: String,
    /// Why the cluster has this tier and share.
    #[serde(rename = "why")]
    pub reason: String,
    /// Median round-trip time between the clusters' gateways in microseconds, if measured.
    pub round_trip_micros: Option<u32>,
    /// Gateway addresses of the exporting cluster for the client cluster; empty for the client
    /// cluster itself.
    pub gateways: Vec<String>,
    /// The paths to the exporting cluster that the policy allows, the active one first.
    pub paths: Vec<PathRow>,
    /// Bytes per second to the exporting cluster, of all services within the last minute, if
    /// measured.
    pub sent_bytes_per_second: Option<u64>,
    /// Bytes per second from the exporting cluster.
    pub received_bytes_per_second: Option<u64>,
}

/// Reads the catalog and explains the routing.
pub async fn fetch(
    client: &Client,
    service: &ServiceId,
    from: &ClusterId,
) -> Result<Explanation, Failure> {
    let (mut all, mut visible) = catalogs(client, from).await?;
    let imported = imported_service(&all, service);
    if declares_capacity(&all.view, &imported) {
        all.demand = client.demand(Some(&imported)).await?;
    }
    visible.throughput = client.throughput(Some(from)).await;
    Ok(report(&all, &visible, service, from))
}

/// The Service `NAME-clusterset` stands for the import of `NAME`, unless it is exported itself.
fn imported_service(all: &CatalogView, typed: &ServiceId) -> ServiceId {
    let name = typed.name.as_str().strip_suffix("-clusterset");
    match name.and_then(|name| name.parse().ok()) {
        Some(name) if !all.view.exports.contains_key(typed) => ServiceId {
            namespace: typed.namespace.clone(),
            name,
        },
        _ => typed.clone(),
    }
}

/// Reads the whole catalog, and the part that cluster `from` may see.
pub(super) async fn catalogs(
    client: &Client,
    from: &ClusterId,
) -> Result<(CatalogView, CatalogView), Failure> {
    let all = client.catalog(None).await?;
    if !all.view.clusters.contains_key(from) {
        let names: Vec<&str> = all.view.clusters.keys().map(ClusterId::as_str).collect();
        let cause = format!(
            "no cluster named {from}; existing clusters: {}{}",
            names.join(", "),
            suggestion(nearest(from.as_str(), names.iter().copied()))
        );
        return Err(Failure::new(Kind::NotFound, cause).hint("list clusters: isthmus clusters"));
    }

    let visible = client.catalog(Some(from)).await?;
    Ok((all, visible))
}

/// Creates the report from the whole catalog and the part that cluster `from` may see.
pub fn report(
    all: &CatalogView,
    visible: &CatalogView,
    service: &ServiceId,
    from: &ClusterId,
) -> Explanation {
    let service = &imported_service(all, service);
    let mut exports: Vec<&Export> = all
        .view
        .exports
        .get(service)
        .into_iter()
        .flat_map(|e| e.values().map(AsRef::as_ref))
        .collect();

    exports.sort_by_key(|export| (export.first_seen, export.cluster.clone()));
    let visible_exports = visible.view.exports.get(service);
    let import =
        visible_exports.and_then(|exports| Import::merge(exports.values().map(AsRef::as_ref)));

    let exporters: Vec<ExporterRow> = exports
        .iter()
        .map(|export| {
            let is_visible = visible_exports.is_some_and(|it| it.contains_key(&export.cluster));
            exporter_row(all, export, is_visible)
        })
        .collect();

    let headless = import
        .as_ref()
        .is_some_and(|import| import.kind == ExportKind::Headless);

    let loads = if headless {
        ClientLoads::new()
    } else {
        capacity::loads(all, service, from)
    };

    let ports: Vec<PortRouting> = import
        .iter()
        .flat_map(|import| &import.ports)
        .map(|port| routing(visible, &loads, from, service, port, headless))
        .collect();

    let unhealthy = visible.unhealthy_calls.get(service);
    let has_no_endpoints =
        visible_exports.is_some_and(|exports| exports.values().all(|it| it.ready() == 0));
    let outcome = match &import {
        None if exports.is_empty() => Outcome::NotExported,
        None => Outcome::OutOfScope,
        Some(_) if lacks_namespace(all, service, from) => Outcome::NoNamespace,
        Some(_) if has_no_endpoints => Outcome::NoReadyEndpoints,
        Some(_) => routing_outcome(&ports, unhealthy),
    };

    Explanation {
        host: service.host(),
        from: from.to_string(),
        revision: visible.view.revision.0,
        outcome,
        health: import.as_ref().map(|_| {
            unhealthy
                .map_or(HealthState::Healthy, |health| health.state)
                .as_str()
        }),
        health_reason: import
            .as_ref()
            .and(unhealthy)
            .map(|health| health_reason(visible, health)),
        vip: if headless {
            None
        } else {
            visible.view.vips.get(service).map(|vip| vip.v4.to_string())
        },
        demand_per_second: loads.get(service).map(|load| PerSecond(load.demand)),
        exporters,
        conflicts: import
            .iter()
            .flat_map(|import| import.conflicts.keys())
            .map(|conflict| conflict.reason().to_owned())
            .collect(),
        ports,
        causes: Causes::find(all, service, from, outcome, unhealthy),
        local_name: all
            .diagnostics
            .get(from)
            .and_then(|it| it.local_names.get(service))
            .cloned(),
    }
}

fn exporter_row(all: &CatalogView, export: &Export, visible: bool) -> ExporterRow {
    ExporterRow {
        cluster: export.cluster.to_string(),
        visible,
        scope: scope_of(export),
        ready: export.ready(),
        total: export.total(),
        capacity_per_second: export.total_capacity().map(PerSecond),
        drained_zones: capacity::drained_zones(all.view.clusters.get(&export.cluster), export),
        age_millis: all.now.since(export.first_seen),
        endpoints: endpoints::rows(export),
    }
}

/// The outcome for an import that has ready endpoints.
fn routing_outcome(ports: &[PortRouting], unhealthy: Option<&CallHealth>) -> Outcome {
    if !ports.is_empty() && ports.iter().all(|port| port.problem.is_some()) {
        Outcome::NoUsableExporter
    } else if unhealthy.is_some_and(|health| health.state == HealthState::Down) {
        Outcome::CallsFail
    } else {
        Outcome::Reachable
    }
}

fn health_reason(catalog: &CatalogView, health: &CallHealth) -> String {
    match health.since {
        Some(since) => format!("{health} for {}", format_age(catalog.now.since(since))),
        None => health.to_string(),
    }
}

fn routing(
    visible: &CatalogView,
    loads: &ClientLoads,
    from: &ClusterId,
    service: &ServiceId,
    port: &ImportPort,
    headless: bool,
) -> PortRouting {
    let not_forwarded = match port.port.protocol {
        _ if headless => None,
        Protocol::Sctp => Some("gateways do not forward SCTP"),
        Protocol::Udp if !accepts_datagrams(visible, service) => {
            Some("the endpoints require mTLS, which does not exist for UDP")
        }
        _ => None,
    };

    let ranking = match not_forwarded {
        None => visible.rank_with(loads, from, service, port.port.port),
        Some(_) => Ranking::default(),
    };

    let is_usable = |ranked: &RankedExporter| {
        ranked.reason.ready_endpoints().is_some()
            && !matches!(ranked.reason, RankReason::NoPath { .. })
    };
    let unusable =
        || (!ranking.exporters.iter().any(is_usable)).then_some("no exporter can take requests");
    let problem = not_forwarded.or_else(unusable);

    let route = |ranked: RankedExporter| {
        let cluster = visible.view.clusters.get(&ranked.cluster);
        let traffic = cluster
            .map(|cluster| cluster.traffic_of(service))
            .unwrap_or_default();

        // The client cluster reaches its own endpoints without a gateway.
        let remote = if ranked.cluster == *from {
            None
        } else {
            cluster
        };

        ExporterRoute {
            share: ranked.share,
            preferred_share: ranked.preferred_share,
            tier: ranked.tier,
            gateways: paths::addresses(visible, from, remote),
            paths: paths::rows(visible, from, &ranked),
            sent_bytes_per_second: visible.bytes_per_second(from, &ranked.cluster),
            received_bytes_per_second: visible.bytes_per_second(&ranked.cluster, from),
            reason: describe_rank(&ranked, traffic, visible.now) + capacity::reason(&ranked),
            round_trip_micros: ranked.round_trip.map(RoundTrip::micros),
            cluster: ranked.cluster.to_string(),
        }
    };

    PortRouting {
        port: port.port.to_string(),
        number: port.port.port.get(),
        application_protocol: match port.port.protocol {
            Protocol::Tcp => port.port.application_protocol().to_string(),
            other => other.as_str().to_owned(),
        },
        problem,
        policy: ranking.policy.map(|scope| scope.to_string()),
        order: ranking.exporters.into_iter().map(route).collect(),
    }
}

/// Whether the gateways of an exporter forward datagrams to its endpoints.
fn accepts_datagrams(visible: &CatalogView, service: &ServiceId) -> bool {
    let exports = visible
        .view
        .exports
        .get(service)
        .into_iter()
        .flat_map(|exports| exports.values());

    exports
        .filter_map(|export| Some((export, visible.view.clusters.get(&export.cluster)?)))
        .any(|(export, cluster)| {
            export.has_datagrams_from(&federation_trust::infra::gateway_id(&cluster.trust_domain))
        })
}
