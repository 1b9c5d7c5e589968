//! Combines the policies of a Service's pods into the decision for each of its ports.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::ops::RangeInclusive;
use std::sync::Arc;

use agent_data_plane::client_filter::ClientSet;
use agent_ir::Workload;
use agent_ir::memo::Memo;
use agent_objects::{NetworkPolicy, PeerAuthentication, Table};
use agent_policy::{SecurityPolicies, Verdict};
use agent_policy::{is_complete, ranges_where};
use federation_model::export::Protocol;
use federation_model::{IpFamily, ServiceId, SpiffeId, TrustDomain};

use super::FailoverInput;
use super::authorization::{self, PodCheck};
use super::network::{self, PodFilter, PodGroup, unevaluated_policies};
use super::services::{LocalPort, LocalService};
use crate::ingress::NamespaceLabels;

const UNKNOWN_LABELS: &str = "the agent has seen none of its pods, so each policy that may select \
    them must admit a client; start one pod";

/// The policies of the cluster.
#[derive(Debug, PartialEq)]
pub(super) struct LocalPolicies {
    network: Table<NetworkPolicy>,
    /// The pods with a policy for their outgoing connections.
    restricted_clients: Option<Arc<PodGroup>>,
    /// Only egress rules read them, so they are empty without those.
    namespaces: NamespaceLabels,
    /// See [`unevaluated_policies`].
    unevaluated: BTreeMap<Arc<str>, String>,
    pub(super) security: Arc<SecurityPolicies>,
    pub(super) peer_authentications: Table<PeerAuthentication>,
    trust_domain: TrustDomain,
}

/// Caches what [`LocalPolicies`] derives from all NetworkPolicies.
#[derive(Debug, Default)]
pub(super) struct PolicyTable(Memo<Table<NetworkPolicy>, Option<Arc<PodGroup>>>);

impl PolicyTable {
    pub(super) fn update(
        &mut self,
        input: FailoverInput<'_>,
        security: Arc<SecurityPolicies>,
    ) -> LocalPolicies {
        let objects = &input.source.objects;
        let network = objects.network_policies.clone();
        let restricted = self.0.get(network.clone(), network::restricted_clients);

        LocalPolicies {
            network,
            namespaces: match *restricted {
                Some(_) => input.mesh.namespaces.clone(),
                None => NamespaceLabels::new(),
            },
            restricted_clients: Option::clone(&restricted),
            unevaluated: unevaluated_policies(input.source),
            security,
            peer_authentications: objects.peer_authentications.clone(),
            trust_domain: input.trust_domain.clone(),
        }
    }
}

/// What the policies of a Service's pods mean for its failover.
#[derive(Debug, PartialEq, Eq)]
pub struct ServiceGuard {
    /// Only the ports that do not admit all clients.
    pub(super) ports: BTreeMap<(NonZeroU16, Protocol), PortGuard>,
    /// Whether it applies at the east-west gateways. Otherwise, only proxies fail over.
    pub(super) is_at_gateways: bool,
    /// Why no client fails over.
    pub blocked_by: Option<String>,
    /// Why some clients that can reach the local pods do not fail over, each with the next step.
    pub restrictions: BTreeSet<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct PortGuard {
    /// The clients that the NetworkPolicies admit.
    pub(super) network: PodFilter,
    /// The clients that may reach the local pods through an east-west gateway. The proxies of these
    /// pods apply all other policies themselves.
    pub(super) to_local_pods: PodFilter,
    /// The clients without a proxy that may reach other clusters.
    pub(super) without_proxy: PodFilter,
    is_blocked: bool,
    checks: Vec<PodCheck>,
    family: IpFamily,
}

impl ServiceGuard {
    /// `None` if all clients may fail over.
    pub(super) fn new(
        id: &ServiceId,
        service: &LocalService,
        policies: &LocalPolicies,
    ) -> Option<Self> {
        let namespaces = service.pods.iter().map(|pods| pods.namespace.as_str());
        let mut scopes = namespaces.chain([id.namespace.as_str(), ""]);

        let mut guard = Self {
            ports: BTreeMap::new(),
            is_at_gateways: service.is_exported || service.has_failover_slice,
            blocked_by: scopes.find_map(|it| policies.unevaluated.get(it).cloned()),
            restrictions: BTreeSet::new(),
        };

        for port in &service.ports {
            let own = guard.port_guard(service, port, policies);
            if !own.without_proxy.is_open() || own.restricts_proxies() {
                guard.ports.insert((port.port, port.protocol), own);
            }
        }

        if guard.ports.is_empty() {
            return None;
        }
        Some(guard)
    }

    /// Whether the east-west gateways deny some clients.
    pub fn filters_at_gateways(&self) -> bool {
        self.is_at_gateways && self.ports.values().any(|it| !it.without_proxy.is_open())
    }

