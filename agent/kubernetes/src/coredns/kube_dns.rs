//! The stub zone in `stubDomains` of the ConfigMap `kube-system/kube-dns` (GKE): a JSON object with
//! the servers of each domain.

use std::net::IpAddr;

use serde_json::{Map, Value, json};

use super::block::ZONE;
use super::corefile::is_in_zone;
use super::object::{Edit, Object, text};
use super::outcome::{CoreDnsError, ZoneChange};

pub(super) const CONFIG_MAP: Object<'_> = Object {
    path: "/api/v1/namespaces/kube-system/configmaps/kube-dns",
    what: "ConfigMap kube-system/kube-dns",
};
/// The address that the agent wrote. An entry has no name or comment that could tell who owns it.
const ANNOTATION: &str = "isthmus.dev/stub-domain";

/// Forwards the zone to `dns`, or removes our entry. An entry that already has this address is
/// adopted.
pub(super) fn edit(config_map: &Value, dns: Option<IpAddr>) -> Result<Edit, CoreDnsError> {
    let annotations = config_map.pointer("/metadata/annotations");
    let written = annotations.and_then(|annotations| annotations.get(ANNOTATION)?.as_str());
    let address = dns.map(|dns| dns.to_string());
    if written.is_none() && address.is_none() {
        return Ok((ZoneChange::None, Value::Null));
    }

    let mut domains: Map<String, Value> = match text(config_map, "/data/stubDomains").map(str::trim)
    {
        None | Some("") => Map::new(),
        Some(domains) => serde_json::from_str(domains).map_err(CoreDnsError::StubDomains)?,
    };

    let forwards_to = |address: &str| domains.get(ZONE) == Some(&json!([address]));
    let is_ours = written
        .into_iter()
        .chain(address.as_deref())
        .any(forwards_to);
    let before = if is_ours { domains.remove(ZONE) } else { None };

    if let Some(address) = &address {
        if let Some(domain) = domains.keys().find(|domain| is_in_zone(domain)) {
            return Err(CoreDnsError::Taken {
                what: CONFIG_MAP.what,
                entry: domain.clone(),
            });
        }
        domains.insert(ZONE.to_owned(), json!([address]));
    }

    let change = match (before, address.as_deref()) {
        (_, None) => ZoneChange::Removed,
        (before, Some(address)) => ZoneChange::between(
            before.map(|servers| (servers, written)),
            Some((json!([address]), Some(address))),
        ),
    };

    let domains = if domains.is_empty() {
        None
    } else {
        Some(format!("{:#}\n", Value::Object(domains)))
    };

    Ok((
        change,
        json!({"metadata": {"annotations": {ANNOTATION: address}}, "data": {"stubDomains": domains}}),
    ))
}
