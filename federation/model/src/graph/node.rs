//! Assigns the ends of an edge to nodes of the graph.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::Serialize;

use crate::edge::{Edge, WorkloadId};
use crate::ids::ClusterId;
use crate::traffic::TrafficStats;

/// What a node stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Grouping {
    /// A namespace in all clusters.
    Namespace,
    /// A service in all clusters, with the workloads that serve it.
    Service,
    /// A workload in one cluster.
    Workload,
}

/// What is known about a node. A grouping uses another kind where its own is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeKind {
    Namespace,
    /// A Service, under its local and its clusterset name.
    Service,
    Workload,
    /// An external service.
    External,
    /// A client or server whose pod no proxy knows.
    Unknown,
}

/// A node. Fields that do not apply are empty.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Node<'a> {
    pub namespace: &'a str,
    /// The name of its service or workload.
    pub name: &'a str,
    /// Its cluster, unless it stands for all clusters.
    pub cluster: &'a str,
    pub kind: NodeKind,
}

impl FromStr for Grouping {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.strip_suffix('s').unwrap_or(text) {
            "namespace" => Ok(Self::Namespace),
            "service" => Ok(Self::Service),
            "workload" => Ok(Self::Workload),
            _ => Err("expected workloads, services or namespaces"),
        }
    }
}

/// Unique within a graph: `ns/shop`, `svc/shop/web`, `shop/web-v1@east`, `example.com`,
/// `(unknown)@east`.
impl fmt::Display for Node<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            namespace,
            name,
            cluster,
            kind,
        } = self;

        match kind {
            NodeKind::Namespace => write!(f, "ns/{namespace}")?,
            NodeKind::Service => write!(f, "svc/{namespace}/{name}")?,
            NodeKind::Workload => write!(f, "{namespace}/{name}")?,
            NodeKind::External => f.write_str(name)?,
            NodeKind::Unknown => f.write_str("(unknown)")?,
        }

        if cluster.is_empty() {
            Ok(())
        } else {
            write!(f, "@{cluster}")
        }
    }
}

impl<'a> Node<'a> {
    fn workload(id: &'a WorkloadId) -> Self {
        let cluster = id.cluster.as_ref().map_or("", ClusterId::as_str);

        match id.name.as_str() {
            "" => Self {
                namespace: "",
                name: "",
                cluster,
                kind: NodeKind::Unknown,
            },
            name => Self {
                namespace: id.namespace.as_str(),
                name,
                cluster,
                kind: NodeKind::Workload,
            },
        }
    }

    /// The service of an edge, or else its server.
    fn service(edge: &'a Edge) -> Self {
        let server = Self::workload(&edge.destination);

        match (edge.service(), edge.host.as_str()) {
            (Some((namespace, name)), _) => Self {
                namespace,
                name,
                kind: NodeKind::Service,
                ..server
            },
            (None, "") => server,
            (None, name) => Self {
                namespace: "",
                name,
                cluster: "",
                kind: NodeKind::External,
            },
        }
    }

    fn in_all_clusters(self) -> Self {
        Self {
            cluster: "",
            ..self
        }
    }

    fn to_namespace(self) -> Self {
        match self.namespace {
            "" => self.in_all_clusters(),
            namespace => Self {
                namespace,
                name: "",
                cluster: "",
                kind: NodeKind::Namespace,
            },
        }
    }
}

pub(super) struct Grouper<'a> {
    grouping: Grouping,
    /// For each workload, the service through which it gets most of its traffic.
    services: BTreeMap<Node<'a>, Node<'a>>,
}

impl<'a> Grouper<'a> {
    pub(super) fn new(
        grouping: Grouping,
        edges: impl Iterator<Item = (&'a Edge, &'a TrafficStats)>,
    ) -> Self {
        if grouping != Grouping::Service {
            return Self {
                grouping,
                services: BTreeMap::new(),
            };
        }

        let mut calls: BTreeMap<(Node<'a>, Node<'a>), u64> = BTreeMap::new();
        for (edge, stats) in edges {
            let [server, service] =
                [Node::workload(&edge.destination), Node::service(edge)].map(Node::in_all_clusters);
            if (server.kind, service.kind) == (NodeKind::Workload, NodeKind::Service) {
                *calls.entry((server, service)).or_default() += u64::from(stats.calls());
            }
        }

        let mut calls: Vec<_> = calls.into_iter().collect();

        // The last entry of a workload replaces the others.
        calls.sort_by_key(|(_, calls)| *calls);
        let mut services = BTreeMap::new();
        services.extend(calls.into_iter().map(|(pair, _)| pair));
        Self { grouping, services }
    }

    /// The nodes of the client and of the server.
    pub(super) fn ends(&self, edge: &'a Edge) -> (Node<'a>, Node<'a>) {
        let client = Node::workload(&edge.source);
        let server = Node::workload(&edge.destination);

        match self.grouping {
            Grouping::Workload if server.kind == NodeKind::Workload => (client, server),
            Grouping::Workload => (client, Node::service(edge)),
            Grouping::Service => (
                self.to_service(client),
                self.to_service(Node::service(edge)),
            ),
            Grouping::Namespace => (client.to_namespace(), Node::service(edge).to_namespace()),
        }
    }

    fn to_service(&self, node: Node<'a>) -> Node<'a> {
        let node = node.in_all_clusters();
        self.services.get(&node).copied().unwrap_or(node)
    }
}
