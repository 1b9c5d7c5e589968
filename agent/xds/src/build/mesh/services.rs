//! The clusters of all services and their subsets.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_policy::{Balancing, Destination, Domain, HashKey, Subset, TlsMode, TrafficPolicy};
use federation_model::ServiceId;
use federation_model::data_plane::{
    AppProtocol, EgressListener, HTTP_ALPN, ServicePortId, Target, TargetGroup, Via,
};
use federation_model::sidecars::MeshPeer;

use super::Endpoints;
use crate::build::destination::Protocol;
use crate::build::{cluster, endpoint, external, server_tls, tls, traffic_policy};
use crate::resource::{ByName, Resource};

/// The clusters of the last configuration.
#[derive(Debug, Default)]
pub(in crate::build) struct Services {
    clusters: BTreeMap<Key, Clusters>,
    /// The ports of hosts outside of the clusterset, with their subsets.
    external: BTreeMap<ServicePortId, BTreeSet<String>>,
}

/// A service port, or a part of its endpoints.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    domain: Domain,
    id: ServicePortId,
    subset: Option<String>,
}

/// The clusters of a service port, one for each of its addresses, with the settings from which they were built.
#[derive(Debug)]
struct Clusters {
    port: EgressListener,
    policy: TrafficPolicy,
    resources: Vec<(String, Resource, Resource)>,
}

impl Services {
    /// Returns whether a cluster was added or removed, or requests to one are distributed in another way.
    pub(super) fn update(&mut self, endpoints: Endpoints<'_>) -> bool {
        let mut before = std::mem::take(&mut self.clusters);
        let mut has_changed = false;
        let mut add = |key: Key, port: Cow<'_, EgressListener>, policy: TrafficPolicy| {
            let old = before.remove(&key);
            let clusters = match old {
                Some(old) if old.port == *port && old.policy == policy => old,
                old => {
                    let new = Clusters::new(&key, port.into_owned(), policy);
                    has_changed |= old.is_none_or(|old| !new.is_called_like(&old));
                    new
                }
            };
            self.clusters.insert(key, clusters);
        };
        for (domain, id, _) in endpoints.ports() {
            let rule = endpoints.mesh.routing.destination_rules.get(&(domain, id.service.clone()));
            let subsets = rule.iter().flat_map(|rule| rule.subsets.keys()).map(Some);
            for name in std::iter::once(None).chain(subsets) {
                let port = match name {
                    None => endpoints.called(domain, id),
                    Some(name) => endpoints.of(domain, id, Some(name)),
                };
                if let Some(port) = port {
                    let policy = endpoints.policy(domain, id, name.map(String::as_str));
                    add(Key { domain, id: id.clone(), subset: name.cloned() }, port, policy);
                }
            }
        }
        let external = external::names(&endpoints.mesh.routing);
        has_changed |= external != self.external;
        self.external = external;
        has_changed || !before.is_empty()
    }

    /// All clusters and their endpoints.
    pub(super) fn resources(&self) -> (ByName, ByName) {
        let all = || self.clusters.values().flat_map(|service| &service.resources);
        let clusters = all().map(|(name, cluster, _)| (name.clone(), cluster.clone())).collect();
        (clusters, all().map(|(name, _, endpoints)| (name.clone(), endpoints.clone())).collect())
    }

    /// The clusters of a service port, one for each of its addresses.
    pub(super) fn clusters_of(&self, domain: Domain, id: &ServicePortId) -> impl Iterator<Item = &str> {
        let found = self.find(domain, id, None);
        found.into_iter().flat_map(|service| &service.resources).map(|(name, ..)| name.as_str())
    }

    /// The endpoints of all clusters of a local Service, for clients that prefer some of them.
    pub(super) fn preferring(&self, service: &ServiceId, preferred: &BTreeSet<IpAddr>) -> ByName {
        let id = ServicePortId { service: service.clone(), port: NonZeroU16::MIN };
        let all = self.clusters.range(Key { domain: Domain::Cluster, id, subset: None }..);
        let mut endpoints = ByName::new();
        for (_, clusters) in
            all.take_while(|(key, _)| key.domain == Domain::Cluster && key.id.service == *service)
        {
            let mut port = clusters.port.clone();
            port.demote(|target| !preferred.contains(&target.address.ip()));
            for (name, ..) in &clusters.resources {
                endpoints.insert(name.clone(), Resource::new(&endpoint::assignment(name.clone(), &port)));
            }
        }
        endpoints
    }

    /// How requests to a service port are distributed.
    pub(super) fn hash_of(&self, domain: Domain, id: &ServicePortId) -> Option<HashKey> {
        let service = self.find(domain, id, None)?;
        hash_key(&service.port, &service.policy)
    }

    /// All service ports that have an address, and whether their DestinationRule distributes requests by a key.
    pub(super) fn ports(&self) -> impl Iterator<Item = (Domain, &ServicePortId, bool)> {
        let ports = self
            .clusters
            .iter()
            .filter(|(key, service)| key.subset.is_none() && !service.port.vip.is_empty());
        ports.map(|(key, service)| {
            (key.domain, &key.id, matches!(service.policy.balancing, Some(Balancing::Hash(_))))
        })
    }

    /// The cluster of a destination for requests to another service port.
    pub(in crate::build) fn resolve(
        &self,
        to: &Destination,
        domain: Domain,
        called: NonZeroU16,
    ) -> Option<String> {
        let resolve = |domain| match domain {
            Domain::External => self.resolve_external(to, called),
            _ => self.resolve_in(domain, to, called),
        };
        match (to.service.domain, domain) {
            (Some(domain), _) => resolve(domain),
            // `example.com` can be a host, and `web` is a service also for those who call a host.
            (None, Domain::External) => {
                [Domain::External, Domain::Cluster, Domain::Clusterset].into_iter().find_map(resolve)
            }
            (None, domain) => resolve(domain).or_else(|| resolve(Domain::External)),
        }
    }

    fn resolve_external(&self, to: &Destination, called: NonZeroU16) -> Option<String> {
        let id = |port| ServicePortId { service: to.service.id.clone(), port };
        let ports =
            || self.external.range(id(NonZeroU16::MIN)..).take_while(|(id, _)| id.service == to.service.id);
        let only = || ports().next().filter(|_| ports().count() == 1).map(|(id, _)| id.port);
        let called = Some(called).filter(|port| self.external.contains_key(&id(*port)));
        let id = id(to.port.or(called).or_else(only)?);
        let subsets = self.external.get(&id)?;
        let is_known = to.subset.as_ref().is_none_or(|subset| subsets.contains(subset));
        is_known.then(|| external::cluster_name(&id, to.subset.as_deref()))
    }

    fn resolve_in(&self, domain: Domain, to: &Destination, called: NonZeroU16) -> Option<String> {
        let port = match to.port {
            Some(port) => port,
            None => self.port_like(domain, &to.service.id, called)?,
        };
        let id = ServicePortId { service: to.service.id.clone(), port };
        let service = self.find(domain, &id, to.subset.clone())?;
        service.resources.first().map(|(name, ..)| name.clone())
    }

    /// The port with this number, or the only one.
    fn port_like(&self, domain: Domain, service: &ServiceId, number: NonZeroU16) -> Option<NonZeroU16> {
        let id = |port| ServicePortId { service: service.clone(), port };
        if self.find(domain, &id(number), None).is_some() {
            return Some(number);
        }
        let first = Key { domain, id: id(NonZeroU16::MIN), subset: None };
        let of_service = |key: &&Key| key.domain == domain && key.id.service == *service;
        let all = self.clusters.range(first..).map(|(key, _)| key).take_while(of_service);
        let mut ports = all.filter(|key| key.subset.is_none()).map(|key| key.id.port);
        ports.next().filter(|_| ports.next().is_none())
    }

    fn find(&self, domain: Domain, id: &ServicePortId, subset: Option<String>) -> Option<&Clusters> {
        self.clusters.get(&Key { domain, id: id.clone(), subset })
    }
}

