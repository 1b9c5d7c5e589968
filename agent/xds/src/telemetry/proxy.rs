//! Adds telemetry to the resources of one sidecar or ingress gateway. [`crate::telemetry`] encodes
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use agent_ir::memo::{Memo, MemoTable};
use agent_ir::{Backend, Ir, Proxy, Role};
use agent_policy::ClusterDomain;
use agent_policy::telemetry::Collector;
use federation_model::SpiffeId;

use super::filters::Pod;
use super::history::History;
use super::{Settings, collector, instrument};
use crate::node::NodeInfo;
use crate::resource::{Resource, ResourceSet, ResourceType, Resources, Snapshot, Version};

/// The version of some listeners, and that of the telemetry to add.
type Key = (Version, Arc<str>);

/// Instrumented listeners, while an Envoy has them. Envoys with the same settings and history share
/// them.
#[derive(Debug, Default)]
pub(crate) struct InstrumentedListeners(Mutex<BTreeMap<Key, Weak<Resources>>>);

impl InstrumentedListeners {
    fn get(
        &self,
        listeners: &Resources,
        history: &History,
        cluster_domain: &ClusterDomain,
    ) -> Arc<Resources> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);

        let key = (listeners.version(), history.id());
        all.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let versions = history.versions();
            let suffix = history.version_suffix();
            let instrumented = listeners.iter().map(|(name, listener)| {
                let Resource { version, body } = instrument(listener, &versions, cluster_domain);
                (
                    name.clone(),
                    Resource {
                        version: format!("{version}{suffix}").into(),
                        body,
                    },
                )
            });

            let instrumented = Arc::new(Resources::shared(instrumented.collect()));
            all.retain(|_, listeners| listeners.strong_count() > 0);
            all.insert(key, Arc::downgrade(&instrumented));
            instrumented
        })
    }
}

/// The telemetry of one Envoy.
#[derive(Debug, Default)]
pub(crate) struct ProxyTelemetry {
    pub(crate) history: History,
    shared: Arc<InstrumentedListeners>,
    /// Keeps them in `shared`.
    listeners: Arc<Resources>,
    filters: Memo<Pod, ResourceSet>,
    collectors: MemoTable<Collector, Option<Arc<Backend>>, (Resource, Option<Resource>)>,
}

impl ProxyTelemetry {
    pub(crate) fn new(shared: Arc<InstrumentedListeners>) -> Self {
        Self {
            shared,
            ..Self::default()
        }
    }

    /// Instruments the listeners of a snapshot, and adds what they refer to.
    pub(crate) fn apply(&mut self, proxy: Proxy<'_>, node: &NodeInfo, snapshot: &mut Snapshot) {
        let (Some([client, server]), Some(namespace)) = (proxy.signals(), proxy.namespace) else {
            return;
        };
        let trust = proxy.ir.trust();
        let workload = proxy.info().unwrap_or_default();
        self.history
            .propose(Settings::new(client, server, &workload, &trust.cluster));
        self.listeners = self.shared.get(
            snapshot.resources(ResourceType::Listener),
            &self.history,
            proxy.ir.cluster_domain(),
        );
        *snapshot.resources_mut(ResourceType::Listener) = Resources::clone(&self.listeners);

        let account = node.meta.service_account.as_deref().unwrap_or_default();
        let (port_services, services) = match proxy.role {
            Role::Sidecar(Some(pod)) => (
                Some(pod.port_services.clone()),
                proxy
                    .ir
                    .services_of(pod)
                    .map(|id| id.service.clone())
                    .collect(),
            ),
            Role::Sidecar(None) => (Some(BTreeMap::new()), BTreeSet::new()),
            _ => (None, BTreeSet::new()),
        };
        let pod = Pod {
            port_services,
            services,
            cluster_domain: proxy.ir.cluster_domain().clone(),
            is_waypoint: matches!(proxy.role, Role::Waypoint(..)),
            description: workload.description(&trust.cluster),
            id: SpiffeId::workload(&trust.trust_domain, namespace, account).ok(),
            clusters: trust.cluster_domains.clone(),
        };
        snapshot.add(
            ResourceType::Extension,
            ResourceSet::clone(&self.filters.get(pod, Pod::filters)),
        );
        self.add_collectors(proxy.ir, snapshot);
    }

    fn add_collectors(&mut self, ir: &Ir, snapshot: &mut Snapshot) {
        let collectors: BTreeSet<_> = self
            .history
            .versions()
            .into_iter()
            .flat_map(Settings::collectors)
            .collect();

        let backend = |collector: &Collector| {
            ir.provider_backend(&ir.catalog.provider(&collector.service)?)
                .cloned()
        };
        let collectors = collectors
            .into_iter()
            .map(|collector| (collector.clone(), backend(collector)));

        for (to, resources) in self.collectors.update(collectors, |to, backend| {
            collector::cluster(to, backend.as_ref(), ir.cluster_domain())
        }) {
            let name = collector::name(to);
            let (cluster, endpoints) = resources.as_ref().clone();
            snapshot.add(
                ResourceType::Endpoint,
                endpoints
                    .map(|all| (name.clone(), all))
                    .into_iter()
                    .collect(),
            );

            snapshot.add(ResourceType::Cluster, [(name, cluster)].into());
        }
    }
}
