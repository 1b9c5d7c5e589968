//! `EndToEnd` mode: the Envoy next to a workload terminates mTLS and authorizes clients by their SPIFFE id.

use agent_data_plane::{GatewayConfig, ServicePortId};
use agent_envoy_api::envoy::config::cluster::v3 as cds;
use agent_envoy_api::envoy::config::core::v3::TrafficDirection;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::config::rbac::v3 as rbac;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as RbacFilter;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config as Gate;
use agent_envoy_api::envoy::r#type::matcher::v3::{FilterStateMatcher, filter_state_matcher};
use federation_model::{AppProtocol, ExportScope, Revoked, TrustDomain};
use rbac::permission::Rule;
use rbac::principal::Identifier;

use crate::common::listener::{after_gate, chain, filter, forward_to, single_chain, tcp_proxy};
use crate::common::messages::{exact, prefix};
use crate::common::{filter_state, tls};
use crate::inbound::http_proxy;
use crate::node::Inbound;
use crate::security;
use crate::security::gate::{Stage, gate};
use crate::security::identity::authenticated;
use crate::security::logic::{all_clients, not, one_client, principal};
use crate::upstream::cluster::{base, disabled_circuit_breakers, protocol, single_endpoint};

/// The filter state with the serial number of the client's certificate.
const CLIENT_SERIAL: &str = "isthmus.client_serial";

/// The listener of a served port. It requires a client certificate from a cluster in the scope of the export, and
/// forwards the connection to the workload. With the protocol of the port in `mesh`, it also enforces policies.
pub(crate) fn listener(
    config: &GatewayConfig,
    inbound: &Inbound,
    mesh: Option<AppProtocol>,
) -> lds::Listener {
    let clients = allowed_clients(config, &inbound.service_port());
    let rules = rbac::Rbac {
        action: rbac::rbac::Action::Allow.into(),
        // Without a policy, Envoy denies all clients: the port is not exported.
        policies: policy(Rule::Any(true), &clients)
            .map(|policy| ("scope".to_owned(), policy))
            .into_iter()
            .collect(),
    };
    let (name, cluster) = (format!("inbound_{}", inbound.listen), cluster_name(inbound));
    let gated = gated_cluster_name(inbound);
    let scope_gate = filter_state::set(&Gate {
        on_new_connection: vec![filter_state::cluster_value(&gated)],
        ..gate(Stage::Handshake, [&rules])
    });
    let mut filters = authorize(rules, format!("inbound_{}.", inbound.port));
    let mut behind_gates = |policies: Vec<lds::Filter>, proxy| {
        let address = filter_state::address_if_selected(&gated, inbound.backend);
        filters.extend([scope_gate.clone()].into_iter().chain(policies).chain([address, proxy]));
    };
    match mesh {
        // Only revoked clients pass the handshake and are denied.
        None if clients.iter().all(|clients| clients.revoked.is_empty()) => {
            filters.push(tcp_proxy(&cluster, false))
        }
        None => {
            let proxy = after_gate(Stage::Handshake, forward_to(&gated, false));
            behind_gates(Vec::new(), filter("envoy.filters.network.tcp_proxy", &proxy));
        }
        Some(AppProtocol::Http | AppProtocol::Http2) => filters.push(http_proxy(&cluster, true, None)),
        Some(_) => behind_gates(
            security::tcp_filters(Stage::Handshake).collect(),
            security::tcp_proxy(Stage::Handshake, forward_to(&gated, false)),
        ),
    }
    let chain = lds::FilterChain {
        transport_socket: Some(tls::downstream(clients.iter().map(|clients| clients.domain))),
        ..chain(if mesh.is_some() { &name } else { "" }, filters)
    };
    single_chain(name, inbound.listen, TrafficDirection::Inbound, chain)
}

/// Filters that close connections of clients that no rule allows.
fn authorize(rules: rbac::Rbac, stat_prefix: String) -> Vec<lds::Filter> {
    let rbac = RbacFilter { rules: Some(rules), stat_prefix, ..RbacFilter::default() };
    vec![client_serial(), filter("envoy.filters.network.rbac", &rbac)]
}

/// Tells the rules the serial number of the client's certificate.
pub(crate) fn client_serial() -> lds::Filter {
    filter_state::on_handshake(CLIENT_SERIAL, "%DOWNSTREAM_PEER_SERIAL%")
}

