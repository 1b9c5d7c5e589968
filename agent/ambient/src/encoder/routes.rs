//! Encodes the routes of the backends that have changed, or whose waypoint can have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_ir::memo::{Derived, Memo};
use agent_ir::{Backend, BackendId, Backends, Ir, RouteTable};
use agent_policy::Domain;
use federation_model::SharedMap;

use super::SharedRoute;

type ByBackend = SharedMap<BackendId, Arc<SharedRoute>>;

/// The routes of clients without rules of their own.
#[derive(Debug, Default)]
pub(super) struct RouteEncoder {
    /// The number of routes so far.
    count: u64,
    by_backend: ByBackend,
    /// For each backend, those whose HTTP routes lead to it.
    routed_from: Memo<Arc<RouteTable>, BTreeMap<BackendId, BTreeSet<BackendId>>>,
    /// The backends whose waypoint is in another namespace.
    with_foreign_waypoint: BTreeSet<BackendId>,
    /// A new Service can get an address before the agent has seen the deletion of the previous one.
    claims: Derived<ByBackend, (SocketAddr, BackendId), Arc<SharedRoute>>,
    by_address: SharedMap<SocketAddr, Arc<SharedRoute>>,
}

impl RouteEncoder {
    pub(super) fn by_address(&self) -> SharedMap<SocketAddr, Arc<SharedRoute>> {
        self.by_address.clone()
    }

    /// Returns the backends whose routes can have changed.
    pub(super) fn update(&mut self, last: Option<&Ir>, ir: &Ir) -> BTreeSet<BackendId> {
        let stale = match last {
            Some(last) => self.stale_backends(last, ir),
            None => backends(ir).keys().cloned().collect(),
        };

        for id in &stale {
            self.encode(id, ir);
        }

        let before = self.claims.table().clone();
        let claims = self.claims.update(&self.by_backend, |id, route| {
            let claim = |address| ((address, id.clone()), Arc::clone(route));
            Vec::from_iter(addresses(route.backend()).map(claim))
        });
        for (address, _) in claims.changed_keys(&before) {
            let owner = claims.group(|(other, _)| other.cmp(address)).last();
            self.by_address
                .set(address, owner.map(|(_, route)| Arc::clone(route)));
        }

        stale
    }

    fn stale_backends(&mut self, last: &Ir, ir: &Ir) -> BTreeSet<BackendId> {
        let mut stale = BTreeSet::from_iter(backends(ir).changed_keys(backends(last)).cloned());
        if ir.waypoints.is_empty() && last.waypoints.is_empty() {
            return stale;
        }

        // The inputs of `Ir::ambient_routing`.
        let routes = ir.for_waypoints().routes();
        let waypoints = Vec::from_iter(ir.waypoints.changes(&last.waypoints));
        if routes != last.for_waypoints().routes()
            || ir.catalog != last.catalog
            || !ir.policies.changed_namespaces(&last.policies).is_empty()
            || waypoints
                .iter()
                .any(|it| it.before.is_none() || it.after.is_none())
        {
            stale.extend(backends(ir).keys().cloned());
            return stale;
        }

        let routed_from = self
            .routed_from
            .get(Arc::clone(routes), |routes| routed_from(routes));
        let sources = stale.iter().filter_map(|id| routed_from.get(id)).flatten();
        let sources = Vec::from_iter(sources.cloned());
        stale.extend(sources);

        for (namespace, _) in waypoints.iter().map(|change| change.key) {
            for domain in [Domain::Cluster, Domain::Clusterset] {
                let locate = |id: &BackendId| {
                    (id.domain, &id.port.service.namespace).cmp(&(domain, namespace))
                };
                stale.extend(backends(ir).group(locate).map(|(id, _)| id.clone()));
            }
            stale.extend(self.with_foreign_waypoint.iter().cloned());
        }

        stale
    }

    fn encode(&mut self, id: &BackendId, ir: &Ir) {
        self.with_foreign_waypoint.remove(id);
        let Some(backend) = backends(ir)
            .get(id)
            .filter(|it| addresses(it).next().is_some())
        else {
            self.by_backend.remove(id);
            return;
        };

        let routing = ir.ambient_routing(id);
        let mut local = ir
            .waypoints
            .group(|(namespace, _)| namespace.cmp(&id.port.service.namespace));
        if let Some(used) = &routing.waypoint
            && local.all(|(_, other)| other.id != used.waypoint.id)
        {
            self.with_foreign_waypoint.insert(id.clone());
        }

        self.count += 1;
        let route = SharedRoute::new(self.count, backend, routing, &ir.trust().cluster);
        if self
            .by_backend
            .get(id)
            .is_none_or(|last| !last.is_equivalent(&route))
        {
            self.by_backend.insert(id.clone(), Arc::new(route));
        }
    }
}

fn backends(ir: &Ir) -> &Backends {
    ir.for_waypoints().layers().common
}

/// The destinations for which clients use a backend.
pub(super) fn addresses(backend: &Backend) -> impl Iterator<Item = SocketAddr> {
    let port = backend.id.port.port.get();
    let vips: &[_] = if backend.id.subset.is_none() {
        &backend.port.vip
    } else {
        &[]
    };
    vips.iter().map(move |vip| SocketAddr::new(*vip, port))
}

fn routed_from(routes: &RouteTable) -> BTreeMap<BackendId, BTreeSet<BackendId>> {
    let mut sources: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (id, routes) in routes {
        for target in routes.destinations.values().flatten() {
            sources
                .entry(target.clone())
                .or_default()
                .insert(id.clone());
        }
    }
    sources
}
