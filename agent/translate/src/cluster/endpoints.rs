//! Removes the pods and Services of other namespaces from the endpoints of a Service, unless a
//! ReferenceGrant allows the pod.
//!
//! Only the address decides, because a user can write all other fields and the labels of an
//! EndpointSlice. So a pod also gets no traffic from an outdated slice that lists its reused
//! address.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::mem::replace;
use std::net::IpAddr;
use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, ReferenceGrant, Table};
use agent_policy::RootNamespaces;
use federation_model::{Namespace, ServiceId, SharedMap, Vip};
use k8s_openapi::api::discovery::v1::Endpoint;

use super::endpoint_index::EndpointIndex;
use super::{MeshObjects, Services};
use crate::addresses::{AddressOwners, AddressUse};

/// Decides which addresses the EndpointSlices of a namespace can list.
#[derive(Debug)]
pub struct EndpointFilter {
    root: RootNamespaces,
    grants: Table<ReferenceGrant>,
    vips: SharedMap<ServiceId, Vip>,
    unfiltered: Services,
    index: EndpointIndex,
    owners: AddressOwners,
    filtered: MeshObjects,
}

impl EndpointFilter {
    /// A filter that knows no objects yet.
    pub fn new(root: RootNamespaces) -> Self {
        Self {
            root,
            grants: Table::new(),
            vips: SharedMap::new(),
            unfiltered: Services::new(),
            index: EndpointIndex::default(),
            owners: AddressOwners::default(),
            filtered: MeshObjects::default(),
        }
    }

    /// The objects for proxies, with [`MeshObjects::ignored_endpoints`].
    ///
    /// `mesh` must not contain virtual machines yet. Any namespace can register one with any
    /// address, which would then remove the external endpoints of other namespaces.
    pub fn update(
        &mut self,
        mesh: &MeshObjects,
        vips: &SharedMap<ServiceId, Vip>,
        grants: &Table<ReferenceGrant>,
    ) -> MeshObjects {
        self.index.update(&mesh.services);
        self.owners.update(mesh);
        for change in vips.changes(&replace(&mut self.vips, vips.clone())) {
            let addresses = change.after.map(|vip| vip.addresses().to_vec());
            self.owners.set_vips(change.key, addresses);
        }

        let before = replace(&mut self.unfiltered, mesh.services.clone());
        let mut stale = BTreeSet::from_iter(mesh.services.changed_keys(&before).cloned());
        for address in self.owners.take_changes() {
            stale.extend(self.index.services_at(address).cloned());
        }
        if replace(&mut self.grants, grants.clone()) != *grants {
            stale.extend(mesh.services.keys().cloned());
        }

        for id in &stale {
            self.filter_service(id);
        }

        self.filtered = MeshObjects {
            services: self.filtered.services.clone(),
            ignored_endpoints: self.filtered.ignored_endpoints.clone(),
            ..mesh.clone()
        };
        self.filtered.clone()
    }

    fn filter_service(&mut self, id: &ServiceId) {
        let mut service = self.unfiltered.get(id).cloned();
        let addresses = service.iter().flat_map(|it| it.endpoint_addresses());
        let ignored: BTreeSet<_> = addresses
            .filter(|address| !self.allows(&id.namespace, *address))
            .collect();

        if let Some(service) = &mut service
            && !ignored.is_empty()
        {
            Arc::make_mut(service).retain_endpoints(|address| !ignored.contains(&address));
        }

        self.filtered.services.set(id, service);
        self.filtered
            .ignored_endpoints
            .set(id, ignored.first().copied());
    }

