//! The value of a patch. Envoy validates the configuration in it.

use agent_policy::envoy_filter::Extension;
use agent_policy::{ClusterDomain, Destination};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::DEFAULT_NAMESPACE;
use crate::checks::short;
use crate::istio::host::Host;

/// Maximum nesting of a configuration. Each level is three protobuf messages, and decoders stop
/// at 100.
const MAX_DEPTH: usize = 24;
/// Filters that older resources name without a type, and their types below
/// `envoy.extensions.filters`.
const UNTYPED: [(&str, &str); 3] = [
    ("proxy_protocol", "listener.proxy_protocol.v3.ProxyProtocol"),
    ("tls_inspector", "listener.tls_inspector.v3.TlsInspector"),
    ("grpc_web", "http.grpc_web.v3.GrpcWeb"),
];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Filter {
    name: String,
    #[serde(alias = "typedConfig")]
    typed_config: Map<String, Value>,
}

pub(super) fn parse<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    serde_json::from_value(value).map_err(|error| format!("is not supported: {error}"))
}

/// A filter with `name` and `typed_config`.
pub(super) fn filter(value: Value) -> Result<Extension, String> {
    let Filter {
        name,
        typed_config: mut config,
    } = parse(value)?;

    let mut type_url = config.remove("@type");
    if type_url
        .as_ref()
        .and_then(Value::as_str)
        .is_some_and(|url| url.ends_with(".TypedStruct"))
    {
        type_url = config
            .remove("type_url")
            .or_else(|| config.remove("typeUrl"));
        config = config
            .get("value")
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default();
    }

    let type_url = match (
        type_url,
        UNTYPED.iter().find(|(end, _)| name.ends_with(end)),
    ) {
        (Some(Value::String(url)), _) => url,
        (_, Some((_, name))) => format!("type.googleapis.com/envoy.extensions.filters.{name}"),
        _ => return Err("needs a typed_config with an @type".to_owned()),
    };

    if type_url.contains(".wasm.") {
        return Err(format!(
            "Wasm is not supported. {}",
            crate::fields::instead_of("WasmPlugin")
        ));
    }

    if !type_url.starts_with("type.googleapis.com/envoy.extensions.") {
        return Err(format!(
            "{:?} is not supported: use an extension of Envoy's API v3",
            short(&type_url)
        ));
    }

    Ok(Extension {
        name: if name.is_empty() {
            type_url.clone()
        } else {
            name
        },
        type_url,
        config: config.into(),
    })
}

/// Fields of the last network filter.
pub(super) fn proxy(value: Value) -> Result<Extension, String> {
    let proxy = filter(value)?;
    let is_known = [".v3.HttpConnectionManager", ".v3.TcpProxy"]
        .iter()
        .any(|end| proxy.type_url.ends_with(end));
    is_known.then_some(proxy).ok_or_else(|| {
        "is not supported: merge into an HttpConnectionManager or a TcpProxy".to_owned()
    })
}

/// The names `outbound|PORT|SUBSET|HOST` in a configuration, also inside of scripts.
pub(super) fn clusters(
    config: &Value,
    cluster_domain: &ClusterDomain,
) -> Result<Vec<(String, Destination)>, String> {
    if depth(config) > MAX_DEPTH {
        return Err(format!("has more than {MAX_DEPTH} levels"));
    }

    let text = config.to_string();
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"|.-".contains(c));
    let names = words.filter(|word| word.starts_with("outbound|"));
    let parse = |name: &str| {
        destination(name, cluster_domain)
            .ok_or_else(|| format!("{:?} is not outbound|PORT|SUBSET|HOST", short(name)))
    };

    names
        .map(|name| Ok((name.to_owned(), parse(name)?)))
        .collect()
}

fn destination(cluster: &str, cluster_domain: &ClusterDomain) -> Option<Destination> {
    let [_, port, subset, host] = cluster.split('|').collect::<Vec<_>>().try_into().ok()?;
    Some(Destination {
        service: Host::parse(host, cluster_domain)
            .ok()?
            .into_service(&DEFAULT_NAMESPACE.parse().ok()?),
        port: Some(port.parse().ok()?),
        subset: (!subset.is_empty()).then(|| subset.to_ascii_lowercase()),
        route_namespace: None,
    })
}

fn depth(value: &Value) -> usize {
    let fields = value.as_object().into_iter().flat_map(Map::values);
    fields
        .chain(value.as_array().into_iter().flatten())
        .map(|inner| depth(inner) + 1)
        .max()
        .unwrap_or_default()
}
