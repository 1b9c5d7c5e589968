//! Applies DestinationRules and TCP routes to the endpoints of local and imported services.

pub(crate) mod client_tls;
pub(crate) mod clients;
pub(crate) mod external;
pub(crate) mod external_endpoints;
pub(crate) mod headless;
mod identities;
pub(crate) mod pools;
pub(crate) mod table;

use std::sync::Arc;

use agent_data_plane::{ClusterTag, ServicePortId, Via};
use agent_ir::{
    Backend, BackendId, Endpoint, LocalRank, LocalityOrder, Origin, PortEndpoints, Priority,
    TopologyHints,
};
use agent_policy::{
    Balancing, Client, Domain, LocalityLb, RuleEntry, Source, Subset, TrafficPolicy,
};
use federation_model::active_cluster::ServiceHash;
use federation_model::endpoint_list::stable_hash;
use federation_model::{AppProtocol, Namespace};

use self::client_tls::Caller;
use self::headless::HeadlessPods;
use crate::translator::Context;

/// Sum of the weights in each priority of a traffic split.
const TOTAL_WEIGHT: u64 = 1_000_000;

/// What the DestinationRule of a client says about a backend.
#[derive(Default)]
pub(crate) struct AppliedRule<'a> {
    pub(crate) policy: TrafficPolicy,
    subset: Option<&'a Subset>,
    sources: Vec<Source>,
}

