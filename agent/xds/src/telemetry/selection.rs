//! Makes a listener select its filter chains by name, so that it can have chains that nothing
//! selects.

use std::collections::BTreeMap;

use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::extensions::matching::common_inputs::network::v3::{
    DestinationPortInput, ServerNameInput, TransportProtocolInput,
};
use agent_envoy_api::xds::r#type::matcher::v3::matcher::{MatcherType, on_match};
use agent_envoy_api::xds::r#type::matcher::v3::server_name_matcher::DomainMatcher;
use agent_envoy_api::xds::r#type::matcher::v3::{IpMatcher, Matcher, ServerNameMatcher};

use super::edit;
use crate::common::matcher::{OnMatch, TreeType, chain, exact, extension, nested, tree};

/// Replaces the conditions of the chains, and the default chain, by a matcher.
pub(crate) fn use_matcher(listener: &mut Listener) {
    let mut matcher = listener
        .filter_chain_matcher
        .take()
        .unwrap_or_else(|| take_conditions(listener));

    if let Some(default) = listener.default_filter_chain.take() {
        visit(
            &mut matcher,
            &|matcher| {
                _ = matcher
                    .on_no_match
                    .get_or_insert_with(|| chain(&default.name).into())
            },
            &|_| {},
        );

        listener.filter_chains.push(default);
    }

    listener.filter_chain_matcher = Some(matcher);
}

/// Replaces the names of the chains that a matcher selects.
pub(crate) fn rename(matcher: &mut Matcher, names: &BTreeMap<String, String>) {
    visit(matcher, &|_| {}, &|selection| {
        if let Some(on_match::OnMatch::Action(action)) = &selection.on_match
            && let Some(name) = names.get(&action.name)
        {
            *selection = chain(name);
        }
    });
}

/// The chains for TLS on one port.
#[derive(Default)]
struct Hosts {
    named: Vec<DomainMatcher>,
    others: Option<OnMatch>,
}

/// A chain has no condition, or it requires TLS, and possibly a port and server names.
fn take_conditions(listener: &mut Listener) -> Matcher {
    let mut ports = BTreeMap::<Option<u32>, Hosts>::new();

    let mut unconditional = None;
    for filter_chain in &mut listener.filter_chains {
        let on_match = Some(chain(&filter_chain.name));
        let Some(condition) = filter_chain.filter_chain_match.take() else {
            unconditional = on_match;
            continue;
        };

        let hosts = ports.entry(condition.destination_port).or_default();
        if condition.server_names.is_empty() {
            hosts.others = on_match;
        } else {
            hosts.named.push(DomainMatcher {
                domains: condition.server_names,
                on_match,
            });
        }
    }

    let any_port = ports.remove(&None).and_then(Hosts::select);
    let ports: Vec<_> = ports
        .into_iter()
        .filter_map(|(port, hosts)| Some((port?.to_string(), hosts.select()?)))
        .collect();

    let with_tls = if ports.is_empty() {
        any_port
    } else {
        Some(nested(tree(
            &DestinationPortInput {},
            exact(ports),
            any_port,
        )))
    };

    match with_tls {
        Some(tls) => tree(
            &TransportProtocolInput {},
            exact([("tls".to_owned(), tls)]),
            unconditional,
        ),
        None => Matcher {
            matcher_type: None,
            on_no_match: unconditional.map(Box::new),
        },
    }
}

impl Hosts {
    fn select(self) -> Option<OnMatch> {
        if self.named.is_empty() {
            return self.others;
        }

        let names = extension(
            "names",
            &ServerNameMatcher {
                domain_matchers: self.named,
            },
        );

        Some(nested(tree(
            &ServerNameInput {},
            TreeType::CustomMatch(names),
            self.others,
        )))
    }
}

/// Calls `on_matcher` for a tree and all trees in it, and `on_leaf` for each selection of a chain.
fn visit(matcher: &mut Matcher, on_matcher: &dyn Fn(&mut Matcher), on_leaf: &dyn Fn(&mut OnMatch)) {
    on_matcher(matcher);
    let child = |selection: &mut OnMatch| match &mut selection.on_match {
        Some(on_match::OnMatch::Matcher(nested)) => visit(nested, on_matcher, on_leaf),
        _ => on_leaf(selection),
    };

    matcher
        .on_no_match
        .as_deref_mut()
        .into_iter()
        .for_each(child);

    let Some(MatcherType::MatcherTree(tree)) = &mut matcher.matcher_type else {
        return;
    };

    match &mut tree.tree_type {
        Some(TreeType::ExactMatchMap(entries) | TreeType::PrefixMatchMap(entries)) => {
            entries.map.values_mut().for_each(child)
        }
        Some(TreeType::CustomMatch(custom)) => {
            let Some(custom) = &mut custom.typed_config else {
                return;
            };

            edit(custom, |ranges: &mut IpMatcher| {
                ranges
                    .range_matchers
                    .iter_mut()
                    .flat_map(|range| &mut range.on_match)
                    .for_each(child);
            });

            edit(custom, |names: &mut ServerNameMatcher| {
                names
                    .domain_matchers
                    .iter_mut()
                    .flat_map(|name| &mut name.on_match)
                    .for_each(child);
            });
        }
        None => {}
    }
}
