//! Shares inbound listeners and their filters between pods with the same settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::memo::Cache;
use federation_model::data_plane::{AppProtocol, GatewayConfig};
use federation_model::sidecars::{PortSet, SidecarPod};

use super::listener;
use super::peers::PeerRules;
use crate::resource::{ByName, Resource};

/// The resources that pods have needed so far.
#[derive(Debug, Default)]
pub(crate) struct InboundBuilder {
    listeners: Cache<(), (PortSet, BTreeMap<u16, AppProtocol>, bool), Resource>,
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
    pub(crate) fn listener(&mut self, pod: &SidecarPod, ipv6: bool) -> Resource {
        let key = (pod.required.clone(), pod.protocols.clone(), ipv6);
        self.listeners.get((), key, |_| Resource::new(&listener(pod, ipv6))).as_ref().clone()
    }

    /// The filters that check the peers of a pod.
    pub(crate) fn filters(&mut self, config: &Arc<GatewayConfig>, pod: &SidecarPod) -> ByName {
        let exports = pod.services.iter().filter(|id| config.ingress.contains_key(id)).cloned().collect();
        let rules = PeerRules { required: pod.required.clone(), exports };
        self.filters.get(PeersOf(Arc::clone(config)), rules, |rules| rules.filters(config)).as_ref().clone()
    }
}
