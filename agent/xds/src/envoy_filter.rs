//! Applies the patches of EnvoyFilters to finished listeners and routes.
//!
//! Reading order: [`patch`] → `listener` → `chain` → `routes` → `json` → [`probe()`].

mod chain;
mod clusters;
mod json;
mod listener;
pub(crate) mod patches;
mod probe;
mod routes;

use std::collections::{BTreeMap, BTreeSet};

use agent_envoy_api::envoy::config::core::v3::address::Address;
use agent_envoy_api::envoy::config::core::v3::socket_address::PortSpecifier;
use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::extensions::matching::common_inputs::network::v3::DestinationPortInput;
use agent_policy::envoy_filter::{Operation, Patch, PatchContext};

use self::listener::{apply_settings, insert_listener_filters};
use super::telemetry::selection;
use crate::common::matcher::{exact, nested, tree};
use crate::inbound;
use crate::outbound::{capture, external};
use crate::resource::Resource;

pub(crate) use self::clusters::clusters;
pub(crate) use self::probe::{PROBE, probe};
pub(crate) use self::routes::patch_routes;

/// The listener with the patches that match it. Envoy drains the filter chains that change.
pub(crate) fn patch(original: &Resource, patches: &[&Patch]) -> Resource {
    let Some((mut listener, patches)) = matching(original, patches) else {
        return original.clone();
    };

    insert_listener_filters(&mut listener, &patches);
    apply_settings(&mut listener, &patches);

    let is_gateway = context(&listener) == PatchContext::Gateway;
    let for_port = |port| {
        Vec::from_iter(
            patches
                .iter()
                .copied()
                .filter(|it| is_gateway || it.port.is_none() || it.port == port),
        )
    };

    // All ports of a sidecar share their chains, so a port with patches gets copies.
    let ports: BTreeSet<_> = if is_gateway {
        BTreeSet::new()
    } else {
        patches.iter().filter_map(|patch| patch.port).collect()
    };

    let mut copies = Vec::new();
    let mut by_port = Vec::new();

    for port in ports {
        selection::use_matcher(&mut listener);

        let mut names = BTreeMap::new();
        for original in &listener.filter_chains {
            let mut copy = chain::patched(original, &for_port(Some(port)));
            if copy != chain::patched(original, &for_port(None)) {
                copy.name = format!("{}@{port}", original.name);
                names.insert(original.name.clone(), copy.name.clone());
                copies.push(copy);
            }
        }

        let mut matcher = listener.filter_chain_matcher.clone().unwrap_or_default();
        selection::rename(&mut matcher, &names);
        by_port.push((port.to_string(), nested(matcher)));
    }

    for chain in listener
        .filter_chains
        .iter_mut()
        .chain(&mut listener.default_filter_chain)
    {
        *chain = chain::patched(chain, &for_port(None));
    }

    if !copies.is_empty() {
        listener.filter_chains.extend(copies);
        listener.filter_chain_matcher = Some(tree(
            &DestinationPortInput {},
            exact(by_port),
            listener.filter_chain_matcher.map(nested),
        ));
    }

    // The rest of the version carries the settings of telemetry to the next agent.
    let Resource { version, body } = Resource::new(&listener);
    Resource {
        version: format!("{version} {}", original.version).into(),
        body,
    }
}

/// A TCP listener with its patches; `None` if there are none.
fn matching<'a>(listener: &Resource, patches: &[&'a Patch]) -> Option<(Listener, Vec<&'a Patch>)> {
    let listener: Listener = listener
        .body
        .to_msg()
        .ok()
        .filter(|it: &Listener| !it.filter_chains.is_empty())?;
    // The inbound listener has already applied the patches for its connections.
    if listener.name == inbound::late_detection::NAME {
        return None;
    }
    let Address::SocketAddress(address) = listener.address.as_ref()?.address.as_ref()? else {
        return None;
    };
    let own = context(&listener);
    let matches = |patch: &&Patch| {
        let is_for_listener = matches!(
            patch.operation,
            Operation::InsertListenerFilter(..) | Operation::MergeListener(..)
        );

        let has_port = patch.port.is_none_or(|port| match own {
            PatchContext::Gateway => {
                address.port_specifier == Some(PortSpecifier::PortValue(port.get().into()))
            }
            _ => !is_for_listener,
        });

        [PatchContext::Any, own].contains(&patch.context)
            && has_port
            && !(is_for_listener && listener.name == external::TLS)
    };
    let patches: Vec<_> = patches.iter().copied().filter(matches).collect();
    if patches.is_empty() {
        return None;
    }

    Some((listener, patches))
}

fn context(listener: &Listener) -> PatchContext {
    match listener.name.as_str() {
        inbound::LISTENER => PatchContext::SidecarInbound,
        capture::LISTENER | external::TLS => PatchContext::SidecarOutbound,
        _ => PatchContext::Gateway,
    }
}
