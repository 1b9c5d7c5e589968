//! The backends of clients that follow other DestinationRules or TCP routes than all others.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_ir::{Backend, ClientBackends, ExternalPort, preferred};
use agent_policy::{Client, ClientClass};
use federation_model::Namespace;

use super::client_tls::names_files;
use super::external_endpoints::EndpointLists;
use super::headless::HeadlessPods;
use crate::translator::Context;

impl Context<'_> {
    pub(crate) fn client_backends(
        &self,
        external: &[Arc<ExternalPort>],
        headless: &HeadlessPods,
    ) -> ClientBackends {
        let rules = &self.routing.destination_rules;
        let classes = LazyCell::new(|| self.classes());
        let mut all = ClientBackends::new();

        let mut add = |namespaces: BTreeSet<&Namespace>,
                       backends: &dyn Fn(&ClientClass) -> Vec<Backend>| {
            for namespace in namespaces {
                let unselected = rules.class(namespace, &BTreeMap::new());
                let selected = classes
                    .get(namespace)
                    .into_iter()
                    .flatten()
                    .filter(|class| **class != unselected);

                for class in selected.chain([&unselected]) {
                    let backends = backends(class)
                        .into_iter()
                        .map(|backend| (backend.id.clone(), backend.into()));
                    Arc::make_mut(all.entry(class.clone()).or_default()).extend(backends);
                }
            }
        };

        for (id, ..) in self.catalog.ports() {
            let routes = self
                .routing
                .tcp
                .get(&(id.domain, id.port.service.clone()))
                .into_iter()
                .flatten();

            let by_labels = routes
                .clone()
                .filter(|route| !route.rule.client.labels.is_empty());
            let port = id.port.port;

            let selected = by_labels.flat_map(|route| {
                let all = classes.values().flatten();
                all.filter(move |class| route.applies(class.client(), port))
                    .map(|class| &class.namespace)
            });

            let namespaces = self
                .exceptions(&id.host(), &id.port.service.namespace)
                .chain(routes.flat_map(|route| route.clients.listed()))
                .chain(selected)
                .collect();

            add(namespaces, &|class| {
                self.port_backends(&id, headless, class.client())
            });
        }

        let lists = EndpointLists::default();

        for port in external {
            let uses_port = |client: &&Namespace| {
                preferred(external, &port.id, Some(client))
                    .is_some_and(|used| Arc::ptr_eq(used, port))
            };

            add(
                port.exceptions.iter().filter(uses_port).collect(),
                &|class| {
                    self.external_backends(&port.id, &port.host, &port.port, class.client(), &lists)
                },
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

    fn classes(&self) -> BTreeMap<&Namespace, BTreeSet<ClientClass>> {
        let mut classes: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for pod in self
            .workloads
            .iter()
            .filter(|pod| pod.mode.has_proxy() || pod.mode.is_ambient())
        {
            classes.entry(&pod.namespace).or_default().insert(
                self.routing
                    .destination_rules
                    .class(&pod.namespace, &pod.labels),
            );
        }

        classes
    }
}
