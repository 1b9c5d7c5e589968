//! Applies DestinationRules and TCP routes to the endpoints of local and imported services.

use std::sync::Arc;

use agent_ir::{Backend, BackendId, Backends, LocalityOrder, Origin, Workloads};
use agent_policy::{DestinationRule, Domain, LocalityLb, Routing, Subset, TlsMode, TrafficPolicy};
use federation_model::data_plane::{AppProtocol, EgressListener, ServicePortId, Target, TargetGroup, Via};

use super::Context;

/// Sum of the weights in each priority of a traffic split.
const TOTAL_WEIGHT: u64 = 1_000_000;

pub(super) fn destination_rule<'a>(routing: &'a Routing, id: &BackendId) -> Option<&'a DestinationRule> {
    routing.destination_rules.get(&(id.domain, id.port.service.clone())).map(AsRef::as_ref)
}

pub(super) fn traffic_policy(rule: Option<&DestinationRule>, id: &BackendId) -> TrafficPolicy {
    let policy = |rule: &DestinationRule| {
        rule.policy_of(id.port.port.get(), id.subset.as_ref().and_then(|name| rule.subsets.get(name)))
    };
    rule.map(policy).unwrap_or_default()
}

impl Context<'_> {
    pub(super) fn backends(&self) -> Backends {
        let ids = self.catalog.ports().flat_map(|(id, _, entry)| {
            let subsets = [None].into_iter().chain(entry.subsets.iter().cloned().map(Some));
            subsets.map(move |subset| BackendId { subset, ..id.clone() })
        });
        ids.filter_map(|id| Some((id.clone(), Arc::new(self.with_tcp_route(self.backend(id)?))))).collect()
    }

    /// A backend with the endpoints of its service. `None` for an external service.
    pub(super) fn backend(&self, id: BackendId) -> Option<Backend> {
        let rule = destination_rule(self.routing, &id);
        let mut policy = traffic_policy(rule, &id);
        let (mut port, hints) = match id.domain {
            Domain::Cluster => (
                self.workloads.ports.get(&id.port)?.clone(),
                self.mesh.services.get(&id.port.service)?.hints.clone(),
            ),
            Domain::Clusterset => (self.federation.proxy_port(&id.port)?, Default::default()),
            Domain::External => return None,
        };
        // Traffic between clusters always uses mTLS.
        policy.tls.take_if(|_| id.domain == Domain::Clusterset);
        if matches!(policy.tls, Some(TlsMode::Disable | TlsMode::Server(_))) {
            port.filter_map_targets(|target| Some(Target { via: Via::Plain, ..target }));
        }
        if let Some(name) = &id.subset {
            let subset = rule?.subsets.get(name)?;
            port.filter_map_targets(|target| self.select(target, &id.port, name, subset));
        }
        let (locality, has_gateway_target) =
            (self.locality(&id, &policy), port.has_gateway_target(&self.federation.cluster));
        let workloads = self.local_workloads(&port);
        Some(Backend { hints, locality, has_gateway_target, workloads, ..Backend::new(id, port, policy) })
    }

    fn local_workloads(&self, port: &EgressListener) -> Workloads {
        let local = port.targets().filter(|target| target.cluster == self.federation.cluster);
        let known = local.filter_map(|target| self.workloads.infos.get_key_value(&target.address.ip()));
        known.map(|(address, workload)| (*address, Arc::clone(workload))).collect()
    }

    /// `localityLbSetting` overrides `trafficDistribution`. It also orders the clusters, unless a FailoverPolicy does.
    fn locality(&self, id: &BackendId, policy: &TrafficPolicy) -> Option<LocalityOrder> {
        let import = self.federation.proxies.ports.get(&id.port).filter(|_| id.domain == Domain::Clusterset);
        let (setting, keeps_priorities) = match &policy.locality {
            Some(setting) if *setting != LocalityLb::Disabled => {
                (setting.clone(), import.is_some_and(|import| import.has_failover_policy))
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
    fn with_tcp_route(&self, mut backend: Backend) -> Backend {
        let BackendId { domain, port: ServicePortId { service, port }, subset, .. } = &backend.id;
        let mut routes = self.routing.tcp.get(&(*domain, service.clone())).into_iter().flatten();
        if subset.is_none()
            && matches!(backend.port.app, AppProtocol::Tcp | AppProtocol::Undeclared)
            && let Some(route) = routes.find(|route| route.ports.is_empty() || route.ports.contains(port))
        {
            let destinations = route.to.iter().filter_map(|(to, weight)| {
                let id = self.catalog.resolve(to, Origin::Service(*domain, *port)).ok()?;
                Some((self.backend(id)?.port, *weight))
            });
            backend.port.groups = traffic_split(&destinations.collect::<Vec<_>>());
            backend.has_gateway_target = backend.port.has_gateway_target(&self.federation.cluster);
            backend.workloads = self.local_workloads(&backend.port);
            (backend.hints, backend.locality) = Default::default();
        }
        backend
    }
}

/// The endpoints of all destinations, with weights that give each destination its share.
pub(super) fn traffic_split(destinations: &[(EgressListener, u32)]) -> Arc<Vec<TargetGroup>> {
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
