//! One service: its exporters, and for each client cluster health, calls and planned routing.

mod past;
mod routing;
mod rules;

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use federation_health::{CallHealth, HealthState};
use federation_model::{
    Cluster, ClusterId, EndpointList, Export, ExportKind, ExportScope, Import, ServiceId, SpiffeId,
    Zone,
};
use serde::Serialize;

pub(super) use self::past::removed_service;
use self::past::{Past, past};
use self::routing::{ClientRouting, FailureRouting, failures, routing};
pub(super) use self::routing::{client_loads, rank};
use self::rules::{ClientRules, access, rules};
use super::calls::{CallRates, rates};
use super::capacity::{Capacity, capacity};
use super::drains::{ActiveDrain, drains};
use super::overview::{ClusterState, last_heartbeat};
use super::services::vip;
use crate::dashboard::snapshot::DashboardSnapshot;

/// One service.
#[derive(Debug, Serialize)]
pub(super) struct Service {
    service: String,
    host: String,
    revision: u64,
    vip: Option<String>,
    headless: bool,
    /// Conflicts between the exports, and the clusters that differ from the oldest export.
    conflicts: Vec<Conflict>,
    /// The resources that concern it, and that do not apply as written.
    ignored: Vec<String>,
    exporters: Vec<Exporter>,
    ports: Vec<Port>,
    /// The port that `ways` refers to.
    port: Option<u16>,
    /// Planned routing; client clusters with the same routing share an entry.
    ways: Vec<ClientRouting>,
    /// HTTP routes, if there are any.
    rules: Vec<ClientRules>,
    /// Authorization policies for its pods, if there are any.
    access: Vec<ClientRules>,
    /// Health of the calls by calling cluster. Clusters that may not use the service are missing.
    callers: BTreeMap<String, CallerHealth>,
    /// Who would serve the callers if one exporting cluster failed.
    failures: Vec<FailureRouting>,
    /// Absent unless an exporter declares a capacity.
    capacity: Option<Capacity>,
    /// The drains that cover any of its endpoints.
    drains: Vec<ActiveDrain>,
    calls: Vec<CallRates>,
    #[serde(flatten)]
    past: Past,
}

/// Health of the calls from one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct CallerHealth {
    /// `healthy`, `degraded`, `down` or `unknown`.
    state: &'static str,
    /// Why it is not healthy.
    reason: Option<String>,
    since: Option<u64>,
}

impl CallerHealth {
    pub(super) fn new(health: &CallHealth) -> Self {
        let reason = health.cause.map(|_| health.to_string());
        Self {
            state: health.state.as_str(),
            reason,
            since: health.since.map(|since| since.0),
        }
    }
}

#[derive(Debug, Serialize)]
struct Conflict {
    reason: &'static str,
    clusters: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Port {
    port: u16,
    text: String,
}

#[derive(Debug, Serialize)]
struct Exporter {
    cluster: String,
    standing: Option<ClusterState>,
    region: Option<String>,
    heard: Option<u64>,
    ready: u32,
    total: u32,
    first_seen: u64,
    /// Clusters that may use it; absent: all.
    scope: Option<Vec<String>>,
    end_to_end: bool,
    /// The share of normal traffic that drains leave to this export, in percent.
    traffic: Option<u8>,
    /// The first of its listed endpoints. Those that get no traffic come first.
    endpoints: Vec<ExportedEndpoint>,
}

#[derive(Debug, Serialize)]
struct ExportedEndpoint {
    /// The hostname of its pod, or its id.
    name: String,
    state: &'static str,
    zone: Option<Zone>,
    identity: Option<SpiffeId>,
    labels: BTreeMap<String, String>,
}

/// Maximum number of endpoints of one exporter.
const MAX_ENDPOINTS: usize = 50;

/// The service, with the routing of `port` or of its first port; `None` if it is not exported.
pub(super) fn service(
    snapshot: &DashboardSnapshot,
    id: &ServiceId,
    port: Option<NonZeroU16>,
) -> Option<Service> {
    let exports: Vec<&Export> = snapshot.state.exports_of(id).collect();
    let import = Import::merge(exports.iter().copied())?;
    let offered =
        |requested: NonZeroU16| import.ports.iter().find(|port| port.port.port == requested);
    let selected = port
        .and_then(offered)
        .or_else(|| import.ports.first())
        .map(|port| port.port.clone());

    let conflict = |(conflict, clusters): (&federation_model::import::Conflict, _)| Conflict {
        reason: conflict.reason(),
        clusters: names(clusters),
    };
    let mut ways: Vec<ClientRouting> = Vec::new();
    let mut loads = client_loads(snapshot, &exports);

    for client in snapshot.state.clusters() {
        let loads = loads.remove(&client.id).unwrap_or_default();
        let mut routing = selected
            .as_ref()
            .map(|port| routing(snapshot, client, &loads, &exports, port))
            .unwrap_or_default();
        routing.from.push(client.id.to_string());

        if !ways.iter_mut().any(|existing| existing.merge(&mut routing)) {
            ways.push(routing);
        }
    }

    let headless = import.kind == ExportKind::Headless;
    Some(Service {
        service: id.to_string(),
        host: id.host(),
        revision: snapshot.state.revision().0,
        vip: if headless { None } else { vip(snapshot, id) },
        headless,
        conflicts: import.conflicts.iter().map(conflict).collect(),
        ignored: ignored(snapshot, id),
        exporters: exports
            .iter()
            .map(|export| exporter(snapshot, export))
            .collect(),
        ports: import
            .ports
            .iter()
            .map(|port| Port {
                port: port.port.port.get(),
                text: port.port.to_string(),
            })
            .collect(),
        port: selected.as_ref().map(|port| port.port.get()),
        ways,
        rules: selected
            .as_ref()
            .map(|port| rules(snapshot, id, port.port))
            .unwrap_or_default(),
        access: access(snapshot, id),
        callers: callers(snapshot, id, &exports),
        failures: selected
            .map(|port| failures(snapshot, &exports, &port))
            .unwrap_or_default(),
        capacity: capacity(snapshot, id),
        drains: drains(snapshot, |cluster, scope| {
            snapshot
                .state
                .export(id, cluster)
                .is_some_and(|export| scope.affects(export))
        }),
        calls: rates(snapshot, |_, service, _| service == id),
        past: past(snapshot, id),
    })
}

fn ignored(snapshot: &DashboardSnapshot, id: &ServiceId) -> Vec<String> {
    let mut texts = Vec::new();
    for (cluster, measurements) in snapshot.live.last_of_connected_clusters() {
        let resources = measurements.diagnostics.ignored.iter();
        let concerned = resources.filter(|resource| resource.concerns(id));
        texts.extend(concerned.map(|resource| format!("In {cluster}, {resource}")));
    }
    texts
}

fn callers(
    snapshot: &DashboardSnapshot,
    id: &ServiceId,
    exports: &[&Export],
) -> BTreeMap<String, CallerHealth> {
    let of = |client: &Cluster| {
        exports
            .iter()
            .find(|export| export.visible_to(&client.id))?;

        let healthy = CallerHealth {
            state: HealthState::Healthy.as_str(),
            reason: None,
            since: None,
        };

        let health = snapshot
            .health
            .calls
            .of(id, &client.id)
            .map_or(healthy, CallerHealth::new);
        Some((client.id.to_string(), health))
    };

    snapshot.state.clusters().filter_map(of).collect()
}

fn names<'a>(clusters: impl IntoIterator<Item = &'a ClusterId>) -> Vec<String> {
    clusters.into_iter().map(ToString::to_string).collect()
}

