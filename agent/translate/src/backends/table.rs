//! Builds the backends of the services that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::Trust;
use agent_ir::memo::{Derived, KeySet, Memo, is_new};
use agent_ir::{
    Backend, BackendId, Backends, Catalog, ClusterLocality, FailoverClasses, Origin, Workload,
    WorkloadsByKey,
};
use agent_policy::{Client, ClientClass, DestinationRules, Domain, Routing, StreamRule};
use federation_model::{ClusterId, ServiceId, SharedMap};

use super::headless::HeadlessPods;
use crate::failover::proxies::{Ports, ProxyGuards};
use crate::ingress::contents::Contents;
use crate::translator::Context;

/// For each service, those whose routes lead to it.
type RoutedFrom = BTreeMap<ServiceId, BTreeSet<ServiceId>>;

/// The backends of each service that differ for a class of clients.
pub(crate) type Exceptions = SharedMap<ServiceId, Arc<[(ClientClass, Arc<Backend>)]>>;

/// The part of the routing that backends depend on.
#[derive(Debug, PartialEq, Eq)]
struct Rules {
    destinations: Arc<DestinationRules>,
    tcp: BTreeMap<(Domain, ServiceId), Vec<StreamRule>>,
}

/// What the backends of all services depend on.
#[derive(Debug, PartialEq)]
struct Basis {
    rules: Arc<Rules>,
    headless_ports: Arc<BTreeSet<BackendId>>,
    trust: Arc<Trust>,
    localities: Arc<BTreeMap<ClusterId, ClusterLocality>>,
    guarded_ports: Arc<Ports>,
}

type FailoverBasis = (Arc<DestinationRules>, ProxyGuards);

/// The backends of local and imported services.
#[derive(Debug, Default)]
pub(crate) struct BackendTable {
    rules: Memo<Arc<Routing>, Rules>,
    headless_ports: Memo<(Arc<Catalog>, Arc<Routing>), BTreeSet<BackendId>>,
    /// For each service, those whose TCP routes lead to it.
    routed_from: Memo<(Arc<Catalog>, Arc<Rules>), RoutedFrom>,
    catalog: Arc<Catalog>,
    basis: Option<Basis>,
    /// What the exceptions depend on in addition.
    client_basis: Option<(KeySet<ClientClass>, Arc<Contents>)>,
    by_labels: Derived<WorkloadsByKey, ClientClass, (), Arc<DestinationRules>>,
    pub(crate) failover_classes: Derived<WorkloadsByKey, Arc<str>, ClientClass, FailoverBasis>,
    by_failover: Derived<FailoverClasses, ClientClass>,
    class_basis: Option<[KeySet<ClientClass>; 2]>,
    /// The classes of all pods in the mesh.
    pub(crate) classes: KeySet<ClientClass>,
    pub(crate) headless: HeadlessPods,
    /// For clients without rules of their own.
    pub(crate) common: Backends,
    pub(crate) exceptions: Exceptions,
}

impl BackendTable {
    pub(crate) fn update(&mut self, context: &Context<'_>) {
        let rules = self
            .rules
            .get(Arc::clone(context.routing), |routing| Rules {
                destinations: Arc::clone(&routing.destination_rules),
                tcp: routing.tcp.clone(),
            });
        let input = (Arc::clone(context.catalog), Arc::clone(context.routing));
        let headless_ports = self.headless_ports.get(input, |_| context.headless_ports());

        let classes = self.update_classes(context, &rules.destinations);

        let mut stale = self.stale_services(context, &rules);
        let all_services = || context.catalog.services.keys().map(|(_, id)| id.clone());
        let basis = Basis {
            rules,
            headless_ports: Arc::clone(&headless_ports),
            trust: Arc::clone(&context.clusterset.trust),
            localities: Arc::clone(&context.clusterset.localities),
            guarded_ports: Arc::clone(&context.guards.ports),
        };
        if is_new(&mut self.basis, basis) {
            stale.extend(all_services());
        }

        for service in &stale {
            self.update_common(context, service, &headless_ports);
        }

        if is_new(
            &mut self.client_basis,
            (classes.clone(), Arc::clone(context.contents)),
        ) {
            stale.extend(all_services());
        }

        for service in &stale {
            let backends = context.own_backends(service, &classes, &self.headless);
            let backends = if backends.is_empty() {
                None
            } else {
                Some(backends.into())
            };
            self.exceptions.set(service, backends);
        }
    }

