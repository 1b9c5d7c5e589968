//! The owners of addresses and names. Each address that a user writes into a ServiceEntry, a
//! WorkloadEntry or an EndpointSlice passes [`AddressOwners::claim`].

use std::collections::BTreeSet;
use std::net::IpAddr;

use agent_ir::Imports;
use agent_objects::ObjectKey;
use agent_policy::{ClusterDomain, Domain, ENVOY_ADMIN_PORT};
use federation_model::ServiceId;

use crate::cluster::MeshObjects;

/// What a resource does with an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AddressUse {
    /// Connections to the address reach the resource: the host or an address of a ServiceEntry.
    Destination,
    /// The proxies of other namespaces connect to this port of the address.
    Endpoint(u16),
    /// An EndpointSlice lists it. The API server rejects loopback and link-local addresses there.
    ServiceEndpoint,
    /// It is the address of a virtual machine.
    Machine,
}

/// Why a namespace cannot use an address. The message names no other namespace, because the author
/// of the resource reads it.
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

#[derive(Debug, Clone, Copy)]
enum Owner<'a> {
    Service(&'a ServiceId),
    Workload(&'a ObjectKey),
}

/// The Services and workloads of the cluster, and its imports.
#[derive(Debug)]
pub(crate) struct AddressOwners<'a> {
    /// Sorted. An address has two owners while the status of a pod that has ended still lists it.
    addresses: Vec<(IpAddr, Owner<'a>)>,
    services: BTreeSet<(Domain, &'a ServiceId)>,
}

impl<'a> AddressOwners<'a> {
    pub(crate) fn new(mesh: &'a MeshObjects, imports: &'a Imports) -> Self {
        let vips = imports
            .iter()
            .map(|(id, import)| (&id.service, import.port.vip.iter().copied()));
        Self::with_vips(mesh, vips)
    }

    /// For steps that precede the plan of the imports.
    pub(crate) fn with_vips(
        mesh: &'a MeshObjects,
        vips: impl Iterator<Item = (&'a ServiceId, impl IntoIterator<Item = IpAddr>)>,
    ) -> Self {
        let mut addresses = Vec::new();

        let mut services = BTreeSet::new();
        for (id, service) in mesh.services_with_ports() {
            services.insert((Domain::Cluster, id));
            addresses.extend(
                service
                    .addresses
                    .iter()
                    .map(|address| (*address, Owner::Service(id))),
            );
        }

        for (id, cluster_ips) in &mesh.derived_services {
            addresses.extend(
                cluster_ips
                    .iter()
                    .map(|address| (*address, Owner::Service(id))),
            );
        }

        for (id, vips) in vips {
            services.insert((Domain::Clusterset, id));
            addresses.extend(
                vips.into_iter()
                    .map(|address| (address, Owner::Service(id))),
            );
        }

        for (key, pod) in mesh
            .pods
            .iter()
            .chain(&mesh.pods_without_sidecar)
            .chain(&mesh.ambient)
        {
            addresses.extend(
                pod.addresses
                    .iter()
                    .map(|address| (*address, Owner::Workload(key))),
            );
        }

        addresses.sort_by_key(|(address, _)| *address);
        Self {
            addresses,
            services,
        }
    }

    /// Decides whether a resource in `namespace` can use an IP address, a DNS name or a Unix
    /// socket.
    pub(crate) fn claim(
        &self,
        namespace: &str,
        address: &str,
        usage: AddressUse,
        cluster_domain: &ClusterDomain,
    ) -> Result<(), Conflict> {
        match address.parse() {
            Ok(address) => self.claim_ip(namespace, address, usage),
            Err(_) => self.claim_name(namespace, address, usage, cluster_domain),
        }
    }

    /// [`Self::claim`] for an address that is already parsed.
    pub(crate) fn claim_ip(
        &self,
        namespace: &str,
        address: IpAddr,
        usage: AddressUse,
    ) -> Result<(), Conflict> {
        let is_own = |owner| match owner {
            Owner::Service(id) => id.namespace.as_str() == namespace,
            Owner::Workload(key) => *key.namespace == *namespace,
        };

        match (self.owners(address).next(), usage) {
            (_, AddressUse::Endpoint(_) | AddressUse::ServiceEndpoint)
                if self.owners(address).any(is_own) =>
            {
                Ok(())
            }
            (Some(Owner::Service(_)), _) => Err(Conflict::Service),
            (Some(Owner::Workload(_)), _) => Err(Conflict::Workload),
            (None, AddressUse::Endpoint(_) | AddressUse::Machine)
                if is_local(address.to_canonical()) =>
            {
                Err(Conflict::Client)
            }
            (None, _) => Ok(()),
        }
    }

    /// The pods and virtual machines with this address.
    pub(crate) fn workloads(&self, address: IpAddr) -> impl Iterator<Item = &'a ObjectKey> {
        self.owners(address).filter_map(|owner| match owner {
            Owner::Workload(key) => Some(key),
            Owner::Service(_) => None,
        })
    }

    fn owners(&self, address: IpAddr) -> impl Iterator<Item = Owner<'a>> {
        let address = address.to_canonical();
        let first = self
            .addresses
            .partition_point(|(other, _)| *other < address);
        let following = self.addresses.get(first..).unwrap_or_default();
        following
            .iter()
            .take_while(move |(other, _)| *other == address)
            .map(|(_, owner)| *owner)
    }

    /// The agent does not know what other names resolve to.
    fn claim_name(
        &self,
        namespace: &str,
        name: &str,
        usage: AddressUse,
        cluster_domain: &ClusterDomain,
    ) -> Result<(), Conflict> {
        let is_foreign = |(domain, id): (Domain, ServiceId)| {
            id.namespace.as_str() != namespace && self.services.contains(&(domain, &id))
        };

        match usage {
            AddressUse::Destination
                if service_named(name, cluster_domain).is_some_and(is_foreign) =>
            {
                Err(Conflict::Service)
            }
            AddressUse::Endpoint(_) if name.starts_with("unix://") || name == "localhost" => {
                Err(Conflict::Client)
            }
            AddressUse::Endpoint(ENVOY_ADMIN_PORT) => Err(Conflict::AdminPort),
            _ => Ok(()),
        }
    }
}

/// Whether the address means another host for each client. Cloud providers serve credentials at a
/// link-local address.
fn is_local(address: IpAddr) -> bool {
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_link_local || address.is_loopback() || address.is_unspecified()
}

/// The Service or import with this complete name.
pub(crate) fn service_named(
    host: &str,
    cluster_domain: &ClusterDomain,
) -> Option<(Domain, ServiceId)> {
    let mut labels = host.split('.');
    let id = ServiceId {
        name: labels.next()?.parse().ok()?,
        namespace: labels.next()?.parse().ok()?,
    };
    let domain = [Domain::Cluster, Domain::Clusterset]
        .into_iter()
        .find(|domain| domain.host(&id, cluster_domain) == host)?;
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
        let web = MeshService {
            addresses: vec![parse("10.96.0.1")],
            ..MeshService::default()
        };

        let mesh = MeshObjects {
            services: [(parse("shop/web"), Arc::new(web))].into(),
            derived_services: [(parse("shop/api-clusterset"), vec![parse("10.96.0.2")])].into(),
            ..MeshObjects::default()
        };

        let imports = Imports::new();
        let owners = AddressOwners::new(&mesh, &imports);

        for (namespace, address, usage, expected) in [
            ("team", "198.51.100.1", Destination, None),
            ("team", "169.254.169.254", Destination, None),
            ("shop", "10.96.0.1", Destination, Some(Conflict::Service)),
            (
                "team",
                "::ffff:10.96.0.1",
                Destination,
                Some(Conflict::Service),
            ),
            (
                "team",
                "web.shop.svc.cluster.local",
                Destination,
                Some(Conflict::Service),
            ),
            ("shop", "web.shop.svc.cluster.local", Destination, None),
            ("team", "web.shop.example.com", Destination, None),
            ("shop", "10.96.0.1", Endpoint(80), None),
            ("team", "10.96.0.1", Endpoint(80), Some(Conflict::Service)),
            ("team", "10.96.0.2", Destination, Some(Conflict::Service)),
            ("team", "10.96.0.2", Endpoint(80), Some(Conflict::Service)),
            ("team", "127.0.0.2", Endpoint(80), Some(Conflict::Client)),
            ("team", "0.0.0.0", Endpoint(80), Some(Conflict::Client)),
            (
                "team",
                "::ffff:127.0.0.1",
                Endpoint(80),
                Some(Conflict::Client),
            ),
            (
                "team",
                "169.254.169.254",
                Endpoint(80),
                Some(Conflict::Client),
            ),
            (
                "team",
                "unix:///run/agent",
                Endpoint(80),
                Some(Conflict::Client),
            ),
            (
                "team",
                "api.example.com",
                Endpoint(15_000),
                Some(Conflict::AdminPort),
            ),
            ("team", "198.51.100.1", Endpoint(15_000), None),
            ("shop", "10.96.0.1", Machine, Some(Conflict::Service)),
            ("shop", "::1", Machine, Some(Conflict::Client)),
        ] {
            assert_eq!(
                owners
                    .claim(namespace, address, usage, &ClusterDomain::default())
                    .err(),
                expected,
                "{namespace} {address} {usage:?}"
            );
        }
    }
}
