//! Resolves the destination of a route to a backend. Proxies, statuses and diagnostics all use this
//! one function.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_policy::{ClusterDomain, Destination, Domain, ExternalHost, HashKey, ServiceRef};
use federation_model::{AppProtocol, Namespace, ServiceId, ServiceName};

use crate::{BackendId, ClientHashing};

/// All services, without their endpoints.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalog {
    pub services: BTreeMap<(Domain, ServiceId), CatalogEntry>,
    pub cluster_domain: ClusterDomain,
    pub import_services: ImportServices,
}

/// The derived Services, such as `web-clusterset`, each with the name of its import.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImportServices(pub BTreeMap<ServiceId, ServiceName>);

impl ImportServices {
    /// The import that a resource means, if it names a derived Service.
    pub fn import(&self, service: &ServiceRef) -> Option<ServiceRef> {
        if !matches!(service.domain, None | Some(Domain::Cluster)) {
            return None;
        }

        Some(ServiceRef {
            id: self.import_id(&service.id)?,
            domain: Some(Domain::Clusterset),
        })
    }

    /// The import of a derived Service.
    pub fn import_id(&self, service: &ServiceId) -> Option<ServiceId> {
        Some(ServiceId {
            name: self.0.get(service)?.clone(),
            namespace: service.namespace.clone(),
        })
    }
}

/// A local, imported or external service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CatalogEntry {
    /// Its cluster IPs or VIPs.
    pub addresses: Vec<IpAddr>,
    /// Its TCP ports.
    pub tcp: BTreeMap<NonZeroU16, AppProtocol>,
    /// The UDP ports that an ingress gateway can use.
    pub udp: BTreeSet<NonZeroU16>,
    /// The subsets that the DestinationRule of any client defines.
    pub subsets: BTreeSet<String>,
    /// Whether it has session affinity.
    pub sticky: bool,
    /// Whether its endpoints can be in other clusters.
    pub spans_clusters: bool,
    /// The ports whose endpoints stay local nevertheless.
    pub local_ports: BTreeSet<NonZeroU16>,
    /// The keys for consistent hashing that the DestinationRule for all clients sets, by port and
    /// subset.
    pub hash_keys: BTreeMap<(NonZeroU16, Option<String>), HashKey>,
    /// Set if some clients can have other keys.
    pub client_hashing: Option<Arc<ClientHashing>>,
    /// The declarations of an external service, the oldest first.
    pub hosts: Vec<Arc<ExternalHost>>,
}

/// What a route is attached to. It supplies the domain and port that a destination omits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// A port of a service.
    Service(Domain, NonZeroU16),
    /// A TCP listener of an ingress gateway.
    Ingress,
    /// A UDP listener of an ingress gateway.
    IngressUdp,
}

/// Why a destination has no backend. Later variants are closer to a match.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unresolved {
    /// There is no such service.
    Service,
    /// The service has only these ports. If the destination names none, it is ambiguous.
    Port(BTreeSet<NonZeroU16>),
    /// No DestinationRule defines the subset.
    Subset,
}

impl Catalog {
    /// A service.
    pub fn get(&self, domain: Domain, id: &ServiceId) -> Option<&CatalogEntry> {
        self.services.get(&(domain, id.clone()))
    }

    /// The TCP ports of local and imported services, in the order of their ids.
    pub fn ports(&self) -> impl Iterator<Item = (BackendId, AppProtocol, &CatalogEntry)> {
        let services = self
            .services
            .iter()
            .filter(|((domain, _), _)| *domain != Domain::External);

        services.flat_map(move |((domain, service), entry)| {
            entry.tcp.iter().map(move |(port, app)| {
                (
                    self.backend_id(entry, *domain, service, *port, None),
                    *app,
                    entry,
                )
            })
        })
    }

    /// The TCP ports of the local Service and of the import with one name.
    pub fn ports_of<'a>(&'a self, service: &'a ServiceId) -> impl Iterator<Item = BackendId> {
        let entries = [Domain::Cluster, Domain::Clusterset]
            .into_iter()
            .filter_map(|domain| Some((domain, self.get(domain, service)?)));

