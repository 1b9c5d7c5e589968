//! The steps for the tables that depend on the client.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::Trust;
use agent_ir::memo::{KeySet, Memo, MemoTable};
use agent_ir::{
    BackendId, Catalog, ClientBackends, ExternalPort, RouteTable, Routes, ScopedTables, Workload,
};
use agent_objects::{LocalObjects, Table};
use agent_policy::envoy_filter::{EnvoyFilter, EnvoyFilters};
use agent_policy::telemetry::{Telemetries, Telemetry};
use agent_policy::{Client, ClientClass, HashKey, Routing, ServiceRoutes};
use federation_model::{ServiceId, SharedMap};

use super::Context;
use crate::backends::headless::{self, HeadlessPods};
use crate::backends::table::{BackendTable, Exceptions};
use crate::ingress::contents::Contents;
use crate::security::by_namespace;

/// The routes of a service and of its aliases, its key for consistent hashing, and all services.
type RouteInput = (
    Vec<ServiceRoutes>,
    BTreeMap<ServiceId, Vec<ServiceRoutes>>,
    Option<HashKey>,
    Arc<Catalog>,
);

/// What the backends of ServiceEntries depend on.
pub(super) type ExternalInput = (
    Arc<Catalog>,
    Arc<Routing>,
    SharedMap<IpAddr, Arc<Workload>>,
    Arc<Trust>,
);

type ClientInput = (
    Exceptions,
    ExternalInput,
    KeySet<ClientClass>,
    Arc<Contents>,
);

/// Each field caches one step, by the inputs of that step.
#[derive(Debug, Default)]
pub(super) struct ScopedSteps {
    backends: BackendTable,
    external: Memo<ExternalInput, Vec<Arc<ExternalPort>>>,
    client_backends: Memo<ClientInput, ClientBackends>,
    port_routes: MemoTable<BackendId, RouteInput, Routes>,
    routes: Memo<(Arc<Catalog>, Arc<Routing>, HeadlessPods), RouteTable>,
    telemetry: Memo<Table<Telemetry>, Telemetries>,
    envoy_filters: Memo<Table<EnvoyFilter>, EnvoyFilters>,
}

impl Context<'_> {
    pub(super) fn external_input(&self) -> ExternalInput {
        (
            Arc::clone(self.catalog),
            Arc::clone(self.routing),
            self.entry_workloads.clone(),
            Arc::clone(&self.clusterset.trust),
        )
    }
}

impl ScopedSteps {
    pub(super) fn update(&mut self, context: &Context<'_>, objects: &LocalObjects) -> ScopedTables {
        let Context {
            routing,
            catalog,
            settings,
            contents,
            ..
        } = *context;

        self.backends.update(context);
        let backends = Arc::new(self.backends.common.clone());
        let headless = self.backends.headless.clone();
        let rules = routing.destination_rules.clone();
        let external = self
            .external
            .get(context.external_input(), |_| context.external_ports());

        let key = (
            self.backends.exceptions.clone(),
            context.external_input(),
            self.backends.classes.clone(),
            contents.clone(),
        );
        ScopedTables {
            client_backends: self
                .client_backends
                .get(key, |(exceptions, _, classes, _)| {
                    context.client_backends(exceptions, &external, classes)
                }),
            routes: self.routes(context, (catalog.clone(), routing.clone(), headless)),
            sidecars: routing.sidecars.clone(),
            outbound: settings.outbound,
            telemetry: self
                .telemetry
                .get(objects.telemetries.clone(), |resources| Telemetries {
                    root: settings.root.clone(),
                    resources: by_namespace(resources),
                    providers: settings.telemetry.clone(),
                }),
            envoy_filters: self
                .envoy_filters
                .get(objects.envoy_filters.clone(), |resources| {
                    let mut resources = by_namespace(resources);
                    resources.retain(|namespace, _| settings.allows_envoy_filters(namespace));
                    EnvoyFilters {
                        root: settings.root.clone(),
                        resources,
                    }
                }),
            backends,
            rules,
            failover_classes: self.backends.failover_classes.table().clone(),
            external,
        }
    }

    fn routes(
        &mut self,
        context: &Context<'_>,
        key: (Arc<Catalog>, Arc<Routing>, HeadlessPods),
    ) -> Arc<RouteTable> {
        self.routes.get(key, |(catalog, routing, headless)| {
            let ports = catalog.ports().filter_map(|(id, _, entry)| {
                let service = (id.domain, id.port.service.clone());
                let resources = routing.http.get(&service);
                let aliases = routing.aliases.get(&service);

                // In Envoy, the key for consistent hashing is part of a route.
                let needs_routes =
                    resources.is_some() || aliases.is_some() || catalog.hash_key(&id).is_some();

                let hash = if needs_routes {
                    let rule = context.rule_for(&id, &id.port.service.namespace, Client::UNKNOWN);
                    rule.and_then(|rule| rule.policy.hash_key(entry.sticky))
                } else {
                    None
                };

                if needs_routes || entry.client_hashing.is_some() {
                    let resources = resources.cloned().unwrap_or_default();
                    Some((
                        id,
                        (
                            resources,
                            aliases.cloned().unwrap_or_default(),
                            hash,
                            catalog.clone(),
                        ),
                    ))
                } else {
                    None
                }
            });

            let routes =
                self.port_routes
                    .update(ports, |id, (resources, aliases, hash, catalog)| {
                        Routes::with_aliases(id, resources, aliases, hash.clone(), catalog)
                    });

            headless::with_pod_routes(
                routes
                    .into_iter()
                    .map(|(id, routes)| (id.clone(), routes.clone()))
                    .collect(),
                headless,
            )
        })
    }
}
