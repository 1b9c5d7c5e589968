//! `EndpointSlice`, as files have it. The `kubernetes` source reads its slices into a smaller type.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::ServiceId;
use k8s_openapi::api::discovery::v1::EndpointSlice;

use crate::{
    Document, FieldPath, Finding, Kind, LocalObjects, ObjectKey, Resource, Stored, checks,
};

/// The label that names the Service of an EndpointSlice.
pub const SERVICE_NAME_LABEL: &str = "kubernetes.io/service-name";

/// The EndpointSlices of one service, by name.
pub type Slices = BTreeMap<String, Arc<EndpointSlice>>;

impl Kind for EndpointSlice {
    const RESOURCE: Resource = Resource::namespaced(
        "discovery.k8s.io",
        &["v1"],
        "EndpointSlice",
        "EndpointSlices",
    );

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let slice: Self = document.parse()?;
        document.namespace()?;
        checks::subdomain(&document.key().name)?;

        let kind = slice.address_type.as_str();
        if !matches!(kind, "IPv4" | "IPv6" | "FQDN") {
            let message = format!(
                "{:?} is not an address type; IPv4, IPv6 and FQDN are",
                checks::short(kind)
            );
            return Err(Finding::new(FieldPath::of(&["addressType"]), message));
        }

        for (index, port) in slice.ports.iter().flatten().enumerate() {
            let path = FieldPath::of(&["ports"]).index(index);
            checks::port(
                path,
                port.port,
                port.protocol.as_deref(),
                port.name.as_deref(),
            )?;
        }

        for (index, endpoint) in slice.endpoints.iter().flatten().enumerate() {
            let path = FieldPath::of(&["endpoints"]).index(index).key("addresses");
            if endpoint.addresses.is_empty() {
                return Err(Finding::new(path, "has no address"));
            }
            for (index, address) in endpoint.addresses.iter().enumerate() {
                checks::address(kind, address, path.clone().index(index))?;
            }
        }

        let labels = FieldPath::of(&["metadata", "labels"]);

        match service_name(&slice) {
            None => {
                let message =
                    format!("has no label {SERVICE_NAME_LABEL}: it belongs to no Service");
                Err(Finding::unused(labels, message))
            }
            name => {
                checks::id::<federation_model::ServiceName>(name, labels.key(SERVICE_NAME_LABEL))
                    .map(|_| slice)
            }
        }
    }
}

fn service_name(slice: &EndpointSlice) -> Option<&str> {
    let name = slice.metadata.labels.as_ref()?.get(SERVICE_NAME_LABEL)?;
    if name.is_empty() {
        return None;
    }

    Some(name)
}

impl Stored for EndpointSlice {
    fn store(self: Arc<Self>, key: &ObjectKey, objects: &mut LocalObjects) -> bool {
        let namespace = key.namespace.parse().ok();
        let name = service_name(&self).and_then(|name| name.parse().ok());
        let (Some(namespace), Some(name)) = (namespace, name) else {
            return false;
        };

        objects.put_slice(&ServiceId { namespace, name }, key.name.as_ref(), self)
    }
}

/// The label that marks a managed EndpointSlice (discovery/v1).
pub const SLICE_MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";

/// The label with the Service that an EndpointSlice belongs to (discovery/v1).
pub const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// The label of the EndpointSlices through which the Services of users fail over.
pub const FAILOVER_ENDPOINTS: &str = "isthmus.dev/failover-endpoints";