        entries.flat_map(move |(domain, entry)| {
            let ports = entry.tcp.keys();
            ports.map(move |port| self.backend_id(entry, domain, service, *port, None))
        })
    }

    /// The backend of a destination.
    ///
    /// # Errors
    /// If there is none. Its share of the requests then fails.
    pub fn resolve(&self, to: &Destination, origin: Origin) -> Result<BackendId, Unresolved> {
        if let Some(service) = self.import_services.import(&to.service) {
            let import = Destination {
                service,
                ..to.clone()
            };
            return self.resolve(&import, origin);
        }

        // `example.com` can be an external service, and `web` is a Service also in the routes of an
        // external one.
        let domains: &[Domain] = match (to.service.domain, origin) {
            (Some(Domain::Cluster), _) if self.get(Domain::Cluster, &to.service.id).is_none() => {
                &[Domain::External]
            }
            (Some(domain), _) => &[domain],
            (None, Origin::Service(Domain::External, _)) => {
                &[Domain::External, Domain::Cluster, Domain::Clusterset]
            }
            (None, Origin::Service(domain, _)) => &[domain, Domain::External],
            (None, _) => &[Domain::Cluster, Domain::External],
        };

        // The ServiceEntries of other namespaces come last. They can apply if they belong to the
        // client or the gateway.
        let in_scope = domains
            .iter()
            .map(|domain| (*domain, to.route_namespace.as_ref()));

        let others = if domains.contains(&Domain::External) {
            Some((Domain::External, None))
        } else {
            None
        };

        let mut closest = Unresolved::Service;
        for (domain, namespace) in in_scope.chain(others) {
            match self.resolve_in(domain, to, origin, namespace) {
                Ok(id) => return Ok(id),
                Err(reason) => closest = closest.max(reason),
            }
        }

        Err(closest)
    }

    /// Whether a backend is a Service, or the routes of a namespace have a ServiceEntry for it.
    pub fn is_visible(&self, id: &BackendId, namespace: &Namespace) -> bool {
        let mut hosts = self
            .get(id.domain, &id.port.service)
            .into_iter()
            .flat_map(|entry| &entry.hosts);
        id.domain != Domain::External
            || hosts.any(|host| host.is_visible_to_routes(namespace) && host.has_port(id.port.port))
    }

    /// The key for consistent hashing that the DestinationRule for all clients sets for a backend.
    pub fn hash_key(&self, id: &BackendId) -> Option<&HashKey> {
        self.get(id.domain, &id.port.service)?
            .hash_keys
            .get(&(id.port.port, id.subset.clone()))
    }

    /// The backend of an authorizer or a collector: a local Service, or else an imported one.
    pub fn provider(&self, ServicePortId { service, port }: &ServicePortId) -> Option<BackendId> {
        let find = |domain, service: &ServiceId| {
            let entry = self
                .get(domain, service)
                .filter(|entry| entry.tcp.contains_key(port))?;
            Some(self.backend_id(entry, domain, service, *port, None))
        };

        find(Domain::Cluster, service)
            .or_else(|| find(Domain::Clusterset, service))
            .or_else(|| {
                find(
                    Domain::Clusterset,
                    &self.import_services.import_id(service)?,
                )
            })
    }

    /// With a namespace, only the ServiceEntries that its routes can name count.
    fn resolve_in(
        &self,
        domain: Domain,
        to: &Destination,
        origin: Origin,
        namespace: Option<&Namespace>,
    ) -> Result<BackendId, Unresolved> {
        let id = if domain == Domain::External {
            to.service.external_id(&self.cluster_domain)
        } else {
            Some(to.service.id.clone())
        };

        let id = id.ok_or(Unresolved::Service)?;
        let entry = self.get(domain, &id).ok_or(Unresolved::Service)?;

        let ports = match namespace {
            _ if origin == Origin::IngressUdp => entry.udp.clone(),
            Some(namespace) if domain == Domain::External => {
                let hosts = entry
                    .hosts
                    .iter()
                    .filter(|host| host.is_visible_to_routes(namespace));
                hosts
                    .flat_map(|host| &host.entry.ports)
                    .map(|port| port.number)
                    .collect()
            }
            _ => entry.tcp.keys().copied().collect(),
        };

        let port = match (to.port, origin) {
            (Some(port), _) => ports.get(&port),
            (None, _) if ports.len() == 1 => ports.first(),
            (None, Origin::Service(_, requested)) => ports.get(&requested),
            (None, _) => None,
        };

        let port = port.copied().ok_or(Unresolved::Port(ports))?;
        if to
            .subset
            .as_ref()
            .is_some_and(|subset| !entry.subsets.contains(subset))
        {
            return Err(Unresolved::Subset);
        }

        let mut id = self.backend_id(entry, domain, &id, port, to.subset.clone());

        // The routes of a Service also apply to clients that do not get the ServiceEntries of its
        // namespace.
        if matches!(
            origin,
            Origin::Service(Domain::Cluster | Domain::Clusterset, _)
        ) {
            let mut own = entry
                .hosts
                .iter()
                .filter(|host| Some(&host.namespace) == namespace);
            if own.any(|host| host.serves_other_clients() && host.has_port(port)) {
                id.entry_namespace = namespace.cloned();
            }
        }

        Ok(id)
    }

    fn backend_id(
        &self,
        entry: &CatalogEntry,
        domain: Domain,
        service: &ServiceId,
        port: NonZeroU16,
        subset: Option<String>,
    ) -> BackendId {
        BackendId {
            domain,
            port: ServicePortId {
                service: service.clone(),
                port,
            },
            subset,
            address: entry.addresses.first().copied(),
            entry_namespace: None,
            cluster_domain: match domain {
                Domain::Cluster => self.cluster_domain.clone(),
                Domain::Clusterset | Domain::External => ClusterDomain::default(),
            },
        }
    }
}