impl Context<'_> {
    /// The backends of a sidecar for one service port.
    pub(crate) fn port_backends(
        &self,
        id: &BackendId,
        headless: &HeadlessPods,
        client: Client<'_>,
    ) -> Vec<Backend> {
        let ids = self
            .with_subsets(id, &id.port.service.namespace, client)
            .into_iter();
        let all: Vec<_> = ids
            .filter_map(|id| self.backend(id, client, Caller::Sidecar))
            .collect();

        let pods = all
            .first()
            .zip(headless.get(id))
            .map(|(service, pods)| headless::pod_backends(service, pods));

        all.into_iter()
            .map(|backend| self.with_tcp_route(backend, client))
            .chain(pods.unwrap_or_default())
            .collect()
    }

    /// The id of a port, and those of the subsets that a client has.
    fn with_subsets(
        &self,
        id: &BackendId,
        owner: &Namespace,
        client: Client<'_>,
    ) -> Vec<BackendId> {
        let rule = self
            .routing
            .destination_rules
            .select(&id.host(), owner, client);
        let subsets = rule
            .into_iter()
            .flat_map(|entry| entry.rule.subsets.keys().cloned().map(Some));

        [None]
            .into_iter()
            .chain(subsets)
            .map(|subset| BackendId {
                subset,
                ..id.clone()
            })
            .collect()
    }

    /// The settings and the subset that a client uses. `None` if its DestinationRule lacks the
    /// subset.
    pub(crate) fn rule_for(
        &self,
        id: &BackendId,
        owner: &Namespace,
        client: Client<'_>,
    ) -> Option<AppliedRule<'_>> {
        let Some(RuleEntry { rule, sources, .. }) =
            self.routing
                .destination_rules
                .select(&id.host(), owner, client)
        else {
            return id.subset.is_none().then(AppliedRule::default);
        };

        let subset = match &id.subset {
            Some(name) => Some(rule.subsets.get(name)?),
            None => None,
        };
        let semantics = self.settings.semantics;
        let policy =
            semantics.complete_policy(rule.policy_with(semantics, id.port.port.get(), subset));

        Some(AppliedRule {
            policy,
            subset,
            sources: sources.clone(),
        })
    }

    /// A backend with the endpoints of its service. `None` for an external service.
    pub(crate) fn backend(
        &self,
        id: BackendId,
        client: Client<'_>,
        caller: Caller,
    ) -> Option<Backend> {
        let owner = id.port.service.namespace.clone();
        let AppliedRule {
            mut policy,
            subset,
            sources,
        } = self.rule_for(&id, &owner, client)?;
        let identities = self.accepted_identities(&policy);
        let (port, hints) = match id.domain {
            Domain::Cluster => (
                self.local_port(&id.port, caller)?,
                self.mesh.services.get(&id.port.service)?.hints.clone(),
            ),
            Domain::Clusterset => {
                // Traffic between clusters always uses mTLS.
                policy.tls = None;
                (self.imported_port(&id.port)?, TopologyHints::new())
            }
            Domain::External => return None,
        };
        let behavior = self.settings.semantics.upstreams();
        let mut backend = Backend {
            hints,
            sources,
            behavior,
            may_keep_connections: !self.short_pools.contains(&owner),
            ..Backend::new(id, port, policy)
        };
        self.apply_connection_settings(&mut backend, &owner, client, caller);
        if backend.id.domain == Domain::Cluster {
            self.complete_local(&mut backend, caller);
        }
        self.end_with_demotion(&mut backend);
        if let Some((name, subset)) = backend.id.subset.as_ref().zip(subset) {
            backend
                .port
                .filter_map(|endpoint| self.select(endpoint, &backend.id.port, name, subset));
        }
        if !subset.is_some_and(Subset::has_pod_labels) {
            remove_subset_only(&mut backend.port);
        }
        identities::restrict(&mut backend.port, identities);
        self.revoked.exclude_from(&mut backend.port);
        backend.locality = self.locality(&backend);
        backend.has_gateway_target = backend
            .port
            .has_gateway_target(&self.clusterset.trust.cluster);

        Some(backend)
    }

    /// A gateway serves several namespaces, so it never leaves the choice to kube-proxy, which also
    /// uses the endpoints that the mesh ignores.
    fn local_port(&self, id: &ServicePortId, caller: Caller) -> Option<PortEndpoints> {
        let service = self.mesh.services.get(&id.service)?;
        if caller == Caller::Sidecar || !service.node_local {
            return self.local_ports.get(id).cloned();
        }

        let port = service.ports.iter().find(|port| port.port == id.port)?;
        let cluster = &self.clusterset.trust.cluster;
        Some(crate::workloads::local_port(
            &id.service,
            service,
            port,
            None,
            self.workloads,
            cluster,
            &self.settings.cluster_domain,
        ))
    }

    /// Local connections pass no east-west gateway, which would close them after a promotion. The
    /// gateways of another cluster may not learn of the promotion.
    fn end_with_demotion(&self, backend: &mut Backend) {
        let Some(active) = &backend.port.active else {
            return;
        };

        let ServiceHash(mut key) = ServiceHash::of(&backend.id.port.service);
        if active.cluster != self.clusterset.trust.cluster {
            key ^= stable_hash(&[active.cluster.as_str()]);
        }
        backend.policy.tcp_timeouts.while_active = Some(key);
    }

    /// An imported port whose local endpoints have their workloads. It has no other endpoints if the
    /// policies of the local pods do not admit the client.
    fn imported_port(&self, id: &ServicePortId) -> Option<PortEndpoints> {
        let mut port = self.clusterset.imports.get(id)?.port.clone();

        let is_local = |endpoint: &Endpoint| endpoint.cluster == self.clusterset.trust.cluster;
        if self.guards.ports.contains(id) && !self.failover_ports.contains(id) {
            port.filter_map(|endpoint| is_local(&endpoint).then_some(endpoint));
        }

        if port.endpoints().any(is_local) {
            let endpoints = Arc::make_mut(&mut port.priorities)
                .iter_mut()
                .flat_map(|priority| &mut priority.endpoints);
            for endpoint in endpoints.filter(|endpoint| is_local(endpoint)) {
                endpoint.workload = self.workloads.at(endpoint.address.ip()).cloned();
            }
        }

        Some(port)
    }

    /// Leaves the choice of the endpoint to kube-proxy, or adds the endpoints of other clusters.
    fn complete_local(
        &self,
        Backend {
            id,
            port,
            policy,
            spans_clusters,
            ..
        }: &mut Backend,
        caller: Caller,
    ) {
        let local = &self.clusterset.trust.cluster;

        if let (Some(Balancing::Passthrough), Some(address), None) =
            (&policy.balancing, id.address, &id.subset)
            && caller == Caller::Sidecar
        {
            let identity = |endpoint: &Endpoint| match endpoint.via {
                Via::Plain => None,
                Via::Mtls { .. } => Some(endpoint.workload.as_ref()?.id.clone()),
            };

            let identities: Option<Vec<_>> = port.endpoints().map(identity).collect();
            let via = Via::sidecar(
                id.port.port.get(),
                id.host(),
                identities.unwrap_or_default(),
            );

            let endpoints = vec![Endpoint::new(
                (address, id.port.port.get()).into(),
                local.clone(),
                via,
            )];

            if port.endpoints().count() > 0 {
                port.priorities = vec![Priority { endpoints }].into();
            }
        } else if policy.origination().is_none()
            && self
                .catalog
                .get(id.domain, &id.port.service)
                .is_some_and(|entry| {
                    entry.spans_clusters && !entry.local_ports.contains(&id.port.port)
                })
            && let Some(mut import) = self.imported_port(&id.port)
            && let Some(rank) = self
                .clusterset
                .imports
                .get(&id.port)
                .map(|it| it.local_rank)
        {
            import.filter_map(|endpoint| (endpoint.cluster != *local).then_some(endpoint));
            let local_pods = port.priorities.as_slice();
            let remote_pods = import.priorities.as_slice();
            port.priorities = Arc::new(match rank {
                LocalRank::First => [local_pods, remote_pods].concat(),
                LocalRank::Last => [remote_pods, local_pods].concat(),
                LocalRank::Excluded => remote_pods.to_vec(),
            });
            port.connect_timeout = import.connect_timeout;
            port.active = import.active;
            *spans_clusters = true;
        }
    }

    /// `localityLbSetting` overrides `trafficDistribution`. It also orders the clusters, unless a
    /// FailoverPolicy does.
    fn locality(
        &self,
        Backend {
            id,
            policy,
            spans_clusters,
            hints,
            ..
        }: &Backend,
    ) -> Option<LocalityOrder> {
        let import = if *spans_clusters {
            self.clusterset.imports.get(&id.port)
        } else {
            None
        };

        let needs_outliers = self
            .settings
            .semantics
            .destinations()
            .locality_follows_outlier_detection
            && !spans_clusters
            && !policy.is_zone_aware;

        let (setting, keeps_priorities) = match &policy.locality {
            Some(LocalityLb::Failover { .. }) if needs_outliers && policy.outliers.is_none() => {
                return None;
            }
            Some(setting) if *setting != LocalityLb::Disabled => (
                setting.clone(),
                import.is_some_and(|import| import.has_failover_policy),
            ),
            // In Istio, outlier detection enables it.
            None if self
                .settings
                .semantics
                .destinations()
                .locality_follows_outlier_detection
                && policy.outliers.is_some()
                && hints.is_empty()
                && id.domain == Domain::Cluster =>
            {
                (LocalityLb::same_zone(), true)
            }
            _ if import?.prefers_zone => (LocalityLb::same_zone(), true),
            _ => return None,
        };

        Some(LocalityOrder {
            setting,
            cluster: self.clusterset.trust.cluster.clone(),
            localities: Arc::clone(&self.clusterset.localities),
            keeps_priorities,
            impaired: import
                .map(|import| import.impaired.clone())
                .unwrap_or_default(),
            // The first priority of a local Service has only its own endpoints.
            spills_over: id.domain == Domain::Clusterset
                && import.is_some_and(|import| import.spills_over),
        })
    }

    /// The east-west gateway of a cluster without an endpoint list selects its endpoints by the
    /// subset in the SNI.
    fn select(
        &self,
        mut endpoint: Endpoint,
        id: &ServicePortId,
        name: &str,
        subset: &Subset,
    ) -> Option<Endpoint> {
        if subset
            .cluster()
            .is_some_and(|cluster| endpoint.cluster.as_str() != cluster)
        {
            return None;
        }

        if !subset.has_pod_labels() {
            return Some(endpoint);
        }

        match (&mut endpoint.remote, &mut endpoint.via) {
            (Some(remote), _) if subset.selects(&remote.class.labels) => {
                let remote = Arc::make_mut(remote);
                remote.selector = remote.selector.clone().within(subset.pod_labels());
                endpoint.address = remote.placeholder();
            }
            (None, Via::Mtls { sni, .. }) if endpoint.cluster != self.clusterset.trust.cluster => {
                *sni = id.subset_sni(&ClusterTag::prepend(
                    ClusterTag::in_server_name(sni),
                    &name.to_ascii_lowercase(),
                ));
            }
            (None, _) if subset.selects(&endpoint.workload.as_ref()?.labels) => {}
            _ => return None,
        }

        Some(endpoint)
    }

    /// A TCP route replaces the endpoints of its port, so a changed weight changes no listener. It
    /// overrides topology hints and localities.
    fn with_tcp_route(&self, mut backend: Backend, client: Client<'_>) -> Backend {
        let BackendId {
            domain,
            port: ServicePortId { service, port },
            subset,
            ..
        } = &backend.id;

        let mut routes = self
            .routing
            .tcp
            .get(&(*domain, service.clone()))
            .into_iter()
            .flatten();

        if subset.is_none()
            && matches!(backend.port.app, AppProtocol::Tcp | AppProtocol::Undeclared)
            && let Some(route) = routes.find(|route| route.applies(client, *port))
        {
            let destinations = route.rule.to.iter().filter_map(|(to, weight)| {
                let id = self
                    .catalog
                    .resolve(to, Origin::Service(*domain, *port))
                    .ok()?;
                Some((self.backend(id, client, Caller::Sidecar)?.port, *weight))
            });

            let destinations: Vec<_> = destinations.collect();
            let timeouts = destinations.iter().map(|(port, _)| port.connect_timeout);
            backend.port.connect_timeout = timeouts.fold(backend.port.connect_timeout, Ord::max);
            backend.port.priorities = traffic_split(&destinations);
            backend.has_gateway_target = backend
                .port
                .has_gateway_target(&self.clusterset.trust.cluster);
            backend.sources.push(route.source.clone());
            (backend.hints, backend.locality) = Default::default();
        }

        backend
    }
}