/// The addresses that clients connect to.
fn addresses(id: &ServicePortId, port: &EgressListener) -> impl Iterator<Item = SocketAddr> {
    port.vip.iter().map(|vip| SocketAddr::new(*vip, id.port.get()))
}

/// The same with their filter chains.
pub(in crate::build) fn destinations(
    (domain, id, port): (Domain, &ServicePortId, &EgressListener),
) -> impl Iterator<Item = (SocketAddr, Protocol)> {
    addresses(id, port).map(move |address| (address, Protocol::new(domain, port.app)))
}

/// By what the requests to a service port are distributed.
pub(in crate::build) fn hash_key(port: &EgressListener, policy: &TrafficPolicy) -> Option<HashKey> {
    match &policy.balancing {
        Some(Balancing::Hash(key)) => Some(key.clone()),
        Some(_) => None,
        None => port.sticky.then_some(HashKey::Client),
    }
}

/// The cluster `name` of a service port.
pub(in crate::build) fn cluster(
    name: String,
    (domain, id): (Domain, &ServicePortId),
    port: &EgressListener,
    policy: &TrafficPolicy,
) -> Cluster {
    let (behind_gateway, alt_stat_name) = match domain {
        Domain::Clusterset => (!tls::modes(port).is_empty(), id.to_string()),
        Domain::Cluster => (false, format!("local/{id}")),
        Domain::External => {
            (false, format!("external/{}", external::cluster_name(id, None).replace('.', "_")))
        }
    };
    // Tells the sidecar of the endpoint that it gets HTTP. Envoy names the version itself if the protocol is detected.
    let alpn: &[&str] = match (port.app, domain) {
        (AppProtocol::Http, _) => &["http/1.1", "istio"],
        (AppProtocol::Http2, _) => &["h2", "istio"],
        (AppProtocol::Undeclared, Domain::Cluster) => &[],
        // Gateways require a protocol of the mesh. The filter chain for TCP replaces this list.
        (AppProtocol::Undeclared, Domain::Clusterset) => &[HTTP_ALPN, "istio"],
        _ => &tls::ALPN_UPSTREAM,
    };
    let mut cluster = Cluster { alt_stat_name, ..cluster::service(name, port, behind_gateway, alpn) };
    traffic_policy::apply(policy, port.app, behind_gateway, &mut cluster);
    if let (Some(TlsMode::Server(tls)), Domain::Cluster | Domain::External) = (&policy.tls, domain) {
        let mut sockets = cluster.transport_socket_matches.iter_mut();
        if let Some(socket) = sockets.find(|socket| socket.name == tls::PLAIN) {
            socket.transport_socket = Some(server_tls::socket(tls, &domain.host(&id.service), port.app));
        }
    }
    cluster
}

