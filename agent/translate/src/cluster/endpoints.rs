//! Removes the pods and Services of other namespaces from the endpoints of a Service, unless a
//! ReferenceGrant allows the pod.
//!
//! Only the address decides, because a user can write all other fields and the labels of an
//! EndpointSlice. So a pod also gets no traffic from an outdated slice that lists its reused
//! address.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, ReferenceGrant, Table};
use agent_policy::RootNamespaces;
use federation_model::{Namespace, ServiceId, Vip};
use k8s_openapi::api::discovery::v1::Endpoint;

use super::MeshObjects;
use crate::addresses::{AddressOwners, AddressUse};

/// Decides which addresses the EndpointSlices of a namespace can list.
#[derive(Debug)]
pub struct EndpointFilter<'a> {
    mesh: &'a MeshObjects,
    owners: AddressOwners<'a>,
    grants: &'a Table<ReferenceGrant>,
    root: &'a RootNamespaces,
}

impl<'a> EndpointFilter<'a> {
    /// `mesh` must not contain virtual machines yet. Any namespace can register one with any
    /// address, which would then remove the external endpoints of other namespaces.
    pub fn new(
        mesh: &'a MeshObjects,
        vips: impl IntoIterator<Item = (&'a ServiceId, &'a Vip)>,
        grants: &'a Table<ReferenceGrant>,
        root: &'a RootNamespaces,
    ) -> Self {
        let vips = vips.into_iter().map(|(id, vip)| (id, vip.addresses()));
        Self {
            mesh,
            owners: AddressOwners::with_vips(mesh, vips),
            grants,
            root,
        }
    }

    /// The objects for proxies, with [`MeshObjects::ignored_endpoints`].
    pub fn filter_services(&self) -> MeshObjects {
        let mut mesh = self.mesh.clone();
        for (id, service) in &mut mesh.services {
            let ports = service.ports.iter().chain(&service.udp);
            let addresses = ports
                .flat_map(|port| port.endpoints.iter().chain(&port.unready))
                .map(SocketAddr::ip);

            let ignored: BTreeSet<_> = addresses
                .filter(|address| !self.allows(&id.namespace, *address))
                .collect();
            let Some(first) = ignored.first() else {
                continue;
            };

            mesh.ignored_endpoints.insert(id.clone(), *first);
            let service = Arc::make_mut(service);
            for port in service.ports.iter_mut().chain(&mut service.udp) {
                port.endpoints
                    .retain(|endpoint| !ignored.contains(&endpoint.ip()));
                port.unready
                    .retain(|endpoint| !ignored.contains(&endpoint.ip()));
            }
        }

        mesh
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
        let first = ObjectKey {
            name: "".into(),
            ..pod.clone()
        };
        let mut grants = self
            .grants
            .range(first..)
            .take_while(|(key, _)| key.namespace == pod.namespace);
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
        let filter = EndpointFilter::new(&mesh, [(&import, &vip)], &grants, &root);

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
