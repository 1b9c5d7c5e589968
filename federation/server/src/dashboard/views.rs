//! The views: pure functions of a snapshot, one file per page.

mod audit;
mod calls;
pub(super) mod capacity;
mod cluster;
mod drains;
mod graph;
mod latency;
mod map;
mod overview;
mod period;
mod problems;
pub(super) mod routing;
mod search;
mod servers;
mod service;
mod services;
mod timeline;
mod trust;

use std::num::NonZeroU16;

use federation_model::{ClusterId, ServiceId};
use serde::Serialize;

pub(super) use self::audit::Query as AuditQuery;
pub(super) use self::graph::{Query as GraphQuery, Show as GraphFilter};
pub(super) use self::period::Period;
pub(super) use self::problems::HealthSummary;
pub(super) use self::services::{MAX_SEARCH_BYTES, Query as ServicesQuery};
pub(super) use self::timeline::{EntryKind, Query as TimelineQuery};
use super::snapshot::DashboardSnapshot;
use crate::history::links::ClusterPair;
use crate::history::transfers;

/// A view with its parameters, which is also its cache key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum View {
    /// Shown on every page: the state of each cluster.
    Summary,
    Overview,
    /// One cluster, and optionally what a drain of it would do.
    Cluster(ClusterId, bool),
    /// Objects whose names contain this text.
    Search(String),
    /// Planned routing, of all clusters or of one.
    Map(Option<ClusterId>),
    /// Latency between all clusters, and the history of one link.
    Latency(Option<ClusterPair>),
    Graph(GraphQuery),
    Services(ServicesQuery),
    /// One service and the routing of one of its ports.
    Service(ServiceId, Option<NonZeroU16>),
    Timeline(TimelineQuery),
    /// The bytes between clusters.
    Transfers(Period),
    Trust,
    Servers,
    Audit(AuditQuery),
}

/// Unavailable imports have no traffic, and so no edge.
#[derive(Debug, Serialize)]
struct GraphPage<G> {
    #[serde(flatten)]
    graph: G,
    unavailable: Vec<calls::UnavailableImport>,
}

impl View {
    /// Renders the view as JSON; `None` if its subject does not exist.
    pub(super) fn json(&self, snapshot: &DashboardSnapshot) -> Option<Vec<u8>> {
        match self {
            Self::Summary => json(&overview::summary(snapshot)),
            Self::Overview => json(&overview::overview(snapshot)),
            Self::Cluster(id, preview_drain) => {
                json(&cluster::cluster(snapshot, id, *preview_drain)?)
            }
            Self::Search(text) => json(&search::search(snapshot, text)),
            Self::Map(None) => json(&map::map(snapshot)),
            Self::Map(Some(cluster)) => json(&map::cluster_map(snapshot, cluster)?),
            Self::Latency(pair) => json(&latency::latency(snapshot, pair.as_ref())?),
            Self::Graph(query) => {
                let edges = snapshot.past.rates().edges(query.range, snapshot.now);
                json(&GraphPage {
                    graph: graph::graph(&edges, query),
                    unavailable: calls::unavailable_imports(snapshot),
                })
            }
            Self::Services(query) => json(&services::services(snapshot, query)),
            Self::Service(id, port) => match service::service(snapshot, id, *port) {
                Some(service) => json(&service),
                None => json(&service::removed_service(snapshot, id)?),
            },
            Self::Timeline(query) => json(&timeline::timeline(snapshot, query)),
            Self::Transfers(period) => {
                let [since, until] = period.bounds(snapshot.now);
                let sum = snapshot.past.transfers().sum(since, until, snapshot.now);
                json(&transfers::report::report(sum, &snapshot.state))
            }
            Self::Trust => json(&trust::trust(snapshot)),
            Self::Servers => json(&servers::servers(snapshot)),
            Self::Audit(query) => json(&audit::audit(snapshot, query)),
        }
    }
}

/// Serialization cannot fail: views hold only texts, numbers and lists.
fn json(view: &impl Serialize) -> Option<Vec<u8>> {
    serde_json::to_vec(view).ok()
}
