//! `parentRefs`: Gateways, and the services whose requests follow the rules, with their clients.

use std::num::NonZeroU16;

use agent_policy::{Clients, Domain, Hostname, Parent, ServiceRef};
use federation_model::{Namespace, ServiceId, ServiceName};
use serde::{Deserialize, Serialize};

use super::GROUP;
use crate::{FieldPath, Finding, checks};

const ISTIO_GROUP: &str = "networking.istio.io";

/// An entry of `spec.parentRefs`, as written. The status repeats it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ParentRef {
    /// The API group; `None`: that of the Gateway API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// `None`: `Gateway`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// `None`: that of the route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Namespace>,
    /// The name of the parent.
    pub name: String,
    /// The listener of a Gateway. Not supported for services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub section_name: Option<String>,
    /// `None`: all ports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<NonZeroU16>,
}

/// The DNS domain of a referenced object; `None` if it is not a service. Guides also write the core
/// group as `core`.
fn domain(group: &str, kind: &str) -> Option<Domain> {
    match (group, kind) {
        ("" | "core", "Service") => Some(Domain::Cluster),
        ("multicluster.x-k8s.io", "ServiceImport") => Some(Domain::Clusterset),
        _ => None,
    }
}

/// The service of a backend reference; `None` if its kind is not supported. Errors describe the
/// name.
pub(super) fn backend(group: &str, kind: &str, name: &str) -> Result<Option<BackendName>, String> {
    if (group, kind) == (ISTIO_GROUP, "Hostname") {
        let id = Hostname::try_from(name.to_owned())
            .ok()
            .and_then(|host| host.id());
        return id
            .map(|id| Some(BackendName::External(id)))
            .ok_or_else(|| "name is not a complete DNS name".to_owned());
    }

    let Some(domain) = domain(group, kind) else {
        return Ok(None);
    };

    name.parse()
        .map(|name| Some(BackendName::Service(domain, name)))
        .map_err(|error| error.to_string())
}

/// What a backend reference names.
#[derive(Debug)]
pub(super) enum BackendName {
    Service(Domain, ServiceName),
    External(ServiceId),
}

impl BackendName {
    pub(super) fn in_namespace(self, namespace: Namespace) -> ServiceRef {
        match self {
            Self::Service(domain, name) => ServiceRef {
                id: ServiceId { namespace, name },
                domain: Some(domain),
            },
            Self::External(id) => ServiceRef {
                id,
                domain: Some(Domain::External),
            },
        }
    }
}

impl ParentRef {
    pub(super) fn is_service_entry(&self) -> bool {
        (self.group.as_deref(), self.kind.as_deref()) == (Some(ISTIO_GROUP), Some("ServiceEntry"))
    }

    /// Whether it has listeners: a Gateway or a ListenerSet.
    pub(super) fn is_gateway(&self) -> bool {
        self.group.as_deref().is_none_or(|group| group == GROUP)
            && matches!(self.kind.as_deref(), None | Some("Gateway" | "ListenerSet"))
    }

    /// The service; `None` if the parent is something else, such as a Gateway.
    pub(super) fn service(
        &self,
        own: &Namespace,
        field: &FieldPath,
    ) -> Result<Option<Parent>, Finding> {
        let group = self.group.as_deref().unwrap_or(GROUP);

        let kind = self.kind.as_deref().unwrap_or("Gateway");
        let Some(domain) = domain(group, kind) else {
            // The default group makes a Service without a group look like a parent of another
            // implementation.
            return match (group, kind) {
                (GROUP, "Service") => Err(Finding::new(
                    field.clone().key("group"),
                    "must be \"\" if the kind is Service",
                )),
                (GROUP, "ServiceImport") => {
                    let message = "must be multicluster.x-k8s.io if the kind is ServiceImport";
                    Err(Finding::new(field.clone().key("group"), message))
                }
                _ => Ok(None),
            };
        };

        if self.section_name.is_some() {
            let message = "is not supported for services; use port";
            return Err(Finding::new(field.clone().key("sectionName"), message));
        }

        let name = checks::id(Some(&self.name), field.clone().key("name"))?;
        let id = ServiceId {
            namespace: self.namespace.as_ref().unwrap_or(own).clone(),
            name,
        };

        Ok(Some(Parent {
            service: ServiceRef {
                id,
                domain: Some(domain),
            },
            port: self.port,
        }))
    }
}

/// The parents that are services, and the clients to which the rules apply.
pub(super) fn services(
    refs: &[ParentRef],
    own: &Namespace,
) -> Result<(Vec<Parent>, Clients), Finding> {
    let field = FieldPath::of(&["spec", "parentRefs"]);
    let service = |(index, parent): (usize, &ParentRef)| {
        parent.service(own, &field.clone().index(index)).transpose()
    };

    let parents: Vec<Parent> = refs
        .iter()
        .enumerate()
        .filter_map(service)
        .collect::<Result<_, _>>()?;

    // A route must not change the requests of clients in other namespaces to services that are not
    // in its own.
    let is_local = parents
        .iter()
        .all(|parent| parent.service.id.namespace == *own);

    let clients = if is_local {
        Clients::All
    } else {
        Clients::In([own.clone()].into())
    };
    Ok((parents, clients))
}
