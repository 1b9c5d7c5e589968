//! Updates of a node's configuration. They come from two versions of the IR, so the agent needs no copy for each node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::sidecars::MeshPeer;
use agent_ir::waypoint::Waypoint;
use agent_ir::{AmbientNode, Backend, Ir};
use agent_policy::USE_WAYPOINT;
use serde::{Deserialize, Serialize};

use crate::{Federation, Member, NodeConfig, Peer, PodConfig, Route};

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
}

impl Changes {
    /// The changes since `last` for the node proxy in the pod `proxy`. `None` while the IR lacks that pod.
    pub fn between(last: Option<&Ir>, ir: &Ir, proxy: &str) -> Option<Self> {
        let node = ir.nodes.get(proxy)?;
        let known = last
            .and_then(|last| Some((last, last.nodes.get(proxy)?)))
            .filter(|(_, last)| last.topology == node.topology);
        let last = known.map(|(last, _)| last);
        let federation = |ir: &Ir| Federation::from(ir.federation.as_ref());
        let is_federation_new =
            last.is_none_or(|last| last.federation != ir.federation && federation(last) != federation(ir));
        let peer = |pod: &MeshPeer| Peer {
            id: pod.id.clone(),
            mtls: pod.mtls.clone(),
            reads_http: !pod.is_ambient || pod.labels.contains_key(USE_WAYPOINT),
        };
        Some(Self {
            is_complete: last.is_none(),
            federation: is_federation_new.then(|| federation(ir).into()),
            routes: diff(last.map(backends).as_ref(), &backends(ir), |(backend, waypoint)| {
                let route = Route::new(backend, &node.topology);
                Arc::new(match waypoint {
                    Some(waypoint) => route.through(waypoint, &backend.id, &ir.federation.cluster),
                    None => route,
                })
            }),
            peers: diff(last.map(|last| last.pods.as_ref()), &ir.pods, peer),
            pods: diff(known.map(|(last, node)| pods(last, node)).as_ref(), &pods(ir, node), Arc::clone),
        })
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
    }
}

fn backends(ir: &Ir) -> BTreeMap<SocketAddr, (&Arc<Backend>, Option<&Arc<Waypoint>>)> {
    let ports = ir.backends.values().filter(|backend| backend.id.subset.is_none());
    ports
        .flat_map(|backend| {
            backend.port.vip.iter().map(move |vip| {
                ((*vip, backend.id.port.port.get()).into(), (backend, ir.routing_waypoint(backend)))
            })
        })
        .collect()
}

fn pods(ir: &Ir, node: &AmbientNode) -> BTreeMap<String, Arc<PodConfig>> {
    let pods = node.pods.iter().map(|(uid, pod)| {
        let config = PodConfig {
            name: format!("{}/{}", pod.namespace, pod.name),
            addresses: pod.addresses.clone(),
            network: Arc::clone(&pod.network),
            member: Member::new(ir, pod).map(Arc::new),
        };
        (uid.clone(), config.into())
    });
    pods.collect()
}

fn diff<K: Ord + Clone, V: Eq, T>(
    last: Option<&BTreeMap<K, V>>,
    next: &BTreeMap<K, V>,
    convert: impl Fn(&V) -> T,
) -> Patch<K, T> {
    let removed = last.into_iter().flat_map(BTreeMap::keys).filter(|key| !next.contains_key(key));
    let changed = next.iter().filter(|(key, value)| last.and_then(|last| last.get(key)) != Some(value));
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
