//! The identity of an Envoy, and the settings in its node metadata.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_envoy_api::envoy::config::core::v3::node::UserAgentVersionType;
use agent_envoy_api::envoy::config::core::v3::{BuildVersion, Node};
use agent_inject::scrape::{self, ScrapeTarget};
use agent_ir::{Ir, Proxy, Role};
use federation_model::{Namespace, ServiceId, ServiceName};
use prost_types::value::Kind;
use prost_types::{Struct, Value};
use serde::{Deserialize, Serialize};

/// Longest node id, in bytes.
pub const MAX_NODE_ID: usize = 256;
/// Maximum number of inbound listeners of one node.
pub const MAX_INBOUND: usize = 64;
/// The key of the settings in the node metadata.
pub const METADATA_KEY: &str = "isthmus";
/// The key of the flag for [`NodeInfo::has_telemetry`]. It is outside of the settings, because the
/// agent rejects unknown keys there, also during a rollback.
pub const TELEMETRY_KEY: &str = "isthmus_telemetry";
/// The same for [`NodeInfo::keeps_client_address`].
const ORIGINAL_SOURCE_KEY: &str = "isthmus_original_source";

/// The node of an Envoy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// The node id. It names the Envoy in the agent's status.
    pub id: String,
    /// The version of Envoy, if known.
    pub version: Option<String>,
    /// Its settings.
    pub meta: NodeMeta,
    /// Whether its bootstrap can serve the standard metrics. Otherwise, it gets no telemetry.
    pub has_telemetry: bool,
    /// Whether the rules of its pod swap the addresses of its connections to the application.
    pub keeps_client_address: bool,
    /// Where it reads the metrics of its application.
    pub scrape_targets: Vec<ScrapeTarget>,
}

/// The settings of an Envoy, in its node metadata under `isthmus`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodeMeta {
    /// The address of the HTTP proxy listener for imported services. `None` creates no such
    /// listener.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outbound: Option<SocketAddr>,
    /// Whether the listeners of TCP services bind the VIPs. Otherwise they have no socket, and
    /// serve connections that are redirected to another listener.
    pub bind_vips: bool,
    /// The addresses of the pod, separated by commas, if all its TCP connections are redirected to
    /// this Envoy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pod_ips: Option<String>,
    /// Whether this Envoy belongs to a Gateway. Its service account says to which one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub gateway: bool,
    /// The namespace of the workload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Namespace>,
    /// The service account of the workload. Envoy gets a certificate only if the namespace is set
    /// as well.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_account: Option<String>,
    /// The labels of a standalone workload, for selectors. Without them, any policy with a selector
    /// denies all its clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub labels: Option<Arc<BTreeMap<String, String>>>,
    /// Services for which Envoy terminates mTLS (`EndToEnd` mode).
    pub inbound: Vec<Inbound>,
}

/// A service port that the workload serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inbound {
    pub service: ServiceName,
    /// The namespace of the service.
    pub namespace: Namespace,
    /// The port number of the Service.
    pub port: NonZeroU16,
    /// Where Envoy accepts mTLS connections.
    pub listen: SocketAddr,
    /// Where the workload listens.
    pub backend: SocketAddr,
}

impl Inbound {
    pub fn service_port(&self) -> ServicePortId {
        let service = ServiceId {
            namespace: self.namespace.clone(),
            name: self.service.clone(),
        };
        ServicePortId {
            service,
            port: self.port,
        }
    }
}

/// The node of an Envoy is invalid.
#[derive(Debug, thiserror::Error)]
pub enum InvalidNode {
    /// The first request of a stream has no node.
    #[error("the first request of a stream must carry a node")]
    Missing,
    /// The id is empty or too long.
    #[error("node id has {0} bytes; 1 to {MAX_NODE_ID} are allowed")]
    Id(usize),
    /// The settings cannot be decoded.
    #[error("node metadata {METADATA_KEY:?} is invalid")]
    Metadata(#[source] serde_json::Error),
    /// Too many inbound listeners.
    #[error("node metadata has {0} inbound listeners, more than {MAX_INBOUND}")]
    TooManyInbound(usize),
}

impl NodeInfo {
    /// Finds the Envoy in the IR.
    pub(crate) fn proxy<'a>(&'a self, ir: &'a Ir) -> Proxy<'a> {
        let namespace = self.meta.namespace.as_ref();
        let account = self.meta.service_account.as_deref().unwrap_or_default();
        let role = if self.meta.pod_ips.is_none() {
            Role::Standalone(self.meta.labels.as_ref())
        } else if self.meta.gateway {
            ir.gateway_role(&self.id, namespace.map_or("", Namespace::as_str), account)
        } else {
            ir.sidecar_role(&self.id, account)
        };

        Proxy {
            ir,
            namespace,
            role,
        }
    }

