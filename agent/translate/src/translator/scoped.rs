//! The steps for the tables that depend on the client.

use std::sync::Arc;

use agent_ir::{Catalog, RouteTable, Routes, ScopedTables};
use agent_objects::LocalObjects;
use agent_policy::envoy_filter::EnvoyFilters;
use agent_policy::telemetry::Telemetries;
use agent_policy::{Client, Routing};

use super::{Context, Translator};
use crate::backends::headless;
use crate::backends::headless::HeadlessPods;
use crate::security::by_namespace;

impl Translator {
    pub(super) fn scoped_tables(
        &mut self,
        context: &Context<'_>,
        objects: &LocalObjects,
    ) -> ScopedTables {
        let Context {
            mesh,
            clusterset,
            workloads,
            routing,
            catalog,
            settings,
            contents,
            ..
        } = *context;

        let rules = routing.destination_rules.clone();
        let headless = context.headless_pods();
        let services = (mesh.clone(), clusterset.clone());

        let local_key = (
            services,
            workloads.clone(),
            catalog.clone(),
            rules.clone(),
            routing.tcp.clone(),
            headless.clone(),
        );

        let last = self.backends.last().cloned().unwrap_or_default();
        let backends = self
            .backends
            .get(local_key.clone(), |_| context.backends(&headless, &last));

        let external_key = (
            catalog.clone(),
            routing.clone(),
            workloads.clone(),
            context.revoked.clone(),
        );

        let external = self
            .external
            .get(external_key.clone(), |_| context.external_ports());
        let key = (local_key, external_key, contents.clone());

        ScopedTables {
            client_backends: self
                .client_backends
                .get(key, |_| context.client_backends(&external, &headless)),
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
