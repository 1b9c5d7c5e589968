//! A cluster that a patch adds.

use agent_policy::envoy_filter::Cluster;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::value::parse;
use crate::istio::values::{Line, Port, PositiveTime};

const INSTEAD: &str = "name the service in the filter as outbound|PORT||HOST";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Fields {
    name: String,
    r#type: IgnoredAny,
    lb_policy: IgnoredAny,
    connect_timeout: Option<PositiveTime>,
    http2_protocol_options: Option<IgnoredAny>,
    load_assignment: Value,
}

#[derive(Deserialize)]
struct SocketAddress {
    address: Line,
    port_value: Port,
}

pub(super) fn read(value: Value) -> Result<Cluster, String> {
    let fields: Fields = parse(value).map_err(|error| format!("{error}; {INSTEAD}"))?;
    let at = |path: &str| {
        fields
            .load_assignment
            .pointer(&format!("/endpoints/{path}"))
    };

    let address = at("0/lb_endpoints/0/endpoint/address/socket_address")
        .and_then(|it| parse(it.clone()).ok());

    match (address, at("1"), at("0/lb_endpoints/1")) {
        (
            Some(SocketAddress {
                address: Line(host),
                port_value: Port(port),
            }),
            None,
            None,
        ) if !host.is_empty() && !fields.name.is_empty() => Ok(Cluster {
            name: fields.name,
            host,
            port,
            is_http2: fields.http2_protocol_options.is_some(),
            connect_timeout: fields.connect_timeout.map(|PositiveTime(time)| time),
        }),
        _ => Err(format!(
            "is supported only with a name and one endpoint; {INSTEAD}"
        )),
    }
}
