//! The backends and routes of ServiceEntries.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_ir::{Backend, BackendId, Discovery, ExternalPort, Routes};
use agent_policy::{Domain, EntryPort, ExternalHost, Resolution, TlsMode, WorkloadEntry, matches_labels};
use federation_model::data_plane::{AppProtocol, EgressListener, ServicePortId, Target, Via};
use federation_model::{ServiceId, SpiffeId};

use super::Context;
use super::backends::traffic_policy;

/// Connect timeout for servers on the internet.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The address of an endpoint that DNS resolves.
const UNRESOLVED: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

impl Context<'_> {
    pub(super) fn external_ports(&self) -> Vec<Arc<ExternalPort>> {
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
        let endpoints = self.external_endpoints(host);
        let all = self.external_backend(id.clone(), host, port, endpoints.iter().collect());
        let routes = (port.app != AppProtocol::Tcp)
            .then(|| Routes::new(&id, &host.routes, all.hash_key(), self.catalog).into());
        let subsets = host.rule.iter().flat_map(|rule| &rule.subsets).map(|(name, subset)| {
            let selected = endpoints.iter().filter(|endpoint| subset.selects(&endpoint.labels)).collect();
            self.external_backend(
                BackendId { subset: Some(name.clone()), ..id.clone() },
                host,
                port,
                selected,
            )
        });
        let backends = [all].into_iter().chain(subsets).map(Arc::new).collect();
        ExternalPort { id, host: Arc::clone(host), port: port.clone(), backends, routes }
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
        };
        let is_usable = |workload: &&WorkloadEntry| {
            entry.resolution != Resolution::Static || workload.address.parse::<IpAddr>().is_ok()
        };
        let workloads = workloads.iter().map(AsRef::as_ref).filter(is_usable);
        let mut endpoints: Vec<_> = entry.endpoints.iter().chain(workloads).cloned().collect();
        if !entry.selector.is_empty() {
            let pods = self.workloads.pods.iter().filter(|(_, pod)| {
                pod.id.namespace() == Some(namespace.as_str()) && matches_labels(&entry.selector, &pod.labels)
            });
            endpoints.extend(
                pods.map(|(address, pod)| endpoint(address.to_string(), pod.labels.as_ref().clone())),
            );
        } else if endpoints.is_empty() && entry.resolution != Resolution::Original {
            endpoints.push(endpoint(host.to_string(), BTreeMap::new()));
        }
        endpoints
    }

    fn external_backend(
        &self,
        id: BackendId,
        host: &ExternalHost,
        port: &EntryPort,
        endpoints: Vec<&WorkloadEntry>,
    ) -> Backend {
        let entry = &host.entry;
        let mut policy = traffic_policy(host.rule.as_deref(), &id);
        if let Some(TlsMode::Server(tls)) = &mut policy.tls
            && tls.names.is_empty()
            && !entry.is_internal
        {
            tls.names = entry.names.iter().cloned().collect();
        }
        let discovery = match entry.resolution {
            Resolution::Static => Discovery::Static,
            Resolution::Original => Discovery::OriginalDestination(port.target),
            resolution => Discovery::Dns {
                hosts: endpoints.iter().map(|endpoint| endpoint.address.clone()).collect(),
                first_only: resolution == Resolution::DnsFirst,
            },
        };
        let is_single = |(address, length): &&(IpAddr, u8)| {
            id.subset.is_none() && *length == if address.is_ipv4() { 32 } else { 128 }
        };
        let vip = entry.addresses.iter().filter(is_single).map(|(address, _)| *address).collect();
        let targets =
            endpoints.into_iter().map(|endpoint| self.external_target(host, port, endpoint)).collect();
        let port = EgressListener {
            vip,
            connect_timeout: CONNECT_TIMEOUT,
            ..EgressListener::new(port.app, targets)
        };
        Backend { discovery, ..Backend::new(id, port, policy) }
    }

    fn external_target(
        &self,
        ExternalHost { host, namespace, entry, .. }: &ExternalHost,
        port: &EntryPort,
        endpoint: &WorkloadEntry,
    ) -> Target {
        let number = endpoint.ports.get(&port.name).unwrap_or(&port.target).get();
        let address = SocketAddr::new(endpoint.address.parse().unwrap_or(UNRESOLVED), number);
        let pod = self.workloads.pods.get(&address.ip()).filter(|pod| pod.mtls.contains(number));
        let ids: Vec<SpiffeId> = match (pod, &endpoint.service_account) {
            _ if !entry.is_internal || entry.resolution != Resolution::Static => Vec::new(),
            (Some(pod), _) => vec![pod.id.clone()],
            (None, Some(account)) => {
                SpiffeId::workload(&self.federation.trust_domain, namespace, account).into_iter().collect()
            }
            (None, None) => entry.names.iter().filter_map(|name| name.parse().ok()).collect(),
        };
        let via = Via::sidecar(port.number.get(), host, ids);
        Target { weight: endpoint.weight, ..Target::new(address, self.federation.cluster.clone(), via) }
    }
}
