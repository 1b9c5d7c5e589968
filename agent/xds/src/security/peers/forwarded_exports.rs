//! [`ForwardedExports::includes`] as RBAC policies.

use std::collections::BTreeSet;
use std::net::IpAddr;

use agent_data_plane::{ClusterTag, Trust};
use agent_envoy_api::envoy::config::core::v3::CidrRange;
use agent_envoy_api::envoy::config::rbac::v3::permission::Rule;
use agent_envoy_api::envoy::config::rbac::v3::principal::Identifier;
use agent_envoy_api::envoy::config::rbac::v3::{Permission, Policy, Principal};
use agent_ir::ForwardedExports;
use federation_model::ExportScope;

use super::in_scope;
use crate::common::messages::{contains, prefix, suffix};
use crate::security::logic::{
    all_clients, all_requests, one_client, one_request, permission, principal,
};

/// One policy for each scope, because the clients of a scope are the largest part. The policies
/// name no ports, so a new port works as soon as a gateway knows it.
pub(super) fn policies(trust: &Trust, forwarded: &ForwardedExports) -> Vec<(String, Policy)> {
    let mut hosts_by_scope: Vec<(&ExportScope, BTreeSet<String>)> = Vec::new();
    for (id, scope) in &forwarded.exports {
        let (_port, host) = id.sni_affixes();
        match hosts_by_scope.iter_mut().find(|(other, _)| *other == scope) {
            Some((_, hosts)) => drop(hosts.insert(host)),
            None => hosts_by_scope.push((scope, [host].into())),
        }
    }

    let gateways = one_client(forwarded.gateways.iter().copied().map(source).collect());
    let policy = |(index, (scope, hosts)): (usize, (&ExportScope, BTreeSet<String>))| {
        let hosts = hosts
            .into_iter()
            .map(|host| permission(Rule::RequestedServerName(suffix(host))));
        let request = all_requests(vec![
            one_request(hosts.collect()),
            for_local_cluster(trust, forwarded),
        ]);
        let client = all_clients(vec![gateways.clone(), one_client(in_scope(trust, scope))]);
        let policy = Policy {
            permissions: vec![request],
            principals: vec![client],
        };
        (format!("through a local gateway {index}"), policy)
    };
    hosts_by_scope.into_iter().enumerate().map(policy).collect()
}

/// The SNI has no cluster tag, or it has the local one after the port.
fn for_local_cluster(trust: &Trust, forwarded: &ForwardedExports) -> Permission {
    let tag = ClusterTag::prepend(Some(ClusterTag::of(&trust.cluster)), "");
    let ports: BTreeSet<_> = forwarded
        .exports
        .keys()
        .map(|id| id.sni_affixes().0)
        .collect();

    let name = |matcher| permission(Rule::RequestedServerName(matcher));
    let any_tag = name(contains(ClusterTag::MARKER.to_owned()));
    let mut names = vec![permission(Rule::NotRule(Box::new(any_tag)))];
    names.extend(
        ports
            .iter()
            .map(|port| name(prefix(format!("{port}{tag}")))),
    );
    one_request(names)
}

fn source(address: IpAddr) -> Principal {
    principal(Identifier::DirectRemoteIp(CidrRange {
        address_prefix: address.to_string(),
        prefix_len: Some(if address.is_ipv4() { 32 } else { 128 }),
    }))
}