/// The endpoints of all destinations, with weights that give each destination its share.
pub(crate) fn traffic_split(destinations: &[(PortEndpoints, u32)]) -> Arc<Vec<Priority>> {
    let total: u64 = destinations
        .iter()
        .map(|(_, weight)| u64::from(*weight))
        .sum();

    let mut merged = Vec::new();
    for (port, weight) in destinations.iter().filter(|(_, weight)| *weight > 0) {
        let share = TOTAL_WEIGHT * u64::from(*weight) / total;
        merged.resize(
            merged.len().max(port.priorities.len()),
            Priority {
                endpoints: Vec::new(),
            },
        );

        for (merged, group) in merged.iter_mut().zip(port.priorities.iter()) {
            let sum: u64 = group
                .endpoints
                .iter()
                .map(|endpoint| u64::from(endpoint.weight))
                .sum();

            merged
                .endpoints
                .extend(group.endpoints.iter().map(|endpoint| {
                    let weight = share * u64::from(endpoint.weight) / sum.max(1);
                    Endpoint {
                        weight: u32::try_from(weight.max(1)).unwrap_or(u32::MAX),
                        ..endpoint.clone()
                    }
                }));
        }
    }

    merged.into()
}

/// Removes the remote endpoints to which the routes of their cluster send no ordinary request.
fn remove_subset_only(port: &mut PortEndpoints) {
    let is_subset_only = |endpoint: &Endpoint| {
        let remote = endpoint.remote.as_ref();
        remote.is_some_and(|it| it.class.is_subset_only(it.port.port))
    };

    // Otherwise, the endpoints stay shared with the import.
    if port.endpoints().any(is_subset_only) {
        port.filter_map(|endpoint| (!is_subset_only(&endpoint)).then_some(endpoint));
    }
}
