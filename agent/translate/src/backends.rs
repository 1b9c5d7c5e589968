//! Applies DestinationRules and TCP routes to the endpoints of local and imported services.

pub(crate) mod client_tls;
pub(crate) mod clients;
pub(crate) mod external;
pub(crate) mod headless;

use std::sync::Arc;

use agent_data_plane::{EgressListener, ServicePortId, Target, TargetGroup, Via};
use agent_ir::{Backend, BackendId, Backends, CatalogEntry, LocalityOrder, Origin, Workloads};
use agent_policy::{Balancing, Client, Domain, LocalityLb, Subset, TrafficPolicy};
use federation_model::{AppProtocol, Namespace};

use self::client_tls::Caller;
use self::headless::HeadlessPods;
use crate::translator::Context;

/// Sum of the weights in each priority of a traffic split.
const TOTAL_WEIGHT: u64 = 1_000_000;

/// The id of a port, and those of its subsets.
pub(crate) fn with_subsets(id: &BackendId, entry: &CatalogEntry) -> impl Iterator<Item = BackendId> {
    let subsets = [None].into_iter().chain(entry.subsets.iter().cloned().map(Some));
    subsets.map(|subset| BackendId { subset, ..id.clone() })
}

impl Context<'_> {
    /// The backends of clients without rules of their own.
    pub(crate) fn backends(&self, headless: &HeadlessPods) -> Backends {
        let all = self
            .catalog
            .ports()
            .flat_map(|(id, _, entry)| self.port_backends(&id, entry, headless, Client::UNKNOWN));
        all.map(|backend| (backend.id.clone(), backend.into())).collect()
    }

    /// The backends of a sidecar for one service port.
    pub(crate) fn port_backends(
        &self,
        id: &BackendId,
        entry: &CatalogEntry,
        headless: &HeadlessPods,
        client: Client<'_>,
    ) -> Vec<Backend> {
        let all = with_subsets(id, entry).filter_map(|id| self.backend(id, client, Caller::Sidecar));
        let all: Vec<_> = all.collect();
        let pods =
            all.first().zip(headless.get(id)).map(|(service, pods)| headless::pod_backends(service, pods));
        all.into_iter()
            .map(|backend| self.with_tcp_route(backend, client))
            .chain(pods.unwrap_or_default())
            .collect()
    }

    /// The settings and the subset that a client uses. `None` if its DestinationRule lacks the subset.
    pub(crate) fn rule_for(
        &self,
        id: &BackendId,
        owner: &Namespace,
        client: Client<'_>,
    ) -> Option<(TrafficPolicy, Option<&Subset>)> {
        let rule = self.routing.destination_rules.select(&id.host(), owner, client).map(|entry| &entry.rule);
        let subset = match &id.subset {
            Some(name) => Some(rule?.subsets.get(name)?),
            None => None,
        };
        let policy = rule.map(|rule| rule.policy_of(id.port.port.get(), subset)).unwrap_or_default();
        Some((self.settings.semantics.complete_policy(policy), subset))
    }

    /// A backend with the endpoints of its service. `None` for an external service.
    pub(crate) fn backend(&self, id: BackendId, client: Client<'_>, caller: Caller) -> Option<Backend> {
        let owner = id.port.service.namespace.clone();
        let (mut policy, subset) = self.rule_for(&id, &owner, client)?;
        let (port, hints) = match id.domain {
            Domain::Cluster => (
                self.workloads.ports.get(&id.port)?.clone(),
                self.mesh.services.get(&id.port.service)?.hints.clone(),
            ),
            Domain::Clusterset => (self.federation.proxy_port(&id.port)?, Default::default()),
            Domain::External => return None,
        };
        // Traffic between clusters always uses mTLS.
        policy.tls.take_if(|_| id.domain == Domain::Clusterset);
        let mut backend = Backend { hints, ..Backend::new(id, port, policy) };
        self.apply_connection_settings(&mut backend, &owner, client, caller);
        if backend.id.domain == Domain::Cluster {
            self.complete_local(&mut backend);
        }
        if let Some((name, subset)) = backend.id.subset.as_ref().zip(subset) {
            backend.port.filter_map_targets(|target| self.select(target, &backend.id.port, name, subset));
        }
        backend.locality = self.locality(&backend);
        backend.has_gateway_target = backend.port.has_gateway_target(&self.federation.cluster);
        backend.workloads = self.local_workloads(&backend.port);
        Some(backend)
    }

    /// Leaves the choice of the endpoint to kube-proxy, or adds the endpoints of other clusters after the local ones.
    fn complete_local(&self, Backend { id, port, policy, spans_clusters, .. }: &mut Backend) {
        let local = &self.federation.cluster;
        if let (Some(Balancing::Passthrough), Some(address), None) =
            (&policy.balancing, id.address, &id.subset)
        {
            let identity = |target: &Target| {
                Some(
                    self.workloads
                        .pods
                        .get(&target.address.ip())
                        .filter(|_| target.via != Via::Plain)?
                        .id
                        .clone(),
                )
            };
            let identities: Option<Vec<_>> = port.targets().map(identity).collect();
            let via = Via::sidecar(id.port.port.get(), id.host(), identities.unwrap_or_default());
            let targets = vec![Target::new((address, id.port.port.get()).into(), local.clone(), via)];
            if port.targets().count() > 0 {
                port.groups = vec![TargetGroup { targets }].into();
            }
        } else if policy.origination().is_none()
            && self.catalog.get(id.domain, &id.port.service).is_some_and(|entry| entry.spans_clusters)
            && let Some(mut import) = self.federation.proxy_port(&id.port)
        {
            import.filter_map_targets(|target| (target.cluster != *local).then_some(target));
            Arc::make_mut(&mut port.groups).extend(import.groups.iter().cloned());
            (port.connect_timeout, *spans_clusters) = (import.connect_timeout, true);
        }
    }

    fn local_workloads(&self, port: &EgressListener) -> Workloads {
        let local = port.targets().filter(|target| target.cluster == self.federation.cluster);
        let known = local.filter_map(|target| self.workloads.infos.get_key_value(&target.address.ip()));
        known.map(|(address, workload)| (*address, Arc::clone(workload))).collect()
    }

    /// `localityLbSetting` overrides `trafficDistribution`. It also orders the clusters, unless a FailoverPolicy does.
    fn locality(&self, Backend { id, policy, spans_clusters, hints, .. }: &Backend) -> Option<LocalityOrder> {
        let import = self.federation.proxies.ports.get(&id.port).filter(|_| *spans_clusters);
        let (setting, keeps_priorities) = match &policy.locality {
            Some(setting) if *setting != LocalityLb::Disabled => {
                (setting.clone(), import.is_some_and(|import| import.has_failover_policy))
            }
            // In Istio, outlier detection enables it.
            None if self.settings.semantics.is_istio()
                && policy.outliers.is_some()
                && hints.is_empty()
                && id.domain == Domain::Cluster =>
            {
                (LocalityLb::same_zone(), true)
            }
            _ => import.filter(|import| import.prefers_zone).map(|_| (LocalityLb::same_zone(), true))?,
        };
        Some(LocalityOrder {
            setting,
            cluster: self.federation.cluster.clone(),
            localities: Arc::clone(&self.federation.proxies.localities),
            keeps_priorities,
            impaired: import.map(|import| import.impaired.clone()).unwrap_or_default(),
        })
    }

    /// The east-west gateway of a cluster without an endpoint list selects its endpoints by the subset in the SNI.
    fn select(&self, mut target: Target, id: &ServicePortId, name: &str, subset: &Subset) -> Option<Target> {
        subset.cluster().is_none_or(|cluster| target.cluster.as_str() == cluster).then_some(())?;
        if !subset.has_pod_labels() {
            return Some(target);
        }
        match (&mut target.remote, &mut target.via) {
            (Some(remote), _) => {
                subset.selects(&remote.class.labels).then_some(())?;
                let remote = Arc::make_mut(remote);
                remote.selector = remote.selector.clone().within(subset.pod_labels());
                target.address = remote.placeholder();
            }
            (None, Via::Mtls { sni, .. }) if target.cluster != self.federation.cluster => {
                *sni = id.subset_sni(&name.to_ascii_lowercase());
            }
            (None, _) => subset.selects(self.workloads.labels.get(&target.address.ip())?).then_some(())?,
        }
        Some(target)
    }

    /// A TCP route replaces the endpoints of its port, so a changed weight changes no listener. It overrides topology hints and localities.
    fn with_tcp_route(&self, mut backend: Backend, client: Client<'_>) -> Backend {
        let BackendId { domain, port: ServicePortId { service, port }, subset, .. } = &backend.id;
        let mut routes = self.routing.tcp.get(&(*domain, service.clone())).into_iter().flatten();
        if subset.is_none()
            && matches!(backend.port.app, AppProtocol::Tcp | AppProtocol::Undeclared)
            && let Some(route) = routes.find(|route| route.applies(client.namespace, *port))
        {
            let destinations = route.rule.to.iter().filter_map(|(to, weight)| {
                let id = self.catalog.resolve(to, Origin::Service(*domain, *port)).ok()?;
                Some((self.backend(id, client, Caller::Sidecar)?.port, *weight))
            });
            let destinations: Vec<_> = destinations.collect();
            let timeouts = destinations.iter().map(|(port, _)| port.connect_timeout);
            backend.port.connect_timeout = timeouts.fold(backend.port.connect_timeout, Ord::max);
            backend.port.groups = traffic_split(&destinations);
            backend.has_gateway_target = backend.port.has_gateway_target(&self.federation.cluster);
            backend.workloads = self.local_workloads(&backend.port);
            (backend.hints, backend.locality) = Default::default();
        }
        backend
    }
}

/// The endpoints of all destinations, with weights that give each destination its share.
pub(crate) fn traffic_split(destinations: &[(EgressListener, u32)]) -> Arc<Vec<TargetGroup>> {
    let total: u64 = destinations.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let mut merged = Vec::new();
    for (port, weight) in destinations.iter().filter(|(_, weight)| *weight > 0) {
        let share = TOTAL_WEIGHT * u64::from(*weight) / total;
        merged.resize(merged.len().max(port.groups.len()), TargetGroup { targets: Vec::new() });
        for (merged, group) in merged.iter_mut().zip(port.groups.iter()) {
            let sum: u64 = group.targets.iter().map(|target| u64::from(target.weight)).sum();
            merged.targets.extend(group.targets.iter().map(|target| {
                let weight = share * u64::from(target.weight) / sum.max(1);
                Target { weight: u32::try_from(weight.max(1)).unwrap_or(u32::MAX), ..target.clone() }
            }));
        }
    }
    merged.into()
}
