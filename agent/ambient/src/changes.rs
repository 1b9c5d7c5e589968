//! Updates of a node's configuration. They come from two versions of the IR, so the agent needs no
//! copy for each node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_ir::waypoint::Waypoint;
use agent_ir::{AmbientNode, Backend, ClientView, Ir, Workload};
use agent_policy::{Client, USE_WAYPOINT};
use serde::{Deserialize, Serialize};

use crate::{Federation, Member, NodeConfig, Peer, PodConfig, Route};

/// The newest version of [`Changes`]. Version 2 adds the routes of classes, and the waypoints of
/// other clusters. Version 3 adds the exported ports of pods, and the forwarded exports.
/// `docs/internals/protocols.md` has the rules for a new one.
pub const PROTOCOL_VERSION: u32 = 3;

/// A backend, and the waypoint that routes its requests.
type Routed<'a> = (&'a Arc<Backend>, Option<&'a Arc<Waypoint>>);

/// New and changed entries. `None` removes one.
type Patch<K, V> = Vec<(K, Option<V>)>;

/// The difference between two versions of a [`NodeConfig`].
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// Whether it applies to the empty configuration.
    is_complete: bool,
    federation: Option<Arc<Federation>>,
    routes: Patch<SocketAddr, Arc<Route>>,
    peers: Patch<IpAddr, Peer>,
    pods: Patch<String, Arc<PodConfig>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    classes: Patch<String, Arc<str>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    class_routes: Patch<(Arc<str>, SocketAddr), Arc<Route>>,
}

impl Changes {
    /// The changes since `last` for the node proxy in the pod `proxy`. `None` while the IR lacks
    /// that pod.
    pub fn between(last: Option<&Ir>, ir: &Ir, proxy: &str) -> Option<Self> {
        let node = ir.nodes.get(proxy)?;
        let last = last.and_then(|last| Some((last, last.nodes.get(proxy)?)));

        // The order of all endpoints depends on the topology.
        let last = last.filter(|(_, last)| last.topology == node.topology);
        let old = last
            .map(|(ir, node)| NodeView::new(ir, node))
            .unwrap_or_default();
        let new = NodeView::new(ir, node);
        let route = |&(backend, waypoint): &Routed<'_>| {
            Route::new(backend, waypoint, &node.topology, &ir.trust().cluster).into()
        };

        Some(Self {
            is_complete: last.is_none(),
            federation: if old.federation == new.federation {
                None
            } else {
                new.federation
            },
            routes: diff(&old.routes, &new.routes, route),
            peers: diff(&old.peers, &new.peers, |pod| Peer {
                id: pod.id.clone(),
                mtls: pod.mtls_accepted.clone(),
                reads_http: !pod.mode.is_ambient() || pod.labels.contains_key(USE_WAYPOINT),
            }),
            pods: diff(&old.pods, &new.pods, Arc::clone),
            classes: diff(&old.classes, &new.classes, Arc::clone),
            class_routes: diff(&old.class_routes, &new.class_routes, route),
        })
    }

    /// Leaves out what a node proxy with an earlier [`PROTOCOL_VERSION`] cannot read.
    #[must_use]
    pub fn in_version(mut self, version: u32) -> Self {
        if version >= 3 {
            return self;
        }
        for member in self.members_mut() {
            member.exported_ports.clear();
            member.forwarded_exports = None;
        }

        if version >= 2 {
            return self;
        }
        for waypoint in self
            .members_mut()
            .filter_map(|member| member.waypoint.as_mut())
        {
            waypoint.equals.clear();
        }
        Self {
            classes: Vec::new(),
            class_routes: Vec::new(),
            ..self
        }
    }

    fn members_mut(&mut self) -> impl Iterator<Item = &mut Member> {
        let pods = self.pods.iter_mut().filter_map(|(_, pod)| pod.as_mut());
        pods.filter_map(|pod| Arc::make_mut(pod).member.as_mut().map(Arc::make_mut))
    }

    /// Updates the configuration.
    pub fn apply(self, config: &mut NodeConfig) {
        if self.is_complete {
            *config = NodeConfig::default();
        }

        config.federation = self.federation.or_else(|| config.federation.take());
        patch(&mut config.routes, self.routes);
        patch(&mut config.peers, self.peers);
        patch(&mut config.pods, self.pods);
        patch(&mut config.classes, self.classes);
        patch(&mut config.class_routes, self.class_routes);
    }
}

