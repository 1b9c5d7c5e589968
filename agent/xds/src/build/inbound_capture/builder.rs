//! Shares inbound listeners and their filters between pods with the same settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::data_plane::{AppProtocol, GatewayConfig};
use federation_model::sidecars::{PortSet, SidecarPod};

use super::listener;
use super::peers::PeerRules;
use crate::resource::{ByName, Resource};

/// Above this number of entries, a cache is emptied. It then loses those of deleted pods.
const MAX_CACHED: usize = 4_096;

type ListenerKey = (PortSet, BTreeMap<u16, AppProtocol>, bool);

/// The resources that pods have needed so far.
#[derive(Debug, Default)]
pub(crate) struct InboundBuilder {
    config: Option<Arc<GatewayConfig>>,
    listeners: BTreeMap<ListenerKey, Resource>,
    filters: BTreeMap<PeerRules, ByName>,
}

impl InboundBuilder {
    pub(in crate::build) fn update(&mut self, config: &Arc<GatewayConfig>) {
        let is_same = self.config.replace(Arc::clone(config)).is_some_and(|last| {
            let [before, now] =
                [&last, config].map(|config| config.ingress.iter().map(|(id, route)| (id, &route.scope)));
            last.trust_domain == config.trust_domain
                && last.bundles == config.bundles
                && last.cluster_domains == config.cluster_domains
                && before.eq(now)
        });
        if !is_same || self.filters.len() > MAX_CACHED {
            self.filters.clear();
        }
        if self.listeners.len() > MAX_CACHED {
            self.listeners.clear();
        }
    }

    /// The listener of a pod.
    pub(crate) fn listener(&mut self, pod: &SidecarPod, ipv6: bool) -> Resource {
        let key = (pod.required.clone(), pod.protocols.clone(), ipv6);
        self.listeners.entry(key).or_insert_with(|| Resource::new(&listener(pod, ipv6))).clone()
    }

    /// The filters that check the peers of a pod.
    pub(crate) fn filters(&mut self, pod: &SidecarPod) -> ByName {
        let Some(config) = &self.config else { return ByName::new() };
        let exports = pod.services.iter().filter(|id| config.ingress.contains_key(id)).cloned().collect();
        let rules = PeerRules { required: pod.required.clone(), exports };
        self.filters.entry(rules).or_insert_with_key(|rules| rules.filters(config)).clone()
    }
}
