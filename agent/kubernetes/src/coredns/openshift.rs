//! The stub zone in `spec.servers` of OpenShift's DNS operator, which generates the Corefile and
//! reverts edits of it.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::block::{ZONE, upstream};
use super::corefile::is_in_zone;
use super::object::{Edit, Object, list, text};
use super::outcome::{CoreDnsError, ZoneChange};

pub(super) const DNS: Object<'_> = Object {
    path: "/apis/operator.openshift.io/v1/dnses/default",
    what: "dns.operator.openshift.io/default",
};
/// The name of our entry.
const NAME: &str = "isthmus";

/// Our entry of `spec.servers`.
pub(super) fn server(dns: IpAddr) -> Value {
    json!({"name": NAME, "zones": [ZONE], "forwardPlugin": {"upstreams": [upstream(dns)]}})
}

/// Forwards the zone to `dns`, or removes our entry. A merge patch replaces a list, so it repeats
/// the other entries.
pub(super) fn edit(operator: &Value, dns: Option<IpAddr>) -> Result<Edit, CoreDnsError> {
    let is_ours =
        |server: &&Value| text(server, "/name") == Some(NAME) && list(server, "/zones") == [ZONE];
    let (ours, mut servers): (Vec<&Value>, Vec<&Value>) =
        list(operator, "/spec/servers").iter().partition(is_ours);

    let serves_zone = |server: &Value| {
        list(server, "/zones")
            .iter()
            .filter_map(Value::as_str)
            .any(is_in_zone)
    };

    if dns.is_some()
        && let Some(other) = servers.iter().find(|server| serves_zone(server))
    {
        let entry = text(other, "/name").unwrap_or_default().to_owned();
        return Err(CoreDnsError::Taken {
            what: DNS.what,
            entry,
        });
    }

    let wanted = dns.map(server);

    // The API server adds defaults to an entry, so only the upstreams are compared.
    let upstreams = |server| list(server, "/forwardPlugin/upstreams");
    let change = ZoneChange::between(
        ours.first().copied().map(upstreams),
        wanted.as_ref().map(upstreams),
    );
    servers.extend(&wanted);

    Ok((
        change,
        json!({"spec": {"servers": (!servers.is_empty()).then_some(servers)}}),
    ))
}
