//! The part of a port with session affinity that sidecars share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_ir::memo::Cache;
use agent_ir::{Backend, BackendId, Backends, ClientView, Endpoint, Ir, Topology};
use agent_policy::ClientClass;

use crate::resource::Tail;
use crate::upstream::{endpoint, has_affinity};

/// A backend for the clients at one place.
#[derive(Debug)]
pub(in crate::outbound) struct StickyPort {
    pub(super) backend: Arc<Backend>,
    /// The endpoints of the first priority, by [`Endpoint::lasting_address`].
    pub(super) candidates: BTreeMap<SocketAddr, Endpoint>,
    /// The endpoints that Envoy uses while it cannot reach the endpoint of a session.
    pub(super) fallback: Tail,
}

impl StickyPort {
    pub(super) fn new(backend: Arc<Backend>, place: Option<&Topology>) -> Self {
        let priorities = backend.preferring(place).priorities;
        let first = priorities.iter().take(1).flat_map(|it| &it.endpoints);

        Self {
            candidates: first.map(|it| (it.lasting_address(), it.clone())).collect(),
            fallback: Tail::new(&endpoint::after_preferred(&backend, place)),
            backend,
        }
    }
}

type ByPlace = Cache<Arc<Backend>, Option<Topology>, StickyPort>;

/// The ports of all sidecars. A port keeps its pointer until its backend changes.
#[derive(Debug, Default)]
pub(in crate::outbound) struct StickyPorts {
    /// Those of the common backends that have session affinity.
    common: Backends,
    /// The class is `None` for a common backend.
    ports: BTreeMap<(Option<ClientClass>, BackendId), ByPlace>,
}

impl StickyPorts {
    /// `common` has the common backends of `ir` with session affinity.
    pub(in crate::outbound) fn update(&mut self, ir: &Ir, common: Backends) {
        self.ports.retain(|(class, id), _| match class {
            Some(class) => {
                let own = ir.client_backends().get(class);
                own.is_some_and(|own| own.contains_key(id))
            }
            None => common.contains_key(id),
        });
        self.common = common;
    }

    pub(in crate::outbound) fn for_client(
        &mut self,
        view: ClientView<'_>,
        topology: &[Topology],
    ) -> Vec<Arc<StickyPort>> {
        let mut backends: BTreeMap<_, _> = self
            .common
            .iter()
            .map(|(id, backend)| (id, (None, backend)))
            .collect();
        if let Some((class, own)) = view.layers().own {
            backends.extend(own.iter().map(|(id, backend)| (id, (Some(class), backend))));
        }

        let mut ports = Vec::new();
        for (id, (class, backend)) in backends {
            if !has_affinity(backend) {
                continue;
            }

            let by_place = self.ports.entry((class.cloned(), id.clone())).or_default();
            let place = backend.relevant_place(topology).cloned();
            ports.push(by_place.get(Arc::clone(backend), place, |place| {
                StickyPort::new(Arc::clone(backend), place.as_ref())
            }));
        }
        ports
    }
}
