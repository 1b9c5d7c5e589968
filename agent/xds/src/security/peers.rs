//! The filters that check the peers of a sidecar before any AuthorizationPolicy: export scopes, revocations and PeerAuthentication.

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{GatewayConfig, ServicePortId};
use agent_envoy_api::envoy::config::listener::v3::Filter;
use agent_envoy_api::envoy::config::rbac::v3::permission::{Rule, Set};
use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::config::rbac::v3::{Policy, Rbac};
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac as HttpRbac;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as NetworkRbac;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config as Gate;
use federation_model::ExportScope;
use prost::Name;

use super::gate::{Stage, gate};
use super::identity::{any_identity, gateway};
use super::logic::{not, one_client, one_request, permission, policy};
use crate::common::listener::discovered;
use crate::common::messages::{extension, prefix, suffix};
use crate::http;
use crate::resource::{ByName, Resource};
use crate::standalone::inbound::{AllowedClients, allowed_clients, client_serial};

const ALLOW: &str = "authorization";
const DENY: &str = "peers_deny";
const DENY_REQUESTS: &str = "peers_deny_requests";
const GATE: &str = "peers_gate";

/// What the filters of a pod depend on, apart from the trust bundles.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PeerRules {
    /// The ports that accept only mTLS.
    pub(crate) required: PortSet,
    /// The exported service ports of the pod.
    pub(crate) exports: Vec<ServicePortId>,
}

/// For connections with mTLS.
pub(crate) fn network_filters() -> [Filter; 3] {
    [client_serial(), discovered::<NetworkRbac>(ALLOW), discovered::<NetworkRbac>(DENY)]
}

/// For TCP connections with mTLS.
pub(crate) fn tcp_gate() -> Filter {
    discovered::<Gate>(GATE)
}

/// For requests on connections that were accepted before the rules changed.
pub(crate) fn http_filter() -> HttpFilter {
    http::discovered(DENY_REQUESTS, vec![HttpRbac::type_url()])
}

impl PeerRules {
    pub(crate) fn filters(&self, config: &GatewayConfig) -> ByName {
        let (allow, deny) = (self.allowed(config), self.denied(config));
        let network =
            |rules| NetworkRbac { rules, stat_prefix: "inbound.".to_owned(), ..NetworkRbac::default() };
        let filters = [
            extension(GATE, &gate(Stage::Handshake, deny.iter().chain([&allow]))),
            extension(ALLOW, &network(Some(allow))),
            extension(DENY, &network(deny.clone())),
            extension(DENY_REQUESTS, &HttpRbac { rules: deny, ..HttpRbac::default() }),
        ];
        filters.iter().map(|filter| (filter.name.clone(), Resource::new(filter))).collect()
    }

    /// Workloads of the local trust domain, and those of clusters in the scope of an export.
    fn allowed(&self, config: &GatewayConfig) -> Rbac {
        let local = AllowedClients::of_domain(config, &config.trust_domain).principal();
        let local = ("local trust domain".to_owned(), policy(Rule::Any(true), local));
        let exports = self.exports.iter().map(|id| (id.to_string(), export(config, id, true)));
        Rbac { action: Action::Allow.into(), policies: exports.chain([local]).collect() }
    }

    fn denied(&self, config: &GatewayConfig) -> Option<Rbac> {
        let revoked = config.bundles.keys().filter_map(|domain| {
            let clients = AllowedClients::of_domain(config, domain).denied()?;
            Some((format!("revoked in {domain}"), policy(Rule::Any(true), clients)))
        });
        let has_scope =
            |id: &&ServicePortId| config.ingress.get(id).is_some_and(|route| route.scope != ExportScope::All);
        let out_of_scope =
            self.exports.iter().filter(has_scope).map(|id| (id.to_string(), export(config, id, false)));
        let strict = (self.required != PortSet::default())
            .then(|| ("mTLS required".to_owned(), self.without_mtls(config)));
        let rules = Rbac {
            action: Action::Deny.into(),
            policies: revoked.chain(out_of_scope).chain(strict).collect(),
        };
        (!rules.policies.is_empty()).then_some(rules)
    }

    /// Clients without mTLS on ports that require it. Those of the local east-west gateway sent plaintext to it.
    fn without_mtls(&self, config: &GatewayConfig) -> Policy {
        let PortSet { by_default, exceptions } = &self.required;
        let listed = one_request(
            exceptions.iter().map(|port| permission(Rule::DestinationPort((*port).into()))).collect(),
        );
        Policy {
            permissions: vec![if *by_default { permission(Rule::NotRule(Box::new(listed))) } else { listed }],
            principals: vec![not(any_identity()), gateway(config.trust_domain.as_str())],
        }
    }
}

/// Connections to an exported port or one of its subsets, from clients inside or outside of its scope.
fn export(config: &GatewayConfig, id: &ServicePortId, is_inside: bool) -> Policy {
    let name = id.subset_sni("*");
    let (start, end) = name.split_once('*').unwrap_or((&name, &name));
    let rules = [prefix(start.to_owned()), suffix(end.to_owned())]
        .map(Rule::RequestedServerName)
        .map(permission)
        .into();
    let clients = one_client(allowed_clients(config, id).iter().map(AllowedClients::principal).collect());
    policy(Rule::AndRules(Set { rules }), if is_inside { clients } else { not(clients) })
}