    /// Parses the node of the first request of a stream.
    ///
    /// # Errors
    /// If the node is missing or invalid.
    pub fn parse(node: Option<&Node>) -> Result<Self, InvalidNode> {
        let node = node.ok_or(InvalidNode::Missing)?;
        if node.id.is_empty() || node.id.len() > MAX_NODE_ID {
            return Err(InvalidNode::Id(node.id.len()));
        }

        let field = |key| {
            node.metadata
                .as_ref()
                .and_then(|metadata| metadata.fields.get(key))
        };

        let meta: NodeMeta = match field(METADATA_KEY) {
            None => NodeMeta::default(),
            Some(value) => serde_json::from_value(to_json(value)).map_err(InvalidNode::Metadata)?,
        };
        if meta.inbound.len() > MAX_INBOUND {
            return Err(InvalidNode::TooManyInbound(meta.inbound.len()));
        }

        let version = match &node.user_agent_version_type {
            Some(UserAgentVersionType::UserAgentBuildVersion(BuildVersion {
                version: Some(version),
            })) => Some(format!(
                "{}.{}.{}",
                version.major_number, version.minor_number, version.patch
            )),
            _ => None,
        };

        let scrape_targets = match field(scrape::NODE_KEY).and_then(|it| it.kind.as_ref()) {
            Some(Kind::StringValue(text)) => scrape::from_text(text).unwrap_or_default(),
            _ => Vec::new(),
        };

        Ok(Self {
            id: node.id.clone(),
            version,
            meta,
            has_telemetry: field(TELEMETRY_KEY).is_some(),
            keeps_client_address: field(ORIGINAL_SOURCE_KEY).is_some(),
            scrape_targets,
        })
    }
}

/// The recursion is limited, because the decoder of the message limits its depth.
fn to_json(value: &Value) -> serde_json::Value {
    match &value.kind {
        None | Some(Kind::NullValue(_)) => serde_json::Value::Null,
        Some(Kind::BoolValue(value)) => (*value).into(),
        Some(Kind::StringValue(text)) => text.as_str().into(),
        Some(Kind::NumberValue(number)) => number_to_json(*number),
        Some(Kind::ListValue(list)) => list.values.iter().map(to_json).collect(),
        Some(Kind::StructValue(fields)) => object_to_json(fields),
    }
}

fn object_to_json(fields: &Struct) -> serde_json::Value {
    fields
        .fields
        .iter()
        .map(|(key, value)| (key.clone(), to_json(value)))
        .collect()
}

/// Protobuf has only floating-point numbers here. Whole numbers become integers, so that integer
/// fields accept them.
fn number_to_json(number: f64) -> serde_json::Value {
    let is_integer = number.fract() == 0.0 && (0.0..=f64::from(u32::MAX)).contains(&number);
    if is_integer {
        format!("{number:.0}")
            .parse::<u32>()
            .map_or_else(|_| number.into(), Into::into)
    } else {
        number.into()
    }
}

#[cfg(test)]
mod previous_release;

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Value {
        Value {
            kind: Some(Kind::StringValue(text.to_owned())),
        }
    }

    fn object(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
        let fields = fields
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect();
        Value {
            kind: Some(Kind::StructValue(Struct { fields })),
        }
    }

    fn node(settings: Value) -> Node {
        let Some(Kind::StructValue(metadata)) =
            object([(METADATA_KEY, settings), ("OTHER", text("x"))]).kind
        else {
            unreachable!("an object is a struct")
        };

        Node {
            id: "a".to_owned(),
            metadata: Some(metadata),
            ..Node::default()
        }
    }

    #[test]
    fn settings_are_parsed() {
        let inbound = object([
            ("service", text("echo")),
            ("namespace", text("demo")),
            (
                "port",
                Value {
                    kind: Some(Kind::NumberValue(80.0)),
                },
            ),
            ("listen", text("127.0.0.1:15006")),
            ("backend", text("127.0.0.1:8080")),
        ]);

        let list = prost_types::ListValue {
            values: vec![inbound],
        };

        let settings = object([
            ("outbound", text("127.0.0.1:15001")),
            (
                "bind_vips",
                Value {
                    kind: Some(Kind::BoolValue(true)),
                },
            ),
            ("namespace", text("demo")),
            ("service_account", text("client")),
            (
                "inbound",
                Value {
                    kind: Some(Kind::ListValue(list)),
                },
            ),
        ]);

        let parsed = NodeInfo::parse(Some(&node(settings))).unwrap();
        assert_eq!(
            parsed.meta.outbound,
            Some("127.0.0.1:15001".parse().unwrap())
        );

        assert!(parsed.meta.bind_vips);
        assert_eq!(
            parsed.meta.inbound[0].service_port().sni(),
            "outbound_.80_._.echo.demo.svc.clusterset.local"
        );

        // The bootstrap configuration contains the same settings.
        let json = serde_json::to_value(&parsed.meta).unwrap();
        assert_eq!(
            serde_json::from_value::<NodeMeta>(json).unwrap(),
            parsed.meta
        );
    }

    #[test]
    fn invalid_nodes_are_rejected() {
        let error = |node: Option<&Node>| NodeInfo::parse(node).unwrap_err().to_string();
        assert!(error(None).contains("must carry a node"));
        assert!(error(Some(&Node::default())).contains("0 bytes"));

        let long = Node {
            id: "x".repeat(MAX_NODE_ID + 1),
            ..Node::default()
        };
        assert!(error(Some(&long)).contains("257 bytes"));

        for invalid in [
            object([("outbond", text("x"))]),
            object([("outbound", text("nowhere"))]),
            text("x"),
        ] {
            assert!(error(Some(&node(invalid))).contains("invalid"));
        }
    }
}