    fn port_guard(
        &mut self,
        service: &LocalService,
        port: &LocalPort,
        policies: &LocalPolicies,
    ) -> PortGuard {
        let has_all_labels = service.has_all_labels;
        let mut network = PodFilter::default();
        let mut checks = Vec::new();

        // A connection to another cluster can reach any version, so each class must admit it.
        for pods in service.pods.iter() {
            let target = pods.port(port);
            let has_doubtful_policy = network::require_ingress(
                &mut network,
                &policies.network,
                pods,
                has_all_labels,
                &target,
            );
            let (own, has_doubtful_check) =
                authorization::checks(policies, pods, has_all_labels, port);

            for mut check in own {
                // Only an export carries policies to other clusters.
                check.is_shared &= service.is_exported;
                if !checks.contains(&check) {
                    checks.push(check);
                }
            }
            if has_doubtful_policy || has_doubtful_check {
                self.restrictions.insert(UNKNOWN_LABELS.to_owned());
            }
        }

        // Clients of other services pass a gateway anyway, and need only an egress rule for that.
        let is_isolated = !network.is_open();
        if is_isolated || service.has_failover_slice {
            require_egress(&mut network, service, port, policies);
        }

        let is_blocked = self.blocked_by.is_some();
        let mut without_proxy = network.clone();
        let mut to_local_pods = if is_isolated {
            network.clone()
        } else {
            PodFilter::default()
        };
        for check in &checks {
            self.require_check(&mut without_proxy, check, service, &policies.trust_domain);
            require_hidden_clients(&mut to_local_pods, check, &policies.trust_domain);
        }
        if is_blocked {
            without_proxy.0 = vec![ClientSet::default()];
        }

        PortGuard {
            network,
            to_local_pods,
            without_proxy,
            is_blocked,
            checks,
            family: service.family,
        }
    }

    /// Adds the addresses from which a client without a proxy passes a check.
    fn require_check(
        &mut self,
        filter: &mut PodFilter,
        check: &PodCheck,
        service: &LocalService,
        own: &TrustDomain,
    ) {
        // Under the name of the import, the pods see such a client as an east-west gateway. Both
        // names share the port of the gateways, so a failover under its own name must not use that.
        let gateway = SpiffeId::gateway(own);
        let may_pass_as_gateway = !service.has_failover_slice && gateway.is_some();

        let mut is_undecided = false;
        let addresses = ranges_where(&check.address_blocks(), |address| {
            let mut verdict = check.decide(own, None, Some(address));
            if may_pass_as_gateway && !check.is_hidden_by_gateway(address) {
                verdict = verdict.max(check.decide(own, gateway.as_ref(), Some(address)));
            }
            is_undecided |= verdict == Verdict::Depends;
            verdict == Verdict::Allowed
        });

        let policy = check.request_policy.as_deref();
        if check.restricts_proxies_in_doubt() || is_undecided {
            let policy = policy.unwrap_or("AuthorizationPolicy of its pods");
            self.restrictions.insert(format!(
                "only a proxy of its pods can evaluate the {policy}, so the clients that depend on \
                 it do not fail over"
            ));
        }

        require_addresses(filter, addresses);
    }
}

/// Denies the clients that would avoid a check of the local pods behind an east-west gateway.
fn require_hidden_clients(filter: &mut PodFilter, check: &PodCheck, own: &TrustDomain) {
    let addresses = ranges_where(&check.address_blocks(), |address| {
        !check.is_hidden_by_gateway(address)
            || check.decide(own, None, Some(address)) == Verdict::Allowed
    });
    require_addresses(filter, addresses);
}

fn require_addresses(filter: &mut PodFilter, addresses: Vec<RangeInclusive<IpAddr>>) {
    if !is_complete(&addresses) {
        filter.require(ClientSet {
            addresses,
            ..ClientSet::default()
        });
    }
}

fn require_egress(
    filter: &mut PodFilter,
    service: &LocalService,
    port: &LocalPort,
    policies: &LocalPolicies,
) {
    let Some(restricted) = &policies.restricted_clients else {
        return;
    };

    for pods in service.pods.iter() {
        let allowed = network::allowed_by_egress(
            &policies.network,
            pods,
            service.has_all_labels,
            policies.namespaces.get(&pods.namespace),
            &pods.port(port),
        );

        if allowed.as_ref() != Some(restricted) {
            filter.require(ClientSet {
                only_for: Some(Arc::clone(restricted)),
                pods: allowed,
                addresses: Vec::new(),
            });
        }
    }
}

impl PortGuard {
    /// Whether it can deny a client with mTLS.
    pub(super) fn restricts_proxies(&self) -> bool {
        self.is_blocked || !self.network.is_open() || self.checks.iter().any(PodCheck::has_rules)
    }

    pub(super) fn admits_without_proxy(
        &self,
        client: &Workload,
        namespaces: &NamespaceLabels,
    ) -> bool {
        network::admits(&self.without_proxy, client, self.source(client), namespaces)
    }

    pub(super) fn network_admits(&self, client: &Workload, namespaces: &NamespaceLabels) -> bool {
        network::admits(&self.network, client, self.source(client), namespaces)
    }

    /// Other clusters see the identity of such a client, so they can decide by a shared policy.
    pub(super) fn admits_proxy(&self, client: &Workload, namespaces: &NamespaceLabels) -> bool {
        if self.is_blocked || !self.network_admits(client, namespaces) {
            return false;
        }

        let source = self.source(client);
        self.checks.iter().all(|check| {
            match check.decide(client.id.trust_domain(), Some(&client.id), source) {
                Verdict::Allowed => true,
                Verdict::Depends => check.is_shared && source.is_some(),
                Verdict::Denied => false,
            }
        })
    }

    /// The address from which a pod connects to the Service.
    fn source(&self, client: &Workload) -> Option<IpAddr> {
        let mut addresses = client.addresses.iter().copied();
        let of_family = addresses.find(|address| IpFamily::of(*address) == self.family);
        of_family.or_else(|| client.addresses.first().copied())
    }
}
