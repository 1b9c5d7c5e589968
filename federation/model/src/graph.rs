//! The service graph of a clusterset: the [edges](crate::edge) of all clusters, added up by
//! namespace, service or workload.

mod node;
mod time_range;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use self::node::Grouper;
pub use self::node::{Grouping, Node, NodeKind};
pub use self::time_range::TimeRange;
use crate::edge::{Edge, Security, TrafficProtocol};
use crate::ids::ClusterId;
use crate::traffic::{Figures, Rates, TrafficReport, TrafficStats};

/// Nodes, and the traffic between them.
#[derive(Debug, Default)]
pub struct Graph<'a> {
    /// Both ends of all edges.
    pub nodes: BTreeMap<Node<'a>, NodeTraffic>,
    /// By client and server.
    pub edges: BTreeMap<(Node<'a>, Node<'a>), Traffic>,
}

#[derive(Debug, Default)]
pub struct NodeTraffic {
    /// What it serves.
    pub inbound: Traffic,
    /// What it sends.
    pub outbound: Traffic,
    /// The known clusters of its workloads.
    pub clusters: BTreeSet<ClusterId>,
}

/// A sum of edges. Its JSON has the fields of [`Figures`] instead of `rates`.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Traffic {
    /// Number of requests and connections.
    pub total: u64,
    #[serde(flatten, serialize_with = "serialize_figures")]
    rates: Rates,
    /// All their protocols.
    pub protocols: BTreeSet<TrafficProtocol>,
    /// The weakest of all edges.
    pub security: Security,
    /// The weakest of the edges between two clusters.
    pub security_between_clusters: Security,
    /// Whether any edge is between two clusters.
    pub crosses_clusters: bool,
}

impl Traffic {
    /// Rate, errors and latency.
    pub fn figures(&self) -> Figures {
        self.rates.figures()
    }

    fn add(&mut self, edge: &Edge, stats: &TrafficStats, interval_ms: u32) {
        self.total += u64::from(stats.calls());
        self.rates.add(stats, interval_ms);
        self.protocols.insert(edge.protocol);
        self.security = self.security.min(edge.security);

        let clusters = edge
            .source
            .cluster
            .as_ref()
            .zip(edge.destination.cluster.as_ref());
        if clusters.is_some_and(|(from, to)| from != to) {
            self.crosses_clusters = true;
            self.security_between_clusters = self.security_between_clusters.min(edge.security);
        }
    }
}

impl<'a> Graph<'a> {
    /// Adds up all edges, or those with an end in one `cluster`.
    pub fn new(
        clusters: &'a [TrafficReport],
        grouping: Grouping,
        cluster: Option<&ClusterId>,
    ) -> Self {
        let grouper = Grouper::new(
            grouping,
            all_edges(clusters).map(|(edge, stats, _)| (edge, stats)),
        );

        let mut graph = Self::default();
        for (edge, stats, interval_ms) in all_edges(clusters) {
            let from = &edge.source.cluster;
            let to = &edge.destination.cluster;
            if cluster.is_some() && ![from.as_ref(), to.as_ref()].contains(&cluster) {
                continue;
            }

            let (source, destination) = grouper.ends(edge);
            graph
                .edges
                .entry((source, destination))
                .or_default()
                .add(edge, stats, interval_ms);

            let source = graph.nodes.entry(source).or_default();
            source.outbound.add(edge, stats, interval_ms);
            source.clusters.extend(from.clone());
            let destination = graph.nodes.entry(destination).or_default();
            destination.inbound.add(edge, stats, interval_ms);
            destination.clusters.extend(to.clone());
        }

        graph
    }
}

/// Each edge with its calls, and the milliseconds that they cover.
pub fn all_edges(clusters: &[TrafficReport]) -> impl Iterator<Item = (&Edge, &TrafficStats, u32)> {
    clusters.iter().flat_map(|cluster| {
        cluster
            .edges
            .iter()
            .map(|(edge, stats)| (&**edge, stats, cluster.interval_ms))
    })
}

fn serialize_figures<S: serde::Serializer>(
    rates: &Rates,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    rates.figures().serialize(serializer)
}

#[cfg(test)]
mod tests;
