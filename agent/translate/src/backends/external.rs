//! The backends and routes of ServiceEntries.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{ServicePortId, Via};
use agent_ir::{
    Backend, BackendId, Discovery, Endpoint, ExternalPort, Origin, PortEndpoints, Routes, StreamRoute,
    server_name,
};
use agent_policy::{
    Balancing, Client, Domain, EntryPort, ExternalHost, Resolution, StreamRule, TlsMode, WorkloadEntry,
    matches_labels,
};
use federation_model::{AppProtocol, Namespace, ServiceId, SpiffeId};

use super::client_tls::Caller;
use super::with_subsets;
use crate::translator::Context;

/// Connect timeout for servers on the internet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The address of an endpoint that DNS resolves.
const UNRESOLVED: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The declaration of a port that the clients of a namespace use.
pub(crate) fn preferred<'a>(
    all: &'a [Arc<ExternalPort>],
    id: &BackendId,
    client: &Namespace,
) -> Option<&'a Arc<ExternalPort>> {
    let ranked = all
        .iter()
        .filter(|port| port.id.port == id.port)
        .filter_map(|port| Some((port.rank(Some(client))?, port)));
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, port)| port)
}

impl Context<'_> {
    pub(crate) fn external_ports(&self) -> Vec<Arc<ExternalPort>> {
        let hosts =
            self.routing.external.iter().flat_map(|(id, hosts)| hosts.iter().map(move |host| (id, host)));
        hosts
            .flat_map(|(id, host)| {
                host.entry.ports.iter().map(|port| self.external_port(id, host, port).into())
            })
            .collect()
    }

    fn external_port(&self, service: &ServiceId, host: &Arc<ExternalHost>, port: &EntryPort) -> ExternalPort {
        let id = ServicePortId { service: service.clone(), port: port.number };
        let id = BackendId { domain: Domain::External, port: id, subset: None, address: None };
        let hash = self.catalog.hash_key(&id).cloned();
        let routes =
            (port.app != AppProtocol::Tcp).then(|| Routes::new(&id, &host.routes, hash, self.catalog).into());
        let streams = host.streams.iter().filter(|stream| routes.is_none() && stream.has_port(port.number));
        let resolve = |(to, weight): &(_, u32)| {
            (self.catalog.resolve(to, Origin::Service(Domain::External, port.number)).ok(), *weight)
        };
        let streams: Vec<_> = streams
            .map(|StreamRule { source, clients, sni, rule }| StreamRoute {
                source: source.clone(),
                clients: clients.clone(),
                sni: sni.clone(),
                to: rule.to.iter().map(resolve).collect(),
            })
            .collect();
        let has_rule =
            self.routing.destination_rules.usable(host.host.as_str(), &host.namespace).next().is_some();
        let has_endpoints = !host.entry.endpoints.is_empty() || !host.entry.selector.is_empty();
        let is_transparent = !has_rule && !has_endpoints && streams.is_empty() && port.target == port.number;
        let backends =
            self.external_backends(&id, host, port, Client::UNKNOWN).into_iter().map(Arc::new).collect();
        ExternalPort {
            id,
            host: Arc::clone(host),
            port: port.clone(),
            backends,
            routes,
            streams,
            is_transparent,
        }
    }

    /// The backends of a sidecar for a port and its subsets.
    pub(crate) fn external_backends(
        &self,
        id: &BackendId,
        host: &ExternalHost,
        port: &EntryPort,
        client: Client<'_>,
    ) -> Vec<Backend> {
        let ids = self
            .catalog
            .get(id.domain, &id.port.service)
            .into_iter()
            .flat_map(|entry| with_subsets(id, entry));
        ids.filter_map(|id| self.external_backend(id, host, port, client, Caller::Sidecar)).collect()
    }

    /// The endpoints that the ServiceEntry lists or selects, or else its host.
    fn external_endpoints(
        &self,
        ExternalHost { host, namespace, entry, workloads, .. }: &ExternalHost,
    ) -> Vec<WorkloadEntry> {
        let endpoint = |address, labels| WorkloadEntry {
            address,
            ports: BTreeMap::new(),
            labels,
            weight: 1,
            service_account: None,
            machine: None,
            created: String::new(),
        };
        let is_usable = |workload: &&WorkloadEntry| {
            entry.resolution != Resolution::Static || workload.address.parse::<IpAddr>().is_ok()
        };
        let workloads = workloads.iter().map(AsRef::as_ref).filter(is_usable);
        let mut endpoints: Vec<_> = entry.endpoints.iter().chain(workloads).cloned().collect();
        if !entry.selector.is_empty() {
            let pods = self.workloads.peers().filter(|(_, pod)| {
                pod.namespace == *namespace && matches_labels(&entry.selector, &pod.labels)
            });
            endpoints.extend(
                pods.map(|(address, pod)| endpoint(address.to_string(), pod.labels.as_ref().clone())),
            );
        } else if endpoints.is_empty() && matches!(entry.resolution, Resolution::Dns | Resolution::DnsFirst) {
            endpoints.push(endpoint(host.to_string(), BTreeMap::new()));
        }
        endpoints
    }

    pub(crate) fn external_backend(
        &self,
        id: BackendId,
        host: &ExternalHost,
        port: &EntryPort,
        client: Client<'_>,
        caller: Caller,
    ) -> Option<Backend> {
        let entry = &host.entry;
        let super::AppliedRule { mut policy, subset, mut sources } =
            self.rule_for(&id, &host.namespace, client)?;
        sources.insert(0, host.source.clone());
        let mut endpoints = self.external_endpoints(host);
        endpoints.retain(|endpoint| subset.is_none_or(|subset| subset.selects(&endpoint.labels)));
        if let Some(TlsMode::Server(tls)) = &mut policy.tls
            && tls.names.is_empty()
            && !entry.is_internal
        {
            tls.names = entry.names.iter().cloned().collect();
        }
        let discovery = match entry.resolution {
            _ if policy.balancing == Some(Balancing::Passthrough) => {
                Discovery::OriginalDestination(port.target)
            }
            Resolution::Static => endpoints
                .first()
                .and_then(WorkloadEntry::socket)
                .map_or(Discovery::Static, |path| Discovery::Socket(path.to_owned())),
            Resolution::Original => Discovery::OriginalDestination(port.target),
            resolution => Discovery::Dns {
                hosts: endpoints.iter().map(|endpoint| endpoint.address.clone()).collect(),
                first_only: resolution == Resolution::DnsFirst,
            },
        };
        let vip = if id.subset.is_none() { entry.single_addresses().collect() } else { Vec::new() };
        let targets = endpoints.iter().map(|endpoint| self.external_target(host, port, endpoint)).collect();
        let port =
            PortEndpoints { vip, connect_timeout: CONNECT_TIMEOUT, ..PortEndpoints::new(port.app, targets) };
        let mut backend = Backend { discovery, sources, ..Backend::new(id, port, policy) };
        self.apply_connection_settings(&mut backend, &host.namespace, client, caller);
        Some(backend)
    }

    fn external_target(
        &self,
        ExternalHost { host, namespace, entry, .. }: &ExternalHost,
        port: &EntryPort,
        endpoint: &WorkloadEntry,
    ) -> Endpoint {
        let number = endpoint.ports.get(&port.name).unwrap_or(&port.target).get();
        let address = SocketAddr::new(endpoint.address.parse().unwrap_or(UNRESOLVED), number);
        let pod = self.workloads.at(address.ip()).filter(|pod| pod.mtls_accepted.contains(number));
        let ids: Vec<SpiffeId> = match (pod, &endpoint.service_account) {
            _ if !entry.is_internal || entry.resolution != Resolution::Static => Vec::new(),
            (Some(pod), _) => vec![pod.id.clone()],
            (None, Some(account)) => {
                SpiffeId::workload(&self.clusterset.trust.trust_domain, namespace, account)
                    .into_iter()
                    .collect()
            }
            (None, None) => entry.names.iter().filter_map(|name| name.parse().ok()).collect(),
        };
        let via = Via::sidecar(port.number.get(), server_name(pod, host), ids);
        Endpoint {
            weight: endpoint.weight,
            ..Endpoint::new(address, self.clusterset.trust.cluster.clone(), via)
        }
    }
}