/// The port with only the endpoints of a subset. Labels of pods are known if the pods have a sidecar. Gateways of other clusters
/// select the endpoints there, by the subset that the SNI names.
pub(super) fn only(
    id: &ServicePortId,
    port: &EgressListener,
    (name, subset): (&str, &Subset),
    pods: &BTreeMap<IpAddr, MeshPeer>,
) -> EgressListener {
    let select = |target: &Target| {
        subset.cluster().is_none_or(|cluster| target.cluster.as_str() == cluster).then_some(())?;
        let mut target = target.clone();
        match (pods.get(&target.address.ip()), &mut target.via) {
            (Some(pod), _) => subset.selects(&pod.labels).then_some(target),
            (None, Via::Mtls { sni, .. }) if subset.has_pod_labels() && *sni == id.sni() => {
                *sni = id.subset_sni(&name.to_ascii_lowercase());
                Some(target)
            }
            (None, _) => (!subset.has_pod_labels()).then_some(target),
        }
    };
    let groups = port.groups.iter().map(|group| group.targets.iter().filter_map(select).collect());
    let groups = groups.filter(|targets: &Vec<Target>| !targets.is_empty());
    let groups = groups.map(|targets| TargetGroup { targets }).collect::<Vec<_>>();
    EgressListener { groups: Arc::new(groups), ..port.clone() }
}

/// The port with connections to its endpoints that are not encrypted.
pub(super) fn in_plain_text(port: &EgressListener) -> EgressListener {
    let mut groups = port.groups.to_vec();
    for target in groups.iter_mut().flat_map(|group| &mut group.targets) {
        target.via = Via::Plain;
    }
    EgressListener { groups: Arc::new(groups), ..port.clone() }
}

impl Clusters {
    fn new(key: &Key, port: EgressListener, policy: TrafficPolicy) -> Self {
        let resources = |address: String| {
            let name = match &key.subset {
                None => address,
                Some(subset) => format!("{address}/{subset}"),
            };
            let mut cluster = cluster(name.clone(), (key.domain, &key.id), &port, &policy);
            if port.app == AppProtocol::Http && !matches!(policy.tls, Some(TlsMode::Server(_))) {
                // Requests keep their version: many ports with the name `http` also serve gRPC.
                let behind_gateway = key.domain == Domain::Clusterset && !tls::modes(&port).is_empty();
                let limits = policy.limits.clone().unwrap_or_default();
                cluster.typed_extension_protocol_options =
                    cluster::protocol(AppProtocol::Undeclared, behind_gateway, &limits);
            }
            let endpoints = endpoint::assignment(name.clone(), &port);
            (name, Resource::new(&cluster), Resource::new(&endpoints))
        };
        let ServicePortId { service: ServiceId { name, namespace }, port: number } = &key.id;
        // Rules can forward requests to a headless Service, although it has no address.
        let headless = (port.vip.is_empty() && key.domain == Domain::Cluster)
            .then(|| format!("{number}.{name}.{namespace}"));
        let addresses = addresses(&key.id, &port).map(|address| address.to_string());
        let resources = addresses.chain(headless).map(resources).collect();
        Self { port, policy, resources }
    }

    /// Whether virtual hosts need no change.
    fn is_called_like(&self, old: &Self) -> bool {
        self.port.vip == old.port.vip
            && self.port.sticky == old.port.sticky
            && self.policy.balancing == old.policy.balancing
    }
}
