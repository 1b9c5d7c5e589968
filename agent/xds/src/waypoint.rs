//! The resources of a waypoint. It does the work of sidecars for HTTP: `routing` that of a
//! client's, and `pod` that of a server's.

mod pod;
mod routing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_envoy_api::envoy::config::listener::v3::{FilterChain, Listener};
use agent_envoy_api::envoy::extensions::filters::listener::tls_inspector::v3::TlsInspector;
use agent_envoy_api::envoy::extensions::matching::common_inputs::network::v3::ServerNameInput;
use agent_ir::memo::MemoTable;
use agent_ir::waypoint::{PORT, Waypoint, pod_name, service_name};
use agent_ir::{Backend, BackendId, Ir};
use agent_policy::{EffectivePolicies, HttpSettings};
use federation_model::{Namespace, SpiffeId};

use self::pod::PodResources;
use crate::common::listener::{HANDSHAKE_TIMEOUT, any_address, listener_filter};
use crate::common::matcher::{chain, prefixes, tree};
use crate::common::messages::{KEEPALIVE, duration};
use crate::resource::{ByName, Resource, ResourceSet, ResourceType, Resources, Snapshot};
use crate::security::forwarded;
use crate::upstream::{ClientKind, Upstream};
use crate::{http, upstream};

pub(crate) use self::routing::cluster_name;

const LISTENER: &str = "waypoint";
/// The beginning of the name of a pod's listener, and the name of its filter chain.
pub(crate) const POD: &str = "waypoint_pod";
/// The beginning of the names of the chains that lead to these listeners.
pub(crate) const TUNNEL: &str = "waypoint_tunnel";

/// The policies of a pod or a service port, and the backends of authorizers.
type FilterInput = (Arc<EffectivePolicies>, Arc<BTreeMap<String, BackendId>>);

/// Encodes what has changed for one waypoint. Pods are keyed by their UID, and service ports by
/// their SNI.
#[derive(Debug, Default)]
pub(crate) struct WaypointBuilder {
    pods: MemoTable<String, (SpiffeId, HttpSettings), PodResources>,
    filters: MemoTable<String, FilterInput, ByName>,
    upstreams: MemoTable<String, Backend, Upstream>,
    /// The last result, which all Envoys of the waypoint share. The flag says whether they have
    /// IPv6.
    last: Option<(Arc<Ir>, bool, Snapshot)>,
}

impl WaypointBuilder {
    pub(crate) fn build(
        &mut self,
        ir: &Arc<Ir>,
        namespace: &Namespace,
        waypoint: &Waypoint,
        ipv6: bool,
    ) -> Snapshot {
        if let Some((last, had_ipv6, snapshot)) = &self.last
            && Arc::ptr_eq(last, ir)
            && *had_ipv6 == ipv6
        {
            return snapshot.clone();
        }

        let snapshot = self.encode(ir, namespace, waypoint, ipv6);
        self.last = Some((Arc::clone(ir), ipv6, snapshot.clone()));
        snapshot
    }

    fn encode(
        &mut self,
        ir: &Ir,
        namespace: &Namespace,
        waypoint: &Waypoint,
        ipv6: bool,
    ) -> Snapshot {
        let filters = self.policy_filters(ir, waypoint);

        let settings = ir.policies.all.http;
        let ids = waypoint
            .pods
            .iter()
            .map(|(uid, pod)| (uid.clone(), (pod.id.clone(), settings)));
        let pods = self.pods.update(ids, |uid, (id, settings)| {
            PodResources::new(uid, id, *settings)
        });
        let backends = backends(ir, namespace, waypoint);
        let upstreams = self.upstreams.update(backends, |name, backend| {
            Upstream::new(name.clone(), backend, ClientKind::Waypoint)
        });
        let routed = upstreams.iter().map(|(_, upstream)| upstream.as_ref());
        let [clusters, endpoints] =
            upstream::by_type(routed.chain(pods.iter().flat_map(|(_, pod)| &pod.clusters)));

        let tunnels = pods
            .iter()
            .map(|(uid, pod)| (pod_name(uid), pod.tunnel.clone()));
        let chains: Vec<_> = tunnels.chain(routing::chains(waypoint)).collect();
        let entry = entry_listener(chains, ipv6);
        let listeners = pods.iter().map(|(_, pod)| pod.listener.clone()).chain([(
            LISTENER.to_owned(),
            Resource::new(&http::settings::apply(entry, settings)),
        )]);
        let resources = [
            (ResourceType::Listener, listeners.collect()),
            (
                ResourceType::Route,
                [(
                    routing::NAME.to_owned(),
                    Resource::new(&routing::routes(ir, namespace, waypoint)),
                )]
                .into(),
            ),
            (ResourceType::Cluster, clusters),
            (ResourceType::Endpoint, endpoints),
            (ResourceType::Extension, filters),
        ];
        Snapshot::new(resources.map(|(kind, by_name)| (kind, Resources::shared(by_name))))
    }

    /// The filters that enforce the policies of each pod and of each routed port.
    fn policy_filters(&mut self, ir: &Ir, waypoint: &Waypoint) -> ResourceSet {
        let of_pods = waypoint
            .pods
            .iter()
            .map(|(uid, pod)| (uid.clone(), ir.checks(pod).policies));
        let of_ports = waypoint
            .routed
            .iter()
            .map(|(id, class)| (service_name(id), ir.policies.get(class)));
        let policies: BTreeMap<_, _> = of_pods
            .chain(of_ports)
            .map(|(key, policies)| (key, (policies, Arc::clone(&ir.authorizers))))
            .collect();
        let filters = self.filters.update(policies, |key, (policies, _)| {
            let encode = if waypoint.pods.contains_key(key) {
                forwarded::filters
            } else {
                forwarded::routing_filters
            };
            encode(ir, policies, key)
        });

        filters
            .iter()
            .flat_map(|(_, filters)| ByName::clone(filters))
            .collect()
    }
}

/// The names of the chains that route requests. Each can lead to any service.
pub(crate) fn routing_chains(waypoint: &Waypoint) -> BTreeSet<String> {
    routing::chains(waypoint).map(|(_, it)| it.name).collect()
}

/// The backends of routes and authorizers, by the names of their clusters.
fn backends(ir: &Ir, namespace: &Namespace, waypoint: &Waypoint) -> BTreeMap<String, Backend> {
    let authorizers = ir.authorizers.values().filter_map(|id| {
        Some((
            upstream::name(id),
            ir.provider_backend(id)?.as_ref().clone(),
        ))
    });
    routing::backends(ir, namespace, waypoint)
        .chain(authorizers)
        .collect()
}

/// Selects a filter chain by the prefix of the SNI.
fn entry_listener(chains: Vec<(String, FilterChain)>, ipv6: bool) -> Listener {
    let by_name = chains
        .iter()
        .map(|(name, selected)| (name.clone(), chain(&selected.name)));
    let matcher = tree(&ServerNameInput {}, prefixes(by_name), None);
    Listener {
        name: LISTENER.to_owned(),
        address: Some(any_address(PORT, ipv6)),
        listener_filters: vec![listener_filter("tls_inspector", &TlsInspector {})],
        listener_filters_timeout: Some(duration(HANDSHAKE_TIMEOUT)),
        filter_chain_matcher: Some(matcher),
        filter_chains: chains.into_iter().map(|(_, selected)| selected).collect(),
        tcp_keepalive: Some(KEEPALIVE),
        ..Listener::default()
    }
}

#[cfg(test)]
mod previous_release;