/// The entries of a [`NodeConfig`] in one version of the IR. Routes and peers are encoded only if
/// they have changed.
#[derive(Default)]
struct NodeView<'a> {
    federation: Option<Arc<Federation>>,
    routes: BTreeMap<SocketAddr, Routed<'a>>,
    peers: BTreeMap<IpAddr, &'a Arc<Workload>>,
    pods: BTreeMap<String, Arc<PodConfig>>,
    classes: BTreeMap<String, Arc<str>>,
    class_routes: BTreeMap<(Arc<str>, SocketAddr), Routed<'a>>,
}

impl<'a> NodeView<'a> {
    fn new(ir: &'a Ir, node: &'a AmbientNode) -> Self {
        let mut view = Self {
            federation: Some(Federation::new(&ir.clusterset).into()),
            routes: by_address(ir, ir.for_client(Client::UNKNOWN).backends()).collect(),
            peers: ir.workloads.peers().collect(),
            ..Self::default()
        };

        let mut classes = BTreeMap::new();
        for (uid, pod) in &node.pods {
            let Some(network) = pod.network.clone() else {
                continue;
            };

            let member = Member::new(ir, pod).map(Arc::new);
            view.pods.insert(
                uid.clone(),
                PodConfig {
                    name: pod.key(),
                    addresses: pod.addresses.clone(),
                    network,
                    member,
                }
                .into(),
            );

            let client = ir.for_workload(pod);
            if pod.mode.is_ambient()
                && let Some((class, _)) = client.layers().own
            {
                let name = Arc::from(class.to_string());
                if *classes
                    .entry(class)
                    .or_insert_with(|| view.add_class_routes(ir, &name, client))
                {
                    view.classes.insert(pod.key(), name);
                }
            }
        }

        view
    }

    /// Returns whether there are any. Many DestinationRules have only settings that node proxies
    /// ignore.
    fn add_class_routes(&mut self, ir: &'a Ir, class: &Arc<str>, client: ClientView<'a>) -> bool {
        let differs = |own: &&Arc<Backend>| {
            let common = client.layers().common.get(&own.id);
            common.is_some_and(|common| {
                (&common.port, &common.hints, &common.locality)
                    != (&own.port, &own.hints, &own.locality)
            })
        };

        let before = self.class_routes.len();
        let routes = by_address(ir, client.own_backends().filter(differs));
        self.class_routes
            .extend(routes.map(|(address, routed)| ((Arc::clone(class), address), routed)));
        self.class_routes.len() > before
    }
}

fn by_address<'a>(
    ir: &'a Ir,
    backends: impl Iterator<Item = &'a Arc<Backend>>,
) -> impl Iterator<Item = (SocketAddr, Routed<'a>)> {
    backends
        .filter(|backend| backend.id.subset.is_none())
        .flat_map(|backend| {
            let routed = (backend, ir.routing_waypoint(&backend.id));
            backend
                .port
                .vip
                .iter()
                .map(move |vip| (SocketAddr::new(*vip, backend.id.port.port.get()), routed))
        })
}

fn diff<K: Ord + Clone, V: Eq, T>(
    last: &BTreeMap<K, V>,
    next: &BTreeMap<K, V>,
    convert: impl Fn(&V) -> T,
) -> Patch<K, T> {
    let removed = last.keys().filter(|key| !next.contains_key(key));
    let changed = next
        .iter()
        .filter(|(key, value)| last.get(key) != Some(value));
    removed
        .map(|key| (key.clone(), None))
        .chain(changed.map(|(key, value)| (key.clone(), Some(convert(value)))))
        .collect()
}

fn patch<K: Ord, V>(table: &mut BTreeMap<K, V>, patch: Patch<K, V>) {
    for (key, value) in patch {
        match value {
            Some(value) => table.insert(key, value),
            None => table.remove(&key),
        };
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn route_of_a_class_applies_to_its_pods_from_version_2() {
        let address = parse("10.96.0.1:80");

        for (version, expected) in [(1, [false, false]), (PROTOCOL_VERSION, [true, false])] {
            let changes = Changes {
                classes: vec![("shop/cart".to_owned(), Some("shop".into()))],
                class_routes: vec![(("shop".into(), address), Some(Route::to(Vec::new()).into()))],
                ..Changes::default()
            };

            let mut config = NodeConfig::default();
            changes.in_version(version).apply(&mut config);
            assert_eq!(
                ["shop/cart", "demo/web"].map(|pod| config.route(pod, address).is_some()),
                expected
            );
        }
    }
}