    fn update_classes(
        &mut self,
        context: &Context<'_>,
        rules: &Arc<DestinationRules>,
    ) -> KeySet<ClientClass> {
        let pods = context.workloads.by_key();
        let by_labels = self
            .by_labels
            .update_with(Arc::clone(rules), pods, |rules, _, pod| {
                is_member(pod).then(|| (rules.class(&pod.namespace, &pod.labels), ()))
            });

        let basis = (Arc::clone(rules), context.guards.clone());
        let by_pod = self
            .failover_classes
            .update_with(basis, pods, |(rules, guards), key, pod| {
                Some((Arc::clone(key), failover_class(pod, rules, guards)?))
            });
        let by_failover = self
            .by_failover
            .update(&by_pod, |_, class| [(class.clone(), ())]);

        if is_new(
            &mut self.class_basis,
            [by_labels.clone(), by_failover.clone()],
        ) {
            self.classes = by_labels;
            self.classes.extend(by_failover);
        }
        self.classes.clone()
    }

    /// The services whose endpoints or catalog entries have changed, and those with TCP routes to
    /// them.
    fn stale_services(&mut self, context: &Context<'_>, rules: &Arc<Rules>) -> BTreeSet<ServiceId> {
        let mut stale = context.changed.services.clone();

        let catalog = context.catalog;
        let before = std::mem::replace(&mut self.catalog, Arc::clone(catalog));
        if before != *catalog {
            let keys = before.services.keys().chain(catalog.services.keys());
            let changed = keys.filter(|key| before.services.get(key) != catalog.services.get(key));

            // The destination of any route can have become another service.
            stale.extend(changed.chain(rules.tcp.keys()).map(|(_, id)| id.clone()));
        }

        let input = (Arc::clone(catalog), Arc::clone(rules));
        let routed_from = self
            .routed_from
            .get(input, |(catalog, rules)| routed_from(catalog, rules));
        let sources = stale.iter().filter_map(|id| routed_from.get(id)).flatten();
        let sources = Vec::from_iter(sources.cloned());
        stale.extend(sources);
        stale
    }

    fn update_common(
        &mut self,
        context: &Context<'_>,
        service: &ServiceId,
        headless_ports: &BTreeSet<BackendId>,
    ) {
        let ports = Vec::from_iter(context.catalog.ports_of(service));

        let headless = ports.iter().filter(|id| headless_ports.contains(id));
        let pods = headless.filter_map(|id| Some((id.clone(), context.headless_pods(id)?)));
        self.headless
            .replace_group(|id| id.compare_service(Domain::Cluster, service), pods);

        for domain in [Domain::Cluster, Domain::Clusterset] {
            let backends = ports
                .iter()
                .filter(|id| id.domain == domain)
                .flat_map(|id| context.port_backends(id, &self.headless, Client::UNKNOWN))
                .map(|backend| (backend.id.clone(), Arc::new(backend)));
            self.common
                .replace_group(|id| id.compare_service(domain, service), backends);
        }
    }
}

fn is_member(pod: &Workload) -> bool {
    pod.mode.has_proxy() || pod.mode.is_ambient()
}

/// `None` unless the pod is in the mesh, and a guard admits it.
fn failover_class(
    pod: &Workload,
    rules: &DestinationRules,
    guards: &ProxyGuards,
) -> Option<ClientClass> {
    if !is_member(pod) {
        return None;
    }

    let ports = guards.admitted_ports(pod);
    if ports.is_empty() {
        return None;
    }

    let mut class = rules.class(&pod.namespace, &pod.labels);
    class.failover_ports = ports.into();
    Some(class)
}

fn routed_from(catalog: &Catalog, rules: &Rules) -> BTreeMap<ServiceId, BTreeSet<ServiceId>> {
    let mut sources: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for ((domain, service), routes) in &rules.tcp {
        for port in catalog.ports_of(service).filter(|id| id.domain == *domain) {
            let origin = Origin::Service(*domain, port.port.port);
            let destinations = routes.iter().flat_map(|route| &route.rule.to);
            for target in destinations.filter_map(|(to, _)| catalog.resolve(to, origin).ok()) {
                sources
                    .entry(target.port.service)
                    .or_default()
                    .insert(service.clone());
            }
        }
    }
    sources
}