/// The clusters that contain the workload. The second one is for connections behind a gate.
///
/// Users write the bootstrap of this Envoy. Without `tcp_proxy_delay_route_selection` there, it selects the cluster before the gates
/// have decided, but the address of an `ORIGINAL_DST` cluster after them.
pub(crate) fn clusters(inbound: &Inbound, mesh: Option<AppProtocol>) -> [cds::Cluster; 2] {
    // Without dots, as in `cluster::outbound`.
    let alt_stat_name = format!("inbound/{}", inbound.service_port());
    let gated = cds::Cluster {
        alt_stat_name: alt_stat_name.clone(),
        lb_policy: cds::cluster::LbPolicy::ClusterProvided.into(),
        circuit_breakers: Some(disabled_circuit_breakers()),
        ..base(gated_cluster_name(inbound), cds::cluster::DiscoveryType::OriginalDst)
    };
    let direct = cds::Cluster {
        alt_stat_name,
        typed_extension_protocol_options: mesh
            .map(|_| {
                protocol(AppProtocol::Undeclared, crate::upstream::cluster::Path::Direct, &Default::default())
            })
            .unwrap_or_default(),
        ..single_endpoint(cluster_name(inbound), inbound.backend)
    };
    [direct, gated]
}

fn gated_cluster_name(inbound: &Inbound) -> String {
    format!("inbound|{}|gated|{}", inbound.port, inbound.backend)
}

fn cluster_name(inbound: &Inbound) -> String {
    format!("inbound|{}||{}", inbound.port, inbound.backend)
}

/// The clients from clusters in the scope of the export, and from the exporting cluster itself.
pub(crate) fn allowed_clients<'a>(
    config: &'a GatewayConfig,
    port: &ServicePortId,
) -> Vec<AllowedClients<'a>> {
    let Some(route) = config.ingress.get(port) else { return Vec::new() };
    let is_allowed = |cluster| match &route.scope {
        ExportScope::All => true,
        ExportScope::Clusters(clusters) => clusters.contains(cluster) || *cluster == config.cluster,
    };
    config
        .cluster_domains
        .iter()
        .filter(|(_, cluster)| is_allowed(cluster))
        .map(|(domain, _)| AllowedClients::of_domain(config, domain))
        .collect()
}

/// All clients of a trust domain except those with a revoked identity or certificate.
pub(crate) struct AllowedClients<'a> {
    domain: &'a TrustDomain,
    revoked: Vec<&'a Revoked>,
}

impl<'a> AllowedClients<'a> {
    pub(crate) fn of_domain(config: &'a GatewayConfig, domain: &'a TrustDomain) -> Self {
        let revoked = config.bundles.get(domain).into_iter().flat_map(|bundle| &bundle.revoked).collect();
        Self { domain, revoked }
    }

    pub(crate) fn principal(&self) -> rbac::Principal {
        all_clients([self.all()].into_iter().chain(self.revoked().map(not)).collect())
    }

    /// The revoked clients of the trust domain; `None` if there are none.
    pub(crate) fn denied(&self) -> Option<rbac::Principal> {
        Some(all_clients(vec![self.revoked()?, self.all()]))
    }

    fn all(&self) -> rbac::Principal {
        authenticated(prefix(format!("spiffe://{}/", self.domain)))
    }

    fn revoked(&self) -> Option<rbac::Principal> {
        let revoked = |revoked: &&Revoked| match revoked {
            Revoked::Identity(id) => authenticated(exact(id.to_string())),
            Revoked::Certificate(serial) => principal(Identifier::FilterState(FilterStateMatcher {
                key: CLIENT_SERIAL.to_owned(),
                matcher: Some(filter_state_matcher::Matcher::StringMatch(exact(serial.to_string()))),
            })),
        };
        (!self.revoked.is_empty()).then(|| one_client(self.revoked.iter().map(revoked).collect()))
    }
}

/// Allows connections that match `rule`; `None` if there are no clients.
pub(crate) fn policy(rule: Rule, clients: &[AllowedClients<'_>]) -> Option<rbac::Policy> {
    (!clients.is_empty()).then(|| rbac::Policy {
        permissions: vec![rbac::Permission { rule: Some(rule) }],
        principals: clients.iter().map(AllowedClients::principal).collect(),
    })
}
