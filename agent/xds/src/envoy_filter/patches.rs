//! Applies EnvoyFilters to the configuration of one Envoy, and leaves out the patches that it
//! rejects.
//!
//! Envoy's error names only listeners. So each new patch also gets a probe: a listener without a
//! socket that has the patches up to this one. The first probe in an error identifies the invalid
//! patch. Meanwhile, Envoy keeps its earlier listeners.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_ir::memo::Memo;
use agent_ir::{Proxy, Role};
use agent_policy::envoy_filter::Patch;

use super::{PROBE, probe};
use crate::envoy_filter;
use crate::resource::{ResourceType, Resources, Snapshot, Version};

/// Patches with their names, in the order of their application.
type Patches = Vec<(String, Arc<Patch>)>;

/// The patches of one Envoy.
#[derive(Debug, Default)]
pub(crate) struct ProxyPatches {
    wanted: Patches,
    /// The same without rejected ones, or with their last accepted versions.
    active: Patches,
    accepted: BTreeMap<String, Arc<Patch>>,
    /// The names of the active patches that need no probe.
    proven: BTreeSet<String>,
    /// The names of the current probes, with those of their patches.
    probes: Vec<(String, String)>,
    listeners: Memo<(Version, Patches, BTreeSet<String>), Resources>,
    routes: Memo<(Version, Patches), Resources>,
}

impl ProxyPatches {
    /// `plain` are the listeners without telemetry, whose errors must not count against a patch.
    pub(crate) fn apply(&mut self, proxy: Proxy<'_>, plain: &Resources, snapshot: &mut Snapshot) {
        let wanted = proxy.patches();
        if wanted != self.wanted {
            let mut accepted = std::mem::take(&mut self.accepted);
            accepted.retain(|name, _| wanted.iter().any(|(wanted, _)| wanted == name));
            *self = Self {
                active: wanted.clone(),
                wanted,
                accepted,
                ..Self::default()
            };
        }

        if self.active.is_empty() {
            return;
        }

        let patches: Vec<&Patch> = self
            .active
            .iter()
            .map(|(_, patch)| patch.as_ref())
            .collect();

        let listeners = snapshot.resources_mut(ResourceType::Listener);
        let key = (
            listeners.version(),
            self.active.clone(),
            self.proven.clone(),
        );

        let patched = self.listeners.get(key, |(_, active, proven)| {
            let unproven = active
                .iter()
                .enumerate()
                .filter(|(_, (name, _))| !proven.contains(name));

            let probes: Vec<_> = unproven
                .filter_map(|(index, (name, _))| {
                    Some((name, probe(name, patches.get(..=index)?, plain)?))
                })
                .collect();

            self.probes = probes
                .iter()
                .map(|(patch, (probe, _))| (probe.clone(), (*patch).clone()))
                .collect();

            let patched = listeners
                .iter()
                .map(|(name, listener)| (name.clone(), envoy_filter::patch(listener, &patches)));

            Resources::shared(
                patched
                    .chain(probes.into_iter().map(|(_, probe)| probe))
                    .collect(),
            )
        });

        listeners.clone_from(&patched);
        let gateway = if let Role::Ingress(Some((_, gateway))) = proxy.role {
            Some(&**gateway)
        } else {
            None
        };

        let routes = snapshot.resources_mut(ResourceType::Route);
        let key = (routes.version(), self.active.clone());
        let patched = self.routes.get(key, |_| {
            envoy_filter::patch_routes(gateway, routes, &patches)
        });
        routes.clone_from(&patched);

        let [clusters, endpoints] = envoy_filter::clusters(proxy.ir, proxy.namespace, &patches);
        snapshot.add(ResourceType::Cluster, clusters);
        snapshot.add(ResourceType::Endpoint, endpoints);
    }

    /// Records that Envoy has accepted all listeners. Returns whether there are probes to remove.
    pub(crate) fn accept(&mut self) -> bool {
        let has_probes = !self.probes.is_empty();
        self.proven
            .extend(self.probes.drain(..).map(|(_, patch)| patch));

        self.accepted.extend(
            self.active
                .iter()
                .filter(|(name, _)| self.proven.contains(name))
                .cloned(),
        );
        has_probes
    }

    /// Records an error for listeners. Returns whether a patch has caused it.
    pub(crate) fn reject(&mut self, error: &str) -> bool {
        if let Some((_, invalid)) = self.probes.iter().find(|(probe, _)| error.contains(probe)) {
            self.active.retain_mut(|(name, patch)| {
                name != invalid
                    || self
                        .accepted
                        .get(name)
                        .is_some_and(|last| std::mem::replace(patch, Arc::clone(last)) != *last)
            });
            self.probes.clear();
        }

        error.contains(PROBE)
    }

    /// Whether Envoy runs without a patch, or with an earlier version of it.
    pub(crate) fn has_rejected(&self) -> bool {
        self.active != self.wanted
    }
}
