//! The format of a case. A file is a list of cases.

use std::collections::{BTreeMap, BTreeSet};

use agent_manifests::yaml::Node;
use agent_objects::KINDS;
use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::{Value, json};

use super::credentials::jwks;

/// Resources, and requests that show their effect. Without `differs`, the expectations are the
/// behavior of Istio.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    /// States the behavior.
    #[serde(rename = "name")]
    _name: String,
    /// See [`parse_resources`]. They replace the resources of the topology with the same names.
    #[serde(skip)]
    pub resources: Vec<Value>,
    /// A JSON merge patch for the settings of the topology.
    pub settings: Option<Value>,
    pub requests: Vec<Request>,
    /// What Istio does instead. `isthmus migrate` must report one of the resources, unless the
    /// difference is `general`.
    pub differs: Option<String>,
    /// A quote from the list of general differences.
    pub general: Option<String>,
    /// A part of what `isthmus migrate` reports about a resource.
    pub reported: Option<String>,
}

/// A request or a connection, and its expected result.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Request {
    /// A host of the topology. Default: `client`.
    from: Option<String>,
    /// The path is not normalized. The schemes are `http` and `https` for HTTP/1.1, `h2c` and `h2`
    /// for HTTP/2, `tcp` and `tls` for a line that is not HTTP, and `greeting` for a client that
    /// waits for the server.
    pub url: String,
    /// The name or address to connect to. Default: the host of the URL.
    pub address: Option<String>,
    pub method: Option<String>,
    /// Each header has a value, or a list of values.
    pub headers: BTreeMap<String, Value>,
    pub body: String,
    /// Default: the host of the URL. An empty text sends none.
    pub sni: Option<String>,
    /// The client certificate: the name of a Secret, or a SPIFFE id of the cluster.
    pub certificate: Option<String>,
    /// Whether the client offers only TLS 1.2.
    pub tls12: bool,
    pub alpn: Option<Vec<String>>,
    /// Bytes before all others, such as a PROXY protocol header.
    pub prefix: String,
    /// The claims of a JWT. It replaces `$TOKEN` in the URL and the headers, or else it is the
    /// bearer token.
    pub token: Option<Value>,
    /// Whether an unknown key signs the token.
    pub forged: bool,
    /// Minimum number of requests, each on a new connection. More follow until all expected
    /// statuses and pods have occurred.
    pub count: Option<usize>,

    /// The status, or the set of statuses. Default: 200, which also stands for the line of a
    /// server.
    pub status: Option<Value>,
    /// Whether the connection fails, or ends without a response.
    pub closed: bool,
    /// The set of hosts that respond.
    pub pods: Option<BTreeSet<String>>,
    /// Whether one host responds to all requests.
    pub sticky: bool,
    /// Patterns for what the server records. A pattern is a text, `null` for an absent value,
    /// `{contains: TEXTS}` or `{not: PATTERN}`.
    pub seen: BTreeMap<String, Value>,
    /// Patterns for the `headers` and the `body` of the response, and for the Secret with the
    /// `certificate` of the server.
    pub response: BTreeMap<String, Value>,
    /// The number of requests with this path that each host receives, including retries and
    /// mirrored requests.
    pub received: BTreeMap<String, usize>,
}

impl Case {
    pub fn parse(node: &Node) -> Result<Self> {
        let mut fields = node.to_json();
        fields
            .as_object_mut()
            .context("a case is a map")?
            .remove("resources");

        let mut case: Self = serde_json::from_value(fields)?;
        if let Some(resources) = node.get("resources") {
            case.resources = parse_resources(resources)?;
        }

        Ok(case)
    }
}

impl Request {
    pub fn sender(&self) -> &str {
        self.from.as_deref().unwrap_or("client")
    }
}

/// Parses a map with the entries `Kind namespace/name: spec`, the oldest resource first. The
/// default namespace is `demo`.
///
/// A key `metadata` in the spec belongs to the resource. `$JWKS` stands for the keys that verify
/// the tokens of requests.
pub fn parse_resources(map: &Node) -> Result<Vec<Value>> {
    let keys = jwks().replace('"', "\\\"");

    let mut resources = Vec::new();
    for (index, title) in map.keys().into_iter().enumerate() {
        let (kind, name) = title
            .split_once(' ')
            .with_context(|| format!("{title:?} is not `Kind name`"))?;
        let (namespace, name) = name.split_once('/').unwrap_or(("demo", name));

        let mut spec: Value = map
            .get(title)
            .unwrap()
            .to_json()
            .to_string()
            .replace("$JWKS", &keys)
            .parse()?;

        let created = format!("2025-01-01T00:{:02}:{:02}Z", index / 60, index % 60);
        let mut metadata =
            json!({"namespace": namespace, "name": name, "creationTimestamp": created});

        if let Some(more) = spec
            .as_object_mut()
            .and_then(|spec| spec.remove("metadata"))
        {
            json_patch::merge(&mut metadata, &more);
        }

        let has_servers = spec.get("servers").is_some();
        let mut apis = KINDS.iter().map(|it| &it.resource);
        let api = apis.find(|api| {
            api.kind == kind && (kind != "Gateway" || api.is_of_istio() == has_servers)
        });
        let version = api.map_or_else(|| "v1".to_owned(), |api| api.api_version(api.versions[0]));
        let has_spec = !["ConfigMap", "EndpointSlice", "Secret"].contains(&kind);

        let mut resource = if has_spec {
            json!({"spec": spec})
        } else {
            spec
        };

        json_patch::merge(
            &mut resource,
            &json!({"apiVersion": version, "kind": kind, "metadata": metadata}),
        );
        resources.push(resource);
    }

    Ok(resources)
}

/// A scalar without quotes.
pub fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

/// The items of a list, or one scalar.
pub fn texts(value: &Value) -> Vec<String> {
    value.as_array().map_or_else(
        || vec![text(value)],
        |items| items.iter().map(text).collect(),
    )
}