    /// The objects for exports. They can be newer than the Services of the mesh, so their addresses
    /// are checked separately.
    pub fn filter_slices<'b>(&self, objects: &'b LocalObjects) -> Cow<'b, LocalObjects> {
        let mut filtered = Cow::Borrowed(objects);
        for (id, slices) in &objects.slices {
            // Only the first address of an endpoint is used.
            let is_allowed = |endpoint: &Endpoint| {
                let address = endpoint
                    .addresses
                    .first()
                    .and_then(|address| address.parse().ok());
                address.is_none_or(|address| self.allows(&id.namespace, address))
            };

            if slices
                .values()
                .flat_map(|slice| slice.endpoints.iter().flatten())
                .all(is_allowed)
            {
                continue;
            }

            let mut slices = slices.as_ref().clone();
            for endpoints in slices
                .values_mut()
                .filter_map(|slice| Arc::make_mut(slice).endpoints.as_mut())
            {
                endpoints.retain(is_allowed);
            }

            filtered.to_mut().slices.insert(id.clone(), slices.into());
        }

        filtered
    }

    fn allows(&self, namespace: &Namespace, address: IpAddr) -> bool {
        self.owners
            .claim_ip(namespace.as_str(), address, AddressUse::ServiceEndpoint)
            .is_ok()
            || self.root.contains(namespace.as_str())
            || self
                .owners
                .workloads(address)
                .any(|pod| self.is_granted(namespace, pod))
    }

    fn is_granted(&self, namespace: &Namespace, pod: &ObjectKey) -> bool {
        let mut grants = self.grants.group(|key| key.namespace.cmp(&pod.namespace));
        grants.any(|(_, grant)| grant.allows(("", "Service"), namespace, ("", "Pod"), &pod.name))
    }
}

/// For the author of the Service, so it does not name the other namespace.
pub(crate) fn ignored_endpoints_message(first: IpAddr) -> String {
    format!(
        "proxies and exports ignore the endpoints that belong to other namespaces, such as {first}: remove them from the EndpointSlices, \
         or add a ReferenceGrant from the kind Service to the kind Pod in the namespace of the pod"
    )
}

#[cfg(test)]
mod tests {
    use agent_data_plane::sidecars::PortSet;
    use agent_objects::{Document, Kind};
    use federation_model::VipRanges;
    use federation_model::testing::parse;
    use serde_json::json;

    use super::*;
    use crate::cluster::MeshPod;

    #[test]
    fn service_lists_own_granted_and_unowned_addresses() {
        let pod = |namespace: &str, name: &str, address| {
            let pod = MeshPod {
                namespace: parse(namespace),
                service_account: "default".to_owned(),
                addresses: vec![parse(address)],
                labels: Arc::default(),
                workload: Arc::default(),
                inbound_ports: PortSet::all(),
                node: None,
                gateway: None,
                network: None,
                is_in_node_network: false,
                sidecar_killed_at: None,
            };

            (
                ObjectKey {
                    namespace: namespace.into(),
                    name: name.into(),
                },
                Arc::new(pod),
            )
        };

        let pods = [
            pod("shop", "web", "10.1.0.1"),
            pod("shop", "db", "10.1.0.2"),
            pod("team", "new", "10.1.0.3"),
            pod("web", "ended", "10.1.0.3"),
        ];

        let mesh = MeshObjects {
            pods_without_sidecar: pods.into(),
            ..MeshObjects::default()
        };
        let spec = json!({
            "from": [{"group": "", "kind": "Service", "namespace": "team"}], "to": [{"group": "", "kind": "Pod", "name": "web"}],
        });
        let object = json!({"metadata": {"namespace": "shop", "name": "team"}, "spec": spec});
        let document = Document::from_value(&object).unwrap();

        let grants = [(
            document.key().clone(),
            Arc::new(ReferenceGrant::decode(&document).unwrap()),
        )]
        .into();

        let import = parse("shop/web");
        let vip = VipRanges::DEFAULT.nth(0).unwrap();
        let root = parse("root");
        let mut filter = EndpointFilter::new(root);
        filter.update(&mesh, &[(import, vip)].into(), &grants);

        for (namespace, address, expected) in [
            ("team", "10.1.0.1", true),
            ("other", "10.1.0.1", false),
            ("team", "10.1.0.2", false),
            ("team", "::ffff:10.1.0.2", false),
            ("shop", "10.1.0.2", true),
            ("root", "10.1.0.2", true),
            ("team", "10.1.0.3", true),
            ("team", "192.0.2.1", true),
            ("team", &vip.v4.to_string(), false),
        ] {
            assert_eq!(
                filter.allows(&parse(namespace), parse(address)),
                expected,
                "{namespace} {address}"
            );
        }
    }
}
