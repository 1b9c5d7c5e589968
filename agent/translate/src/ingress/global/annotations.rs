//! The annotations of a Gateway for global hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_policy::health_check::HealthCheck;
use federation_model::GlobalHost;
use federation_model::global_host::{IngressHost, MAX_HOST_ADDRESSES};
use federation_model::ids::GatewayHost;

use crate::ingress::GatewayAddress;

/// `true` publishes the host names of its listeners and routes as global hosts. DNS answers also
/// need a grant.
pub(super) const GLOBAL: &str = "isthmus.dev/global";
/// What DNS answers for its global hosts: up to 8 IP addresses, or one host name. Default: the
/// addresses in its status.
pub(super) const PUBLIC_ADDRESSES: &str = "isthmus.dev/public-addresses";

/// A path such as `/healthz`, which the agent requests from its Envoys for each global host. A host
/// is not ready while the status is 500 or more, or no response arrives in time.
pub(super) const HEALTH_CHECK: &str = "isthmus.dev/health-check";

type Annotations = BTreeMap<String, String>;

pub(super) fn is_global(annotations: &Annotations) -> Result<bool, String> {
    let dependent = [PUBLIC_ADDRESSES, HEALTH_CHECK]
        .into_iter()
        .find(|it| annotations.contains_key(*it));
    if let Some(dependent) = dependent
        && !annotations.contains_key(GLOBAL)
    {
        return Err(format!("is missing, so {dependent} has no effect"));
    }

    let value = annotations
        .get(GLOBAL)
        .map_or(Ok(false), |value| value.parse());
    value.map_err(|_| r#"must be "true" or "false"; the Gateway publishes no host"#.to_owned())
}

pub(super) fn health_check(annotations: &Annotations) -> Result<Option<HealthCheck>, String> {
    let check = annotations
        .get(HEALTH_CHECK)
        .map(|text| text.parse())
        .transpose();

    check.map_err(|error| format!("{error}; the hosts are not checked"))
}

/// The addresses in the annotation, or else those of `own` that a DNS answer can have.
pub(super) fn public_addresses(
    annotations: &Annotations,
    own: &[GatewayAddress],
) -> Result<IngressHost, String> {
    let Some(text) = annotations.get(PUBLIC_ADDRESSES) else {
        return Ok(usable(own));
    };

    if let Some(alias) = alias(text.trim()) {
        return Ok(IngressHost {
            alias: Some(alias),
            ..IngressHost::default()
        });
    }

    let addresses: Option<BTreeSet<_>> = text
        .split(',')
        .map(|it| unicast(it.trim().parse().ok()?))
        .collect();

    match addresses {
        Some(addresses) if addresses.len() <= MAX_HOST_ADDRESSES => Ok(IngressHost {
            addresses,
            ..IngressHost::default()
        }),
        _ => Err(format!(
            "must be 1 to {MAX_HOST_ADDRESSES} unicast IP addresses separated by commas, or one host name; the hosts have no address"
        )),
    }
}

fn usable(own: &[GatewayAddress]) -> IngressHost {
    let mut public = IngressHost::default();
    for address in own {
        match address {
            GatewayAddress::Ip(_) if public.addresses.len() == MAX_HOST_ADDRESSES => {}
            GatewayAddress::Ip(ip) => public.addresses.extend(unicast(*ip)),
            GatewayAddress::Hostname(name) => public.alias = public.alias.or_else(|| alias(name)),
        }
    }

    // A name with a CNAME record can have no other records.
    if !public.addresses.is_empty() {
        public.alias = None;
    }

    public
}

fn unicast(ip: IpAddr) -> Option<IpAddr> {
    Some(ip.to_canonical()).filter(|ip| !ip.is_unspecified() && !ip.is_multicast())
}

/// A mistyped IPv4 address is no host name.
fn alias(text: &str) -> Option<GatewayHost> {
    let name: GlobalHost = text.parse().ok()?;
    let (_, top_level) = name.as_str().rsplit_once('.')?;
    if !top_level.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return None;
    }
    name.as_str().parse().ok()
}
