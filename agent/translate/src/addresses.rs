//! The owners of addresses and names. Each address that a user writes into a ServiceEntry or a WorkloadEntry passes [`AddressOwners::claim`].

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;

use agent_ir::Imports;
use agent_policy::{Domain, ENVOY_ADMIN_PORT};
use federation_model::{Namespace, ServiceId};

use crate::cluster::MeshObjects;

/// What a resource does with an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressUse {
    /// Connections to the address reach the resource: the host or an address of a ServiceEntry.
    Destination,
    /// The proxies of other namespaces connect to this port of the address.
    Endpoint(u16),
    /// It is the address of a virtual machine.
    Machine,
}

/// Why a namespace cannot use an address. The message names no other namespace, because the author of the resource reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Conflict {
    #[error("belongs to a Service")]
    Service,
    #[error("belongs to a pod or a virtual machine")]
    Workload,
    #[error("leads to the pod or the node of each client")]
    Client,
    #[error("has the port {ENVOY_ADMIN_PORT}, and could resolve to the admin interface of a proxy")]
    AdminPort,
}

/// The Services and workloads of the cluster, and its imports.
#[derive(Debug)]
pub(crate) struct AddressOwners<'a> {
    addresses: HashMap<IpAddr, (Conflict, &'a Namespace)>,
    services: BTreeSet<(Domain, &'a ServiceId)>,
}

impl<'a> AddressOwners<'a> {
    pub(crate) fn new(mesh: &'a MeshObjects, imports: &'a Imports) -> Self {
        let mut owners = Self { addresses: HashMap::new(), services: BTreeSet::new() };
        for pod in mesh.pods.values().chain(mesh.pods_without_sidecar.values()).chain(mesh.ambient.values()) {
            owners
                .addresses
                .extend(pod.addresses.iter().map(|address| (*address, (Conflict::Workload, &pod.namespace))));
        }
        let local = mesh.services.iter().map(|(id, service)| (Domain::Cluster, id, &service.addresses));
        let imported = imports.iter().map(|(id, import)| (Domain::Clusterset, &id.service, &import.port.vip));
        for (domain, id, addresses) in local.chain(imported) {
            owners.services.insert((domain, id));
            owners
                .addresses
                .extend(addresses.iter().map(|address| (*address, (Conflict::Service, &id.namespace))));
        }
        owners
    }

    /// Decides whether a resource in `namespace` can use an IP address, a DNS name or a Unix socket.
    pub(crate) fn claim(&self, namespace: &str, address: &str, usage: AddressUse) -> Result<(), Conflict> {
        let Ok(address) = address.parse::<IpAddr>() else {
            return self.claim_name(namespace, address, usage);
        };
        let address = address.to_canonical();
        match (self.addresses.get(&address), usage) {
            (Some((_, owner)), AddressUse::Endpoint(_)) if owner.as_str() == namespace => Ok(()),
            (Some((conflict, _)), _) => Err(*conflict),
            (None, AddressUse::Endpoint(_) | AddressUse::Machine) if is_local(address) => {
                Err(Conflict::Client)
            }
            (None, _) => Ok(()),
        }
    }

    /// The agent does not know what other names resolve to.
    fn claim_name(&self, namespace: &str, name: &str, usage: AddressUse) -> Result<(), Conflict> {
        let is_foreign = |(domain, id): (Domain, ServiceId)| {
            id.namespace.as_str() != namespace && self.services.contains(&(domain, &id))
        };
        match usage {
            AddressUse::Destination if service_named(name).is_some_and(is_foreign) => Err(Conflict::Service),
            AddressUse::Endpoint(_) if name.starts_with("unix://") || name == "localhost" => {
                Err(Conflict::Client)
            }
            AddressUse::Endpoint(ENVOY_ADMIN_PORT) => Err(Conflict::AdminPort),
            _ => Ok(()),
        }
    }
}

/// Whether the address means another host for each client. Cloud providers serve credentials at a link-local address.
fn is_local(address: IpAddr) -> bool {
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_link_local || address.is_loopback() || address.is_unspecified()
}

/// The Service or import with this complete name.
fn service_named(host: &str) -> Option<(Domain, ServiceId)> {
    let mut labels = host.split('.');
    let id = ServiceId { name: labels.next()?.parse().ok()?, namespace: labels.next()?.parse().ok()? };
    let domain = [Domain::Cluster, Domain::Clusterset].into_iter().find(|domain| domain.host(&id) == host)?;
    Some((domain, id))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use federation_model::testing::parse;

    use super::AddressUse::{Destination, Endpoint, Machine};
    use super::*;
    use crate::cluster::MeshService;

    #[test]
    fn namespace_uses_only_its_own_addresses_and_those_without_an_owner() {
        let web = MeshService { addresses: vec![parse("10.96.0.1")], ..MeshService::default() };
        let mesh =
            MeshObjects { services: [(parse("shop/web"), Arc::new(web))].into(), ..MeshObjects::default() };
        let imports = Imports::new();
        let owners = AddressOwners::new(&mesh, &imports);
        for (namespace, address, usage, expected) in [
            ("team", "198.51.100.1", Destination, None),
            ("team", "169.254.169.254", Destination, None),
            ("shop", "10.96.0.1", Destination, Some(Conflict::Service)),
            ("team", "::ffff:10.96.0.1", Destination, Some(Conflict::Service)),
            ("team", "web.shop.svc.cluster.local", Destination, Some(Conflict::Service)),
            ("shop", "web.shop.svc.cluster.local", Destination, None),
            ("team", "web.shop.example.com", Destination, None),
            ("shop", "10.96.0.1", Endpoint(80), None),
            ("team", "10.96.0.1", Endpoint(80), Some(Conflict::Service)),
            ("team", "127.0.0.2", Endpoint(80), Some(Conflict::Client)),
            ("team", "0.0.0.0", Endpoint(80), Some(Conflict::Client)),
            ("team", "::ffff:127.0.0.1", Endpoint(80), Some(Conflict::Client)),
            ("team", "169.254.169.254", Endpoint(80), Some(Conflict::Client)),
            ("team", "unix:///run/agent", Endpoint(80), Some(Conflict::Client)),
            ("team", "api.example.com", Endpoint(15_000), Some(Conflict::AdminPort)),
            ("team", "198.51.100.1", Endpoint(15_000), None),
            ("shop", "10.96.0.1", Machine, Some(Conflict::Service)),
            ("shop", "::1", Machine, Some(Conflict::Client)),
        ] {
            assert_eq!(
                owners.claim(namespace, address, usage).err(),
                expected,
                "{namespace} {address} {usage:?}"
            );
        }
    }
}
