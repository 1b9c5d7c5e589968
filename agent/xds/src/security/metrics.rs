//! Applies the AuthorizationPolicies of a pod to the metrics of its application, which the sidecar
//! serves on a port of its own.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use agent_envoy_api::envoy::config::rbac::v3::Rbac;
use agent_envoy_api::envoy::config::rbac::v3::permission::Rule;
use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::extensions::filters::http::rbac::v3::Rbac as HttpFilter;
use agent_inject::scrape::{ACCESS_FILTER, ScrapeTarget};
use agent_policy::{EffectivePolicies, Request, is_complete};
use federation_model::TrustDomain;
use ipnet::{IpNet, Ipv4Subnets, Ipv6Subnets};

use super::condition::peers_in;
use super::logic::{all_clients, not, policy};
use crate::common::messages::extension;
use crate::resource::{Resource, ResourceSet};

/// Marks the clients that may read all `targets` in plaintext. It denies no request, because the
/// metrics of Envoy are for all clients.
pub(super) fn filter(
    policies: &EffectivePolicies,
    own: &TrustDomain,
    targets: &[ScrapeTarget],
) -> ResourceSet {
    let requests: Vec<Request> = targets.iter().map(request).collect();
    let readers = policies.plaintext_readers(own, &requests);

    let mut conditions = Vec::new();
    if !is_complete(&readers) {
        conditions.push(peers_in(readers.iter().flat_map(blocks)));
        // The status port forwards the requests of any client from this address.
        let status_port = IpNet::from(IpAddr::from(Ipv4Addr::LOCALHOST));
        conditions.push(not(peers_in([status_port].into_iter())));
    }

    let readers = policy(Rule::Any(true), all_clients(conditions));
    let filter = HttpFilter {
        shadow_rules: Some(Rbac {
            action: Action::Allow.into(),
            policies: BTreeMap::from([("readers".to_owned(), readers)]),
        }),
        ..HttpFilter::default()
    };

    let resource = Resource::new(&extension(ACCESS_FILTER, &filter));
    [(ACCESS_FILTER.to_owned(), resource)].into()
}

fn request(target: &ScrapeTarget) -> Request {
    let path = target.path.split('?').next().unwrap_or_default();
    Request {
        method: "GET".to_owned(),
        path: path.to_owned(),
        authority: format!("localhost:{}", target.port),
        port: target.port,
        ..Request::default()
    }
}

fn blocks(range: &RangeInclusive<IpAddr>) -> Vec<IpNet> {
    match (*range.start(), *range.end()) {
        (IpAddr::V4(first), IpAddr::V4(last)) => {
            Ipv4Subnets::new(first, last, 0).map(IpNet::V4).collect()
        }
        (IpAddr::V6(first), IpAddr::V6(last)) => {
            Ipv6Subnets::new(first, last, 0).map(IpNet::V6).collect()
        }
        _ => Vec::new(),
    }
}
