//! The filters of a pod in its waypoint. A node proxy forwards the connection, so its attributes
//! are in the filter state.
//!
//! Those that precede the routes of a service port also have names of their own, but see the client
//! directly.

use agent_envoy_api::envoy::config::core::v3::{CidrRange, TypedExtensionConfig};
use agent_envoy_api::envoy::config::rbac::v3::permission::Rule;
use agent_envoy_api::envoy::config::rbac::v3::principal::Identifier;
use agent_envoy_api::envoy::config::rbac::v3::{Permission, Principal};
use agent_envoy_api::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;
use agent_envoy_api::envoy::r#type::matcher::v3::filter_state_matcher::Matcher;
use agent_envoy_api::envoy::r#type::matcher::v3::{AddressMatcher, FilterStateMatcher};
use agent_envoy_api::xds::core::v3 as xds;
use agent_ir::Ir;
use agent_policy::EffectivePolicies;

use super::{PEER, certificate, http_configs, rules};
use crate::common::messages::header;
use crate::resource::{ByName, Resource};
use crate::telemetry::filters::PRINCIPAL;

/// The format of the client's identity.
pub(crate) const CLIENT: &str = "%FILTER_STATE(isthmus.principal:PLAIN)%";
/// The filter state with its address.
pub(crate) const ADDRESS: &str = "isthmus.address";
/// The header with its SNI, because a permission cannot read filter state.
pub(crate) const SERVER_NAME: &str = "x-isthmus-server-name";

pub(crate) fn http_filters(uid: &str) -> impl Iterator<Item = HttpFilter> {
    super::http_filters().map(move |filter| HttpFilter {
        name: format!("{}/{uid}", filter.name),
        ..filter
    })
}

/// Their configurations.
pub(crate) fn filters(ir: &Ir, policies: &EffectivePolicies, uid: &str) -> ByName {
    let (mut stages, _tcp) = rules::filters(policies, &ir.trust().trust_domain);
    let rules = stages
        .iter_mut()
        .flat_map(|stage| stage.rules.iter_mut().chain(&mut stage.shadow_rules));

    for policy in rules.flat_map(|rules| rules.policies.values_mut()) {
        policy.principals.iter_mut().for_each(rewrite_principal);
        policy.permissions.iter_mut().for_each(rewrite_permission);
    }

    named(http_configs(ir, policies, &stages, CLIENT), uid)
}

/// The same for the service port with this SNI. They keep the tokens, because the pod validates
/// them again.
pub(crate) fn routing_filters(ir: &Ir, policies: &EffectivePolicies, server_name: &str) -> ByName {
    let mut policies = policies.clone();
    for issuer in policies
        .authentications
        .iter_mut()
        .flat_map(|(_, policy)| &mut policy.issuers)
    {
        issuer.is_forwarded = true;
    }

    let (stages, _tcp) = rules::filters(&policies, &ir.trust().trust_domain);
    named(http_configs(ir, &policies, &stages, PEER), server_name)
}

fn named(configs: Vec<TypedExtensionConfig>, suffix: &str) -> ByName {
    let configs = configs.into_iter().map(|mut config| {
        config.name = format!("{}/{suffix}", config.name);
        (config.name.clone(), Resource::new(&config))
    });
    configs.collect()
}

fn rewrite_principal(Principal { identifier }: &mut Principal) {
    let (key, matcher) = match identifier {
        Some(Identifier::AndIds(set) | Identifier::OrIds(set)) => {
            return set.ids.iter_mut().for_each(rewrite_principal);
        }
        Some(Identifier::NotId(one)) => return rewrite_principal(one),
        Some(Identifier::Custom(custom)) => (
            PRINCIPAL,
            certificate::id_matcher(custom).map(Matcher::StringMatch),
        ),
        Some(Identifier::DirectRemoteIp(CidrRange {
            address_prefix,
            prefix_len,
        })) => {
            let ranges = vec![xds::CidrRange {
                address_prefix: address_prefix.clone(),
                prefix_len: *prefix_len,
            }];
            (
                ADDRESS,
                Some(Matcher::AddressMatch(AddressMatcher { ranges })),
            )
        }
        _ => return,
    };

    *identifier = Some(Identifier::FilterState(FilterStateMatcher {
        key: key.to_owned(),
        matcher,
    }));
}

fn rewrite_permission(Permission { rule }: &mut Permission) {
    match rule {
        Some(Rule::AndRules(set) | Rule::OrRules(set)) => {
            set.rules.iter_mut().for_each(rewrite_permission)
        }
        Some(Rule::NotRule(one)) => rewrite_permission(one),
        Some(Rule::RequestedServerName(name)) => {
            *rule = Some(Rule::Header(header(
                SERVER_NAME,
                HeaderMatchSpecifier::StringMatch(name.clone()),
            )))
        }
        _ => {}
    }
}
