//! The service graph, reduced to what fits on a page.

use std::collections::BTreeSet;

use federation_model::ClusterId;
use federation_model::edge::Security;
use federation_model::graph::{Graph, Grouping, Node, TimeRange, Traffic};
use federation_model::traffic::TrafficReport;
use serde::Serialize;

/// With more edges between services, the unfiltered page starts with namespaces.
const MAX_READABLE_EDGES: usize = 40;
/// Maximum number of edges in the response.
const MAX_EDGES: usize = 500;

/// The parameters. An empty text selects all. An edge is shown if one of its ends matches.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Query {
    pub(crate) range: TimeRange,
    /// `None` depends on the size of the graph.
    pub(crate) grouping: Option<Grouping>,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) namespace: String,
    /// A part of the id of a node, in lower case.
    pub(crate) text: String,
    /// The id of a node, in lower case.
    pub(crate) node: String,
    pub(crate) show: Show,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Show {
    All,
    Failing,
    WithoutMtls,
    BetweenClusters,
}

#[derive(Debug, Serialize)]
pub(super) struct GraphPage<'a> {
    by: Grouping,
    nodes: Vec<NodeRow<'a>>,
    /// Those with most failures first, then the busiest.
    edges: Vec<EdgeRow>,
    /// Number of all matching edges.
    found: usize,
    /// Whether a limit dropped traffic.
    truncated: bool,
    /// The choices for the filters.
    clusters: BTreeSet<&'a ClusterId>,
    namespaces: BTreeSet<&'a str>,
}

#[derive(Debug, Serialize)]
struct NodeRow<'a> {
    id: String,
    #[serde(flatten)]
    node: Node<'a>,
    clusters: BTreeSet<ClusterId>,
    inbound: Traffic,
    outbound: Traffic,
}

#[derive(Debug, Serialize)]
struct EdgeRow {
    from: String,
    to: String,
    #[serde(flatten)]
    traffic: Traffic,
}

impl Show {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "" => Some(Self::All),
            "failing" => Some(Self::Failing),
            "plaintext" => Some(Self::WithoutMtls),
            "remote" => Some(Self::BetweenClusters),
            _ => None,
        }
    }

    fn includes(self, traffic: &Traffic) -> bool {
        match self {
            Self::All => true,
            Self::Failing => traffic.figures().failed_share > 0,
            Self::WithoutMtls => traffic.security < Security::Mtls,
            Self::BetweenClusters => traffic.crosses_clusters,
        }
    }
}

impl Query {
    fn matches(&self, node: &Node<'_>) -> bool {
        let id = node.to_string().to_lowercase();
        (self.namespace.is_empty() || node.namespace == self.namespace)
            && id.contains(&self.text)
            && (self.node.is_empty() || id == self.node)
    }

    /// Nodes keep the figures of all their edges.
    fn select<'a>(&self, reports: &'a [TrafficReport], grouping: Grouping) -> Graph<'a> {
        let mut graph = Graph::new(reports, grouping, self.cluster.as_ref());
        graph.edges.retain(|(from, to), traffic| {
            self.show.includes(traffic) && (self.matches(from) || self.matches(to))
        });
        graph
    }
}

pub(super) fn graph<'a>(reports: &'a [TrafficReport], query: &Query) -> GraphPage<'a> {
    let mut by = query.grouping.unwrap_or(Grouping::Service);
    let mut graph = query.select(reports, by);
    let namespaces: BTreeSet<&str> = graph
        .nodes
        .keys()
        .map(|node| node.namespace)
        .filter(|name| !name.is_empty())
        .collect();

    let selects_all = [&query.namespace, &query.text, &query.node]
        .iter()
        .all(|filter| filter.is_empty());

    if query.grouping.is_none()
        && selects_all
        && graph.edges.len() > MAX_READABLE_EDGES
        && namespaces.len() > 1
    {
        by = Grouping::Namespace;
        graph = query.select(reports, by);
    }

    let mut edges: Vec<_> = graph.edges.into_iter().collect();
    let found = edges.len();
    edges.sort_by_cached_key(|(_, traffic)| {
        std::cmp::Reverse((traffic.figures().failed_share, traffic.total))
    });
    edges.truncate(MAX_EDGES);

    let ends: BTreeSet<Node<'_>> = edges
        .iter()
        .flat_map(|((from, to), _)| [*from, *to])
        .collect();

    let nodes = graph
        .nodes
        .into_iter()
        .filter(|(node, _)| ends.contains(node))
        .map(|(node, traffic)| NodeRow {
            id: node.to_string(),
            node,
            clusters: traffic.clusters,
            inbound: traffic.inbound,
            outbound: traffic.outbound,
        });

    let edges = edges.into_iter().map(|((from, to), traffic)| EdgeRow {
        from: from.to_string(),
        to: to.to_string(),
        traffic,
    });

    let workloads = reports
        .iter()
        .flat_map(|report| report.edges.keys())
        .flat_map(|edge| [&edge.source, &edge.destination]);

    GraphPage {
        by,
        nodes: nodes.collect(),
        edges: edges.collect(),
        found,
        truncated: reports.iter().any(|report| report.is_truncated),
        clusters: workloads
            .filter_map(|workload| workload.cluster.as_ref())
            .collect(),
        namespaces,
    }
}
