//! One cluster: its agent, gateways, exports, imports, links, calls, hosts, and what a drain or its
//! loss would do.

mod hosts;
mod preview;

use std::collections::BTreeMap;

use federation_health::measurements::{AgentReplica, Measurements};
use federation_health::{HealthState, Severity};
use federation_model::{Cluster, ClusterId, Connectivity, Export, Lease};
use serde::Serialize;

use self::hosts::{HostRow, hosts};
use self::preview::{DrainRow, preview};
use super::calls::{CallRates, rates};
use super::capacity::{Coverage, Shortage, declares_capacity};
use super::drains::{ActiveDrain, drains};
use super::latency::{indirect_path, present};
use super::overview::{ClusterState, last_heartbeat};
use super::problems::{ProblemRow, severity_of};
use super::service::CallerHealth;
use crate::dashboard::snapshot::DashboardSnapshot;

/// Maximum number of rows in each list.
const MAX_ROWS: usize = 200;
/// Maximum number of calls.
const MAX_CALLS: usize = 20;

/// One cluster.
#[derive(Debug, Serialize)]
pub(super) struct ClusterPage {
    id: String,
    region: Option<String>,
    zone: Option<String>,
    network: String,
    trust_domain: String,
    standing: ClusterState,
    severity: Option<Severity>,
    /// Time of the last heartbeat.
    heard: u64,
    /// Since when its agent is connected to no server.
    disconnected: Option<u64>,
    /// Version of the agent.
    version: Option<String>,
    /// The replicas of the agent, by name.
    agents: BTreeMap<String, AgentReplica>,
    /// Share of its normal traffic, in percent.
    traffic: u8,
    traffic_to: Option<u8>,
    /// The problems that it causes.
    problems: Vec<ProblemRow>,
    gateways: Vec<GatewayRow>,
    /// Number of connected Envoys.
    envoys: u32,
    proxies: Vec<ProxyRow>,
    /// Addresses that other clusters dial.
    addresses: Vec<String>,
    connectivity: Option<Connectivity>,
    /// When its CA expires, in seconds since 1970.
    ca_expires: Option<i64>,
    /// Number of all exports.
    exported: usize,
    exports: Vec<ExportRow>,
    /// Number of services that it may call.
    imported: usize,
    /// Those that it cannot reach, or only partly.
    unhealthy: Vec<UnhealthyImport>,
    links: Vec<LinkRow>,
    /// The most frequent calls of its clients, and of other clusters to it.
    outgoing: Vec<CallRates>,
    incoming: Vec<CallRates>,
    /// Where its traffic would go if it was drained.
    drain: Option<Vec<DrainRow>>,
    /// The drains of the cluster, and of its services and zones.
    drains: Vec<ActiveDrain>,
    loss: Option<Loss>,
    hosts: Vec<HostRow>,
}

#[derive(Debug, Serialize)]
struct GatewayRow {
    name: String,
    version: String,
    connected: bool,
    problems: Vec<String>,
}

/// An Envoy, such as the sidecar of a pod.
#[derive(Debug, Serialize)]
struct ProxyRow {
    name: String,
    /// When it connected to the agent.
    since: u64,
    problem: Option<String>,
}

#[derive(Debug, Serialize)]
struct ExportRow {
    service: String,
    ready: u32,
    total: u32,
    /// Health of the calls of the cluster that is worst off.
    condition: &'static str,
    /// The share of normal traffic that drains leave to it, in percent.
    traffic: u8,
}

#[derive(Debug, Serialize)]
struct UnhealthyImport {
    service: String,
    health: CallerHealth,
}

#[derive(Debug, Serialize)]
struct LinkRow {
    to: String,
    /// Median round trip in microseconds.
    micros: Option<u32>,
    answers: bool,
    /// Absent if it is direct.
    path: Option<String>,
}

/// What the other clusters could not absorb if this one failed.
#[derive(Debug, Serialize)]
struct Loss {
    /// Refers to the services of all clusters.
    #[serde(flatten)]
    coverage: Coverage,
    /// Number of all shortages.
    count: usize,
    shortages: Vec<Shortage>,
}

