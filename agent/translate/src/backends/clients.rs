//! The backends of clients that follow other DestinationRules or TCP routes than all others, or
//! that may fail over while others may not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_ir::memo::KeySet;
use agent_ir::{Backend, ClientBackends, ExternalPort, preferred};
use agent_policy::{Client, ClientClass};
use federation_model::{Namespace, ServiceId};

use super::client_tls::names_files;
use super::external_endpoints::EndpointLists;
use super::headless::HeadlessPods;
use super::table::Exceptions;
use crate::translator::Context;

impl Context<'_> {
    /// The backends of a local or imported service that can differ for some of the `classes`.
    pub(super) fn own_backends(
        &self,
        service: &ServiceId,
        classes: &KeySet<ClientClass>,
        headless: &HeadlessPods,
    ) -> Vec<(ClientClass, Arc<Backend>)> {
        let mut all = Vec::new();
        for id in self.catalog.ports_of(service) {
            let routes = self.routing.tcp.get(&(id.domain, service.clone()));
            let routes = routes.into_iter().flatten();
            let by_labels = routes
                .clone()
                .filter(|route| !route.rule.client.labels.is_empty());

            let port = id.port.port;
            let selected = by_labels.flat_map(|route| {
                let selected = classes
                    .keys()
                    .filter(move |class| route.applies(class.client(), port));
                selected.map(|class| &class.namespace)
            });

            let namespaces = self
                .exceptions(&id.host(), &service.namespace)
                .chain(routes.flat_map(|route| route.clients.listed()))
                .chain(selected)
                .collect();

            let mut own = self.classes_in(namespaces, classes);
            // A TCP route can lead to a guarded port.
            if self.routing.tcp.contains_key(&(id.domain, service.clone())) {
                let admitted = classes.keys().filter(|it| !it.failover_ports.is_empty());
                own.extend(admitted.cloned());
            } else if self.guards.ports.contains(&id.port) {
                let admitted = classes
                    .keys()
                    .filter(|it| it.failover_ports.contains(&id.port));
                own.extend(admitted.cloned());
            }

            for class in own {
                let context = Context {
                    failover_ports: &class.failover_ports,
                    ..*self
                };
                let backends = context.port_backends(&id, headless, class.client());
                all.extend(backends.into_iter().map(|it| (class.clone(), Arc::new(it))));
            }
        }
        all
    }

    /// Adds the backends of external services to the `exceptions`, and groups all by class.
    pub(crate) fn client_backends(
        &self,
        exceptions: &Exceptions,
        external: &[Arc<ExternalPort>],
        classes: &KeySet<ClientClass>,
    ) -> ClientBackends {
        let mut all = ClientBackends::new();
        for (class, backend) in exceptions.values().flat_map(|backends| backends.iter()) {
            let own = Arc::make_mut(all.entry(class.clone()).or_default());
            own.insert(backend.id.clone(), Arc::clone(backend));
        }

        let lists = EndpointLists::default();
        for port in external {
            let uses_port = |client: &&Namespace| {
                preferred(external, &port.id, Some(client))
                    .is_some_and(|used| Arc::ptr_eq(used, port))
            };

            let namespaces = port.exceptions.iter().filter(uses_port).collect();
            for class in self.classes_in(namespaces, classes) {
                let backends = self.external_backends(
                    &port.id,
                    &port.host,
                    &port.port,
                    class.client(),
                    &lists,
                );
                let own = Arc::make_mut(all.entry(class).or_default());
                own.extend(backends.into_iter().map(|it| (it.id.clone(), Arc::new(it))));
            }
        }
        all
    }

    /// The classes of the pods of some namespaces, and of the clients there that no rule selects.
    fn classes_in(
        &self,
        namespaces: BTreeSet<&Namespace>,
        classes: &KeySet<ClientClass>,
    ) -> BTreeSet<ClientClass> {
        let mut all = BTreeSet::new();
        for namespace in namespaces {
            let of_pods = classes.group(|class| class.namespace.cmp(namespace));
            all.extend(of_pods.map(|(class, ())| class.clone()));
            all.insert(
                self.routing
                    .destination_rules
                    .class(namespace, &BTreeMap::new()),
            );
        }
        all
    }

    /// The namespaces whose clients can have other backends for a host. A rule for all clients has
    /// its files only in its own namespace.
    pub(super) fn exceptions(
        &self,
        host: &str,
        owner: &Namespace,
    ) -> impl Iterator<Item = &Namespace> {
        let rules = &self.routing.destination_rules;
        let with_files = rules
            .select(host, owner, Client::UNKNOWN)
            .filter(|entry| names_files(&entry.rule));
        rules
            .exceptions(host, owner)
            .chain(with_files.map(|entry| &entry.namespace))
    }
}
