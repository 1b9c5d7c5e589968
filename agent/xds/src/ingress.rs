//! The resources of a Gateway's Envoys, from its [`Ingress`].
//!
//! Changed weights and rules close no connection, because they are outside of the listeners: for
//! HTTP in routes (RDS), for TCP in a filter (ECDS), for UDP in the endpoints (EDS). Certificates
//! are secrets (SDS).
//!
//! Reading order: [`clusters`] → [`routes`] → [`http`] and [`tls`] → [`ports`] (listeners) →
//! [`udp`].

mod clusters;
mod http;
mod port_chains;
mod ports;
mod routes;
pub(crate) mod tls;
mod udp;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::memo::{Memo, MemoTable};
use agent_ir::{Backend, IngressGateway, Ir, RouteProtocol};
use agent_policy::{HttpSettings, Ingress};

use self::clusters::Clusters;
use self::ports::Ports;
use crate::common::listener::REFUSED;
use crate::http::settings;
use crate::resource::{Resource, ResourceType, Resources, Snapshot};
use crate::upstream;
use crate::upstream::external::SharedEndpoints;
use crate::upstream::{ClientKind, Upstream};

pub(crate) use self::port_chains::port_chains;
pub(crate) use self::ports::{BACKENDS_SUFFIX, listener_name};

/// The beginning of the names of filter chains for mTLS with the identities of the mesh.
pub(crate) const MESH_CHAIN: &str = "mesh_";

/// Maximum amount of data that Envoy buffers for one connection, in bytes.
pub(crate) const BUFFER_LIMIT: u32 = 32 * 1024;

/// The flag says whether the pod has IPv6.
type ListenerInput = (Arc<Ingress>, Clusters, bool, HttpSettings);

/// The gateway, the backends of authorizers, and the rest of a [`ListenerInput`].
type SnapshotInput = (Arc<IngressGateway>, Vec<Arc<Backend>>, bool, HttpSettings);

/// Encodes what has changed for one ingress gateway.
#[derive(Debug, Default)]
pub(crate) struct IngressBuilder {
    upstreams: MemoTable<String, Arc<Backend>, Upstream>,
    listeners: Memo<ListenerInput, Snapshot>,
    snapshot: Memo<SnapshotInput, Snapshot>,
}

impl IngressBuilder {
    pub(crate) fn build(&mut self, ir: &Ir, gateway: &Arc<IngressGateway>, ipv6: bool) -> Snapshot {
        let authorizers = ir
            .authorizers
            .values()
            .filter_map(|id| ir.provider_backend(id));
        let input = (
            Arc::clone(gateway),
            authorizers.cloned().collect(),
            ipv6,
            ir.policies.all.http,
        );

        let mut memo = std::mem::take(&mut self.snapshot);
        let snapshot = memo.get(input, |_| self.encode(ir, gateway, ipv6));
        self.snapshot = memo;
        Snapshot::clone(&snapshot)
    }

    fn encode(&mut self, ir: &Ir, gateway: &IngressGateway, ipv6: bool) -> Snapshot {
        let input = (
            Arc::clone(&gateway.listeners),
            Clusters::new(gateway),
            ipv6,
            ir.policies.all.http,
        );

        let snapshot = self.listeners.get(input, listeners);
        let mut snapshot = snapshot.as_ref().clone();
        let routed = backends(gateway).map(|(name, backend)| (name, Arc::clone(backend)));
        let authorizers = ir
            .authorizers
            .values()
            .filter_map(|id| Some((upstream::name(id), Arc::clone(ir.provider_backend(id)?))));
        let backends: BTreeMap<_, _> = routed.chain(authorizers).collect();
        let shared = RefCell::new(SharedEndpoints::default());

        let upstreams = self.upstreams.update(backends, |name, backend| {
            shared
                .borrow_mut()
                .upstream(name.clone(), backend, ClientKind::Ingress)
        });

        let others: Vec<_> = gateway
            .udp
            .iter()
            .map(udp::upstream)
            .chain([Upstream::without_endpoints(REFUSED)])
            .collect();

        let [clusters, endpoints] = upstream::by_type(
            upstreams
                .iter()
                .map(|(_, upstream)| upstream.as_ref())
                .chain(&others),
        );

        snapshot.share(ResourceType::Cluster, &Resources::shared(clusters));
        snapshot.share(ResourceType::Endpoint, &Resources::shared(endpoints));
        snapshot
    }
}

/// The backends of all routes except those for UDP, each with the name of its cluster.
pub(crate) fn backends(gateway: &IngressGateway) -> impl Iterator<Item = (String, &Arc<Backend>)> {
    let routed = gateway
        .backends
        .iter()
        .filter(|((_, protocol), _)| *protocol != RouteProtocol::Udp);
    routed.filter_map(|(key, backend)| {
        let backend = backend.as_ref().ok()?;
        Some((clusters::name(key, &backend.id), backend))
    })
}

/// All resources that do not depend on endpoints.
fn listeners((ingress, clusters, ipv6, mesh): &ListenerInput) -> Snapshot {
    let ports = Ports::new(ingress, clusters);

    let mut snapshot = Snapshot::default();
    snapshot.add(
        ResourceType::Listener,
        ports
            .listeners(*ipv6)
            .into_iter()
            .map(|listener| {
                (
                    listener.name.clone(),
                    Resource::new(&settings::apply(listener, *mesh)),
                )
            })
            .collect(),
    );

    snapshot.add(ResourceType::Extension, ports.extensions.into());
    snapshot.add(ResourceType::Route, ports.routes.into());
    snapshot.add(ResourceType::Secret, tls::certificates(ingress));
    snapshot
}
