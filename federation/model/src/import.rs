//! Merges the exports of one service into an import, by the rules of KEP-1645 ("Constraints and
//! Conflict Resolution").

use std::collections::{BTreeMap, BTreeSet};

use crate::export::{
    Export, ExportKind, InternalTrafficPolicy, Protocol, ServicePort, SessionAffinity,
};
use crate::ids::{ClusterId, ServiceId};

/// An imported service. Where exporters conflict, the oldest export wins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Import {
    pub service: ServiceId,
    /// Whether it has a VIP or is headless.
    pub kind: ExportKind,
    /// The union of all ports.
    pub ports: Vec<ImportPort>,
    /// `sessionAffinity` of the oldest export.
    pub session_affinity: SessionAffinity,
    /// `internalTrafficPolicy` of the oldest export.
    pub internal_traffic_policy: InternalTrafficPolicy,
    /// `trafficDistribution` of the oldest export.
    pub traffic_distribution: Option<String>,
    /// Exported labels of the oldest export.
    pub labels: BTreeMap<String, String>,
    /// Exported annotations of the oldest export.
    pub annotations: BTreeMap<String, String>,
    /// All exporters, oldest first.
    pub exporters: Vec<ClusterId>,
    /// The exporters of the same kind, oldest first. Only these get traffic.
    pub clusters: Vec<ClusterId>,
    /// Conflicts, and the clusters that conflict with the oldest export.
    pub conflicts: BTreeMap<Conflict, BTreeSet<ClusterId>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImportPort {
    pub port: ServicePort,
    /// The clusters that serve this port, oldest first.
    pub clusters: Vec<ClusterId>,
}

/// A conflict between exports of one service. The names are condition reasons of KEP-1645.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Conflict {
    /// The ports differ.
    PortConflict,
    /// Some exports are headless, others are not.
    TypeConflict,
    /// Some exports have session affinity, others do not.
    SessionAffinityConflict,
    /// The session affinity timeouts differ.
    SessionAffinityConfigConflict,
    /// Exported annotations differ.
    AnnotationsConflict,
    /// Exported labels differ.
    LabelsConflict,
    /// `internalTrafficPolicy` differs.
    InternalTrafficPolicyConflict,
    /// `trafficDistribution` differs.
    TrafficDistributionConflict,
    /// Headless exports have different IP families, so that a client of one family reaches only
    /// some endpoints. Behind a VIP, gateways translate between families.
    IPFamilyConflict,
    /// Only some exports fail over manually. KEP-1645 has no such reason.
    FailoverConflict,
}

impl Conflict {
    /// The reason of the condition.
    pub fn reason(self) -> &'static str {
        match self {
            Self::PortConflict => "PortConflict",
            Self::TypeConflict => "TypeConflict",
            Self::SessionAffinityConflict => "SessionAffinityConflict",
            Self::SessionAffinityConfigConflict => "SessionAffinityConfigConflict",
            Self::AnnotationsConflict => "AnnotationsConflict",
            Self::LabelsConflict => "LabelsConflict",
            Self::InternalTrafficPolicyConflict => "InternalTrafficPolicyConflict",
            Self::TrafficDistributionConflict => "TrafficDistributionConflict",
            Self::IPFamilyConflict => "IPFamilyConflict",
            Self::FailoverConflict => "FailoverConflict",
        }
    }
}