fn exporter(snapshot: &DashboardSnapshot, export: &Export) -> Exporter {
    let cluster = snapshot.state.cluster(&export.cluster);
    Exporter {
        cluster: export.cluster.to_string(),
        standing: cluster.map(ClusterState::of),
        region: cluster
            .and_then(|cluster| cluster.region.as_ref())
            .map(ToString::to_string),
        heard: cluster.map(last_heartbeat),
        ready: export.ready(),
        total: export.total(),
        first_seen: export.first_seen.0,
        scope: match &export.scope {
            ExportScope::All => None,
            ExportScope::Clusters(clusters) => Some(names(clusters)),
        },
        end_to_end: export.mtls.is_end_to_end(),
        traffic: cluster.map(|cluster| cluster.traffic_of(&export.service).get()),
        endpoints: endpoints(export),
    }
}

fn endpoints(export: &Export) -> Vec<ExportedEndpoint> {
    let mut listed: Vec<_> = export
        .endpoint_list
        .iter()
        .flat_map(EndpointList::endpoints)
        .collect();
    listed.sort_by_key(|(_, endpoint)| std::cmp::Reverse(endpoint.state));

    let shown = listed
        .into_iter()
        .take(MAX_ENDPOINTS)
        .map(|(id, endpoint)| ExportedEndpoint {
            name: endpoint
                .hostname
                .as_ref()
                .map_or_else(|| id.to_string(), ToString::to_string),
            state: endpoint.state.as_str(),
            zone: endpoint.zone.clone(),
            identity: endpoint.class.identity.clone(),
            labels: endpoint.class.pod_labels(),
        });

    shown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::test_state::TestState;

    type Routes<'a> = (Vec<&'a str>, Vec<(&'a str, u32, &'a str)>);

    fn routes(service: &Service) -> Vec<Routes<'_>> {
        service
            .ways
            .iter()
            .map(|routing| {
                let places = routing
                    .places
                    .iter()
                    .map(|p| (p.cluster.as_str(), p.share, p.why.as_str()))
                    .collect();
                (routing.from.iter().map(String::as_str).collect(), places)
            })
            .collect()
    }

    #[test]
    fn client_clusters_with_the_same_routing_are_merged() {
        let mut clusterset = TestState::new(&["east", "north", "south", "west"]);
        for (cluster, region) in [
            ("east", "eu"),
            ("north", "eu"),
            ("south", "us"),
            ("west", "us"),
        ] {
            clusterset.region(cluster, region);
        }

        clusterset.export("west", "demo/a", 2, 2);

        let service = service(&clusterset.snapshot(), &"demo/a".parse().unwrap(), None).unwrap();
        assert_eq!(
            routes(&service),
            [
                (
                    vec!["east", "north"],
                    vec![("west", 1000, "region us, 2 ready")]
                ),
                (
                    vec!["south"],
                    vec![("west", 1000, "same region us, 2 ready")]
                ),
                (vec!["west"], vec![("west", 1000, "local, 2 ready")]),
            ]
        );
    }

    #[test]
    fn service_has_no_routing_for_excluded_clusters() {
        let mut clusterset = TestState::new(&["east", "south", "west"]);
        clusterset.export_for("west", "demo/a", &["east"]);
        let snapshot = clusterset.snapshot();
        let service = service(&snapshot, &"demo/a".parse().unwrap(), NonZeroU16::new(9)).unwrap();
        assert_eq!(service.port, Some(80));
        assert_eq!(routes(&service)[1], (vec!["south"], vec![]));
        assert!(super::service(&snapshot, &"demo/b".parse().unwrap(), None).is_none());
    }
}
