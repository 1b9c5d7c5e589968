//! The virtual hosts of sidecars for services with routing rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::memo::{Cache, Memo, MemoTable};
use agent_ir::{BackendId, Catalog, ClientView, Ir, RouteTable};
use agent_policy::Client;
use federation_model::Namespace;

use super::capture;
use crate::http::route;
use crate::http::virtual_host::VirtualHost;
use crate::resource::{Resource, ResourceSet, ResourceType, Resources, Snapshot};
use crate::upstream;

type ClientKey = (Option<Namespace>, BTreeMap<String, String>);

/// Encodes the hosts that have changed since the last IR.
#[derive(Debug, Default)]
pub(super) struct VirtualHosts {
    hosts: MemoTable<(BackendId, String), VirtualHost, (String, Resource)>,
    all_hosts: Memo<(Arc<Catalog>, Arc<RouteTable>), Resources>,
    /// The virtual hosts whose routes depend on the client.
    client_hosts: Arc<Vec<VirtualHost>>,
    by_client: Cache<Arc<Vec<VirtualHost>>, ClientKey, ResourceSet>,
    /// The same by version, because most clients have the same routes.
    by_version: Cache<Arc<Vec<VirtualHost>>, Arc<str>, Resource>,
}

impl VirtualHosts {
    /// Writes the hosts that all clients have in common to `shared`.
    pub(super) fn update(&mut self, ir: &Ir, view: ClientView<'_>, shared: &mut Snapshot) {
        let backends = view.layers().common;
        let hosts = self
            .all_hosts
            .get((ir.catalog.clone(), view.routes().clone()), |_| {
                // Clients of a headless Service connect to its pods.
                let ports = view.routes().iter().filter(|(id, _)| id.address.is_some());

                let hosts = ports.flat_map(|(id, routes)| {
                    let names = backends
                        .get(id)
                        .into_iter()
                        .flat_map(|backend| upstream::names(backend));

                    names.map(|cluster| VirtualHost {
                        id: id.clone(),
                        routes: routes.clone(),
                        domains: vec![cluster.clone()],
                        cluster,
                        behavior: ir.route_behavior(),
                    })
                });

                let (for_all, by_client): (Vec<_>, _) =
                    hosts.partition(|host| host.routes.are_for_all());
                self.client_hosts = by_client.into();

                let for_all = for_all
                    .into_iter()
                    .map(|host| ((host.id.clone(), host.cluster.clone()), host));

                let hosts = self
                    .hosts
                    .update(for_all, |_, host| host.encode(Client::UNKNOWN))
                    .into_iter()
                    .map(|(_, host)| host.as_ref().clone());

                let default = route::with_defaults(capture::default_host(), ir.route_behavior());
                Resources::shared(
                    hosts
                        .chain([(default.name.clone(), Resource::new(&default))])
                        .collect(),
                )
            });

        shared
            .resources_mut(ResourceType::VirtualHost)
            .advance(&hosts);

        let routes = capture::routes();
        shared.share(
            ResourceType::Route,
            &Resources::shared([(routes.name.clone(), Resource::new(&routes))].into()),
        );
    }

    /// The hosts whose routes depend on the client. `None` if no client has such routes.
    pub(super) fn for_client(&mut self, client: Client<'_>) -> Option<ResourceSet> {
        if self.client_hosts.is_empty() {
            return None;
        }

        let key = (client.namespace.cloned(), client.labels.clone());
        let hosts = self.by_client.get(self.client_hosts.clone(), key, |_| {
            let hosts = self
                .client_hosts
                .iter()
                .filter_map(|host| host.encode_for(client));

            let share = |(name, host): (String, Resource)| {
                let shared =
                    self.by_version
                        .get(self.client_hosts.clone(), host.version.clone(), |_| host);
                (name, shared.as_ref().clone())
            };
            hosts.map(share).collect()
        });

        Some(hosts.as_ref().clone())
    }
}
