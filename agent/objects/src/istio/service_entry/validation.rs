//! Fields of a ServiceEntry that contradict each other.

use std::net::IpAddr;

use agent_policy::{Hostname, Resolution, ServiceEntry, WorkloadEntry};
use federation_model::SpiffeId;

use crate::FieldPath;

/// The first error: a field below `spec`, and what is wrong with it.
pub(super) fn first_error(entry: &ServiceEntry) -> Option<(FieldPath, &'static str)> {
    let field = |name| FieldPath::of(&[name]);
    let endpoints = &entry.endpoints;
    let resolution = entry.resolution;
    let has_names = |endpoint: &WorkloadEntry| {
        endpoint.address.parse::<IpAddr>().is_err() && endpoint.socket().is_none()
    };

    if entry.hosts.is_empty() {
        return Some((field("hosts"), "is missing or empty"));
    }

    if endpoints.iter().any(|endpoint| endpoint.socket().is_some())
        && (endpoints.len() > 1 || resolution != Resolution::Static)
    {
        return Some((
            field("endpoints"),
            "a Unix socket must be the only endpoint, with the resolution STATIC",
        ));
    }

    if !endpoints.is_empty() && !entry.selector.is_empty() {
        return Some((
            field("endpoints"),
            "cannot be used together with workloadSelector",
        ));
    }

    let has_endpoints = entry.has_endpoints();
    let is_wildcard = |host: &Hostname| host.as_str().starts_with('*');

    match resolution {
        Resolution::Original if has_endpoints => {
            return Some((
                field("resolution"),
                "NONE has no endpoints: use STATIC or DNS",
            ));
        }
        Resolution::Static => {
            if let Some(index) = endpoints.iter().position(has_names) {
                let field = field("endpoints").index(index).key("address");
                return Some((field, "is not an IP address, which STATIC requires"));
            }
        }
        Resolution::DnsFirst if endpoints.len() > 1 || !entry.selector.is_empty() => {
            return Some((
                field("resolution"),
                "DNS_ROUND_ROBIN allows only one endpoint: use DNS",
            ));
        }
        Resolution::Dns | Resolution::DnsFirst if !has_endpoints => {
            if let Some(index) = entry.hosts.iter().position(is_wildcard) {
                let message = "is a wildcard, which DNS cannot resolve: add endpoints or use the resolution NONE";
                return Some((field("hosts").index(index), message));
            }
        }
        _ => {}
    }

    let has_mtls = entry.is_internal && resolution == Resolution::Static;
    if let Some(index) = endpoints
        .iter()
        .position(|endpoint| endpoint.service_account.is_some() && !has_mtls)
    {
        let field = field("endpoints").index(index).key("serviceAccount");
        return Some((field, "has an effect only with MESH_INTERNAL and STATIC"));
    }

    if entry.is_internal {
        let is_identity = |name: &String| has_mtls && name.parse::<SpiffeId>().is_ok();
        if !entry.names.iter().all(is_identity) {
            let message =
                "requires SPIFFE ids and the resolution STATIC if the location is MESH_INTERNAL";
            return Some((field("subjectAltNames"), message));
        }
    }

    None
}