/// The cluster; `None` if it does not exist.
pub(super) fn cluster(
    snapshot: &DashboardSnapshot,
    id: &ClusterId,
    preview_drain: bool,
) -> Option<ClusterPage> {
    let cluster = snapshot.state.cluster(id)?;
    let measurements = snapshot.live.of(id);
    let measurements = measurements.as_deref();

    let all: Vec<&Export> = snapshot.state.exports().collect();
    let exports: Vec<&Export> = all
        .iter()
        .copied()
        .filter(|export| export.cluster == *id)
        .collect();

    let services = all.chunk_by(|a, b| a.service == b.service);
    let imported = services
        .filter(|exports| exports.iter().any(|export| export.visible_to(id)))
        .count();

    let mut outgoing = rates(snapshot, |from, _, _| from == id);
    let mut incoming = rates(snapshot, |from, _, to| from != id && to == Some(id));
    outgoing.truncate(MAX_CALLS);
    incoming.truncate(MAX_CALLS);

    let drain = snapshot.state.drains().get(id);
    Some(ClusterPage {
        id: id.to_string(),
        region: cluster.region.as_ref().map(ToString::to_string),
        zone: cluster.zone.as_ref().map(ToString::to_string),
        network: cluster.network.to_string(),
        trust_domain: cluster.trust_domain.to_string(),
        standing: ClusterState::of(cluster),
        severity: severity_of(snapshot, id),
        heard: last_heartbeat(cluster),
        disconnected: disconnected_since(snapshot, cluster),
        version: snapshot.agent_version(id),
        agents: measurements
            .map(|measurements| measurements.agents.clone())
            .unwrap_or_default(),
        traffic: cluster.traffic.get(),
        traffic_to: drain
            .map(|drain| drain.to.get())
            .filter(|to| *to != cluster.traffic.get()),
        problems: problem_rows(snapshot, id),
        gateways: measurements.map(gateway_rows).unwrap_or_default(),
        envoys: measurements.map_or(0, |measurements| measurements.envoys),
        proxies: measurements
            .map(|measurements| proxy_rows(snapshot, measurements))
            .unwrap_or_default(),
        addresses: cluster.gateway_host_ports(),
        connectivity: cluster.connectivity.clone(),
        ca_expires: crate::expiry::ca_end(&snapshot.catalog().cas, id.as_str()),
        exported: exports.len(),
        exports: export_rows(snapshot, cluster, &exports),
        imported,
        unhealthy: unhealthy_imports(snapshot, id),
        links: link_rows(snapshot, cluster),
        outgoing,
        incoming,
        drain: if preview_drain {
            preview(snapshot, id, &exports)
        } else {
            None
        },
        drains: drains(snapshot, |drained, _| drained == id),
        loss: loss(snapshot, id, &exports),
        hosts: hosts(snapshot, cluster),
    })
}

fn disconnected_since(snapshot: &DashboardSnapshot, cluster: &Cluster) -> Option<u64> {
    match cluster.lease {
        Lease::Expired { at } => Some(at.0),
        Lease::Held { .. } => snapshot
            .health
            .disconnected_agents
            .get(&cluster.id)
            .map(|since| since.0),
    }
}

fn problem_rows(snapshot: &DashboardSnapshot, id: &ClusterId) -> Vec<ProblemRow> {
    snapshot
        .health
        .problems
        .iter()
        .filter(|problem| problem.clusters().iter().any(|name| name == id.as_str()))
        .map(ProblemRow::from)
        .collect()
}

fn gateway_rows(measurements: &Measurements) -> Vec<GatewayRow> {
    measurements
        .gateways
        .iter()
        .map(|(name, gateway)| GatewayRow {
            name: name.clone(),
            version: gateway.version.clone(),
            connected: gateway.connected,
            problems: gateway.problems.clone(),
        })
        .collect()
}

fn proxy_rows(snapshot: &DashboardSnapshot, measurements: &Measurements) -> Vec<ProxyRow> {
    measurements
        .proxies
        .iter()
        .map(|(name, proxy)| ProxyRow {
            name: name.clone(),
            since: snapshot.health.now.0.saturating_sub(proxy.connected_ms),
            problem: proxy.problem.clone(),
        })
        .collect()
}

/// The exports, sorted by the health of their calls.
fn export_rows(
    snapshot: &DashboardSnapshot,
    cluster: &Cluster,
    exports: &[&Export],
) -> Vec<ExportRow> {
    let mut rows: Vec<ExportRow> = exports
        .iter()
        .map(|export| ExportRow {
            service: export.service.to_string(),
            ready: export.ready(),
            total: export.total(),
            condition: snapshot.health.calls.worst(&export.service).as_str(),
            traffic: cluster.traffic_of(&export.service).get(),
        })
        .collect();

    rows.sort_by_key(|row| {
        HealthState::ALL
            .iter()
            .position(|state| state.as_str() == row.condition)
    });
    rows.truncate(MAX_ROWS);
    rows
}

fn unhealthy_imports(snapshot: &DashboardSnapshot, id: &ClusterId) -> Vec<UnhealthyImport> {
    let calls = &snapshot.health.calls;
    let unhealthy = calls.unhealthy.iter().filter_map(|(service, callers)| {
        let health = CallerHealth::new(callers.get(id)?);
        Some(UnhealthyImport {
            service: service.to_string(),
            health,
        })
    });
    unhealthy.take(MAX_ROWS).collect()
}

fn link_rows(snapshot: &DashboardSnapshot, cluster: &Cluster) -> Vec<LinkRow> {
    let links = snapshot.state.clusters().filter_map(|to| {
        let link = present(snapshot, &cluster.id, &to.id)?;
        Some(LinkRow {
            to: to.id.to_string(),
            micros: link.round_trip_micros.map(|[p50, ..]| p50),
            answers: link.reachable,
            path: indirect_path(snapshot, cluster, to),
        })
    });
    links.collect()
}

/// `None` if the cluster exports no service with a capacity.
fn loss(snapshot: &DashboardSnapshot, id: &ClusterId, exports: &[&Export]) -> Option<Loss> {
    if !exports
        .iter()
        .any(|export| declares_capacity(snapshot.state.exports_of(&export.service)))
    {
        return None;
    }

    let losses = snapshot.losses();
    let all = losses
        .shortages
        .get(id)
        .map(Vec::as_slice)
        .unwrap_or_default();

    let shortages = all.iter().take(MAX_ROWS).cloned().collect();
    Some(Loss {
        coverage: losses.coverage,
        count: all.len(),
        shortages,
    })
}