impl Import {
    /// Merges the exports of one service, in any order; `None` if there are none. Among exports of
    /// the same age, the cluster that sorts first wins.
    pub fn merge<'a>(exports: impl IntoIterator<Item = &'a Export>) -> Option<Self> {
        let mut exports: Vec<&Export> = exports.into_iter().collect();
        exports.sort_by(|a, b| (a.first_seen, &a.cluster).cmp(&(b.first_seen, &b.cluster)));
        let oldest = *exports.first()?;

        let mut conflicts: BTreeMap<Conflict, BTreeSet<ClusterId>> = BTreeMap::new();
        for other in &exports {
            for conflict in conflicts_of(oldest, other) {
                conflicts
                    .entry(conflict)
                    .or_default()
                    .insert(other.cluster.clone());
            }
        }

        let exporters = exports.iter().map(|e| e.cluster.clone()).collect();
        exports.retain(|e| e.kind == oldest.kind);
        Some(Self {
            service: oldest.service.clone(),
            kind: oldest.kind,
            ports: merge_ports(&exports),
            session_affinity: oldest.session_affinity,
            internal_traffic_policy: oldest.internal_traffic_policy,
            traffic_distribution: oldest.traffic_distribution.clone(),
            labels: oldest.labels.clone(),
            annotations: oldest.annotations.clone(),
            exporters,
            clusters: exports.iter().map(|e| e.cluster.clone()).collect(),
            conflicts,
        })
    }

    /// The cluster that wins all conflicts.
    pub fn oldest(&self) -> Option<&ClusterId> {
        self.exporters.first()
    }
}

/// The conflicts of `other` with the oldest export. IP families are compared only if both are
/// headless and both are known.
fn conflicts_of(oldest: &Export, other: &Export) -> impl Iterator<Item = Conflict> {
    let affinity = |e: &Export| matches!(e.session_affinity, SessionAffinity::ClientIp { .. });
    let headless = oldest.kind == ExportKind::Headless && other.kind == ExportKind::Headless;
    let families_known = !oldest.ip_families.is_empty() && !other.ip_families.is_empty();
    let same_affinity = affinity(oldest) == affinity(other);

    [
        (port_set(other) != port_set(oldest), Conflict::PortConflict),
        (other.kind != oldest.kind, Conflict::TypeConflict),
        (!same_affinity, Conflict::SessionAffinityConflict),
        (
            same_affinity && other.session_affinity != oldest.session_affinity,
            Conflict::SessionAffinityConfigConflict,
        ),
        (
            other.annotations != oldest.annotations,
            Conflict::AnnotationsConflict,
        ),
        (other.labels != oldest.labels, Conflict::LabelsConflict),
        (
            other.internal_traffic_policy != oldest.internal_traffic_policy,
            Conflict::InternalTrafficPolicyConflict,
        ),
        (
            other.traffic_distribution != oldest.traffic_distribution,
            Conflict::TrafficDistributionConflict,
        ),
        (
            headless && families_known && other.ip_families != oldest.ip_families,
            Conflict::IPFamilyConflict,
        ),
        (
            other.active.is_some() != oldest.active.is_some(),
            Conflict::FailoverConflict,
        ),
    ]
    .into_iter()
    .filter_map(|(differs, conflict)| differs.then_some(conflict))
}

/// Merges ports by protocol and number, also if their names differ: the oldest name wins. Names
/// must be unique in an import, so a port whose name already belongs to another number is left out.
fn merge_ports(oldest_first: &[&Export]) -> Vec<ImportPort> {
    let mut merged: Vec<ImportPort> = Vec::new();
    for export in oldest_first {
        for port in &export.ports {
            let is_same =
                |m: &ImportPort| (m.port.protocol, m.port.port) == (port.protocol, port.port);
            let has_new_name = merged.iter().all(|merged| merged.port.name != port.name);

            if let Some(same) = merged.iter_mut().find(|merged| is_same(merged)) {
                if same.clusters.last() != Some(&export.cluster) {
                    same.clusters.push(export.cluster.clone());
                }
                if same.port.name.is_none() && has_new_name {
                    same.port.name.clone_from(&port.name);
                }
            } else if has_new_name {
                merged.push(ImportPort {
                    port: port.clone(),
                    clusters: vec![export.cluster.clone()],
                });
            }
        }
    }

    merged
}

fn port_set(export: &Export) -> BTreeSet<(Option<&str>, Protocol, u16, Option<&str>)> {
    let key = |p: &'_ ServicePort| (p.protocol, p.port.get());
    export
        .ports
        .iter()
        .map(|p| {
            let (protocol, port) = key(p);
            (
                p.name.as_ref().map(|n| n.as_str()),
                protocol,
                port,
                p.app_protocol.as_deref(),
            )
        })
        .collect()
}

#[cfg(test)]
mod tests;
