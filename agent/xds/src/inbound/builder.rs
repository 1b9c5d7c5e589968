//! Shares inbound listeners and their filters between pods with the same settings.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::GatewayConfig;
use agent_data_plane::sidecars::SidecarPod;
use agent_ir::memo::Cache;
use agent_policy::{IngressListener, Sidecar};

use super::{ListenerInput, listener};
use crate::node::NodeMeta;
use crate::resource::{ByName, Resource};
use crate::security::peers::PeerRules;

/// The resources that pods have needed so far.
#[derive(Debug, Default)]
pub(crate) struct InboundBuilder {
    listeners: Cache<(), ListenerInput, Resource>,
    filters: Cache<PeersOf, PeerRules, ByName>,
}

/// A configuration that equals those with the same trust bundles and export scopes.
#[derive(Debug)]
struct PeersOf(Arc<GatewayConfig>);

impl PartialEq for PeersOf {
    fn eq(&self, Self(other): &Self) -> bool {
        let [scopes, other_scopes] =
            [&self.0, other].map(|config| config.ingress.iter().map(|(id, route)| (id, &route.scope)));
        Arc::ptr_eq(&self.0, other)
            || (self.0.trust_domain == other.trust_domain
                && self.0.bundles == other.bundles
                && self.0.cluster_domains == other.cluster_domains
                && scopes.eq(other_scopes))
    }
}

impl InboundBuilder {
    /// The listener of a pod.
    pub(crate) fn listener(
        &mut self,
        pod: &SidecarPod,
        resource: Option<&Sidecar>,
        node: &NodeMeta,
        ipv6: bool,
    ) -> Resource {
        let (mut protocols, mut forwards) = (pod.protocols.clone(), BTreeMap::new());
        let addresses = node
            .pod_ips
            .iter()
            .flat_map(|all| all.split(','))
            .filter_map(|address| address.parse::<IpAddr>().ok());
        for (port, IngressListener { app, endpoint }) in
            resource.iter().flat_map(|resource| &resource.ingress)
        {
            protocols.insert(*port, *app);
            forwards.extend(endpoint.map(|to| {
                let own =
                    addresses.clone().find(|own| to.ip().is_unspecified() && own.is_ipv4() == to.is_ipv4());
                (*port, own.map_or(to, |own| (own, to.port()).into()))
            }));
        }
        let key = (pod.required.clone(), protocols, forwards, ipv6);
        self.listeners.get((), key, |input| Resource::new(&listener(input))).as_ref().clone()
    }

    /// The filters that check the peers of a pod.
    pub(crate) fn filters(&mut self, config: &Arc<GatewayConfig>, pod: &SidecarPod) -> ByName {
        let exports = pod.services.iter().filter(|id| config.ingress.contains_key(id)).cloned().collect();
        let rules = PeerRules { required: pod.required.clone(), exports };
        self.filters.get(PeersOf(Arc::clone(config)), rules, |rules| rules.filters(config)).as_ref().clone()
    }
}
