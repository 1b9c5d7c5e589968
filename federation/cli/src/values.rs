//! The chart values that the CLI reads. Helm gets the merged JSON and never this struct, so an
//! upgrade keeps the values that the CLI does not know.

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::failure::{Failure, Kind};
use crate::home::Member;
use crate::json::decode;

/// The next step after an invalid value.
pub(crate) const CORRECT_VALUES: &str = "correct the values; see docs/reference/chart-values.md";

/// Chart values. A value that is missing or null is empty.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Values {
    pub(crate) cluster: String,
    pub(crate) clusterset: String,
    pub(crate) network: String,
    pub(crate) trust_domain: String,
    pub(crate) cluster_domain: String,
    pub(crate) node_namespace: String,
    pub(crate) servers: Vec<String>,
    pub(crate) connectivity: Connectivity,
    pub(crate) http_proxy: HttpProxy,
    pub(crate) image: Image,
    pub(crate) manual_url: String,
    pub(crate) network_policy: Switch,
    pub(crate) server: Server,
    pub(crate) agent: Agent,
    pub(crate) gateway: Gateway,
    pub(crate) sidecars: Sidecars,
    pub(crate) ambient: Ambient,
    pub(crate) telemetry: Telemetry,
    pub(crate) ingress: Ingress,
    pub(crate) dns: Dns,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct Switch {
    pub(crate) enabled: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct SecretName {
    pub(crate) secret: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServerCa {
    pub(crate) secret: String,
    pub(crate) trusted: bool,
    pub(crate) intermediate: bool,
    pub(crate) issuer_ref: Map<String, Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Connectivity {
    pub(crate) inbound: Option<bool>,
    pub(crate) keep_service_type: bool,
    pub(crate) relay: bool,
    pub(crate) relays: Vec<String>,
    pub(crate) private_gateways: Vec<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct HttpProxy {
    pub(crate) url: String,
    pub(crate) existing_secret: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Image {
    pub(crate) repository: String,
    pub(crate) tag: Option<String>,
    pub(crate) digest: Option<String>,
    pub(crate) pull_secrets: Vec<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Server {
    pub(crate) enabled: bool,
    pub(crate) id: u64,
    pub(crate) members: Vec<Member>,
    pub(crate) added_members: Vec<Member>,
    pub(crate) recovery: String,
    pub(crate) ca: ServerCa,
    pub(crate) vips: Option<Vips>,
    pub(crate) service: ServiceValues,
    pub(crate) storage: Storage,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct Vips {
    pub(crate) v4: Option<String>,
    pub(crate) v6: Option<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Storage {
    pub(crate) class_name: String,
}

/// The Service of the server or of the east-west gateways.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServiceValues {
    pub(crate) r#type: String,
    pub(crate) annotations: Map<String, Value>,
    pub(crate) load_balancer_class: Option<String>,
    pub(crate) load_balancer_source_ranges: Option<Vec<String>>,
    /// Only for the gateways. The other ports are only for the server.
    pub(crate) node_port: u64,
    pub(crate) api_port: u64,
    pub(crate) api_node_port: u64,
    pub(crate) raft_node_port: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Agent {
    pub(crate) enabled: bool,
    pub(crate) write: bool,
    pub(crate) join: SecretName,
    pub(crate) ca: AgentCa,
    pub(crate) gateways: Vec<Value>,
    pub(crate) node_selector: Map<String, Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct AgentCa {
    pub(crate) secret: String,
    pub(crate) format: String,
    pub(crate) issuer_ref: Map<String, Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct Gateway {
    pub(crate) enabled: bool,
    pub(crate) service: ServiceValues,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Sidecars {
    pub(crate) enabled: bool,
    pub(crate) read_secrets: bool,
    pub(crate) capture: String,
    pub(crate) root_namespaces: Vec<String>,
    pub(crate) authorizers: Map<String, Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct Ambient {
    pub(crate) enabled: bool,
    pub(crate) waypoints: bool,
    pub(crate) machines: bool,
    pub(crate) cni: Switch,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct Telemetry {
    pub(crate) providers: Map<String, Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct Ingress {
    pub(crate) enabled: bool,
    pub(crate) gateways: Vec<Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(serde::Serialize))]
#[serde(default)]
pub(crate) struct Dns {
    pub(crate) coredns: String,
}

impl Values {
    /// Decodes values without adding the defaults of the chart.
    pub(crate) fn decode(values: &Value) -> Result<Self, Failure> {
        decode(values).map_err(|cause| {
            Failure::new(Kind::Usage, format!("invalid chart value {cause}")).hint(CORRECT_VALUES)
        })
    }

    /// Whether pods can be in ambient mode, as `isthmus.hasAmbient` of the chart decides.
    pub(crate) fn has_ambient(&self) -> bool {
        self.ambient.enabled || self.ambient.waypoints || self.ambient.machines
    }

    /// Whether node proxies run, as `isthmus.hasNodeProxies` decides.
    pub(crate) fn has_node_proxies(&self) -> bool {
        self.has_ambient() || (self.has_webhook() && self.sidecars.capture == "node")
    }

    /// Whether the webhook that adds sidecars runs, as `isthmus.hasSidecars` decides.
    pub(crate) fn has_webhook(&self) -> bool {
        self.has_ambient()
            || self.sidecars.enabled
            || self.sidecars.read_secrets
            || self.ingress.enabled
    }

    /// Whether other clusters can connect to the cluster, as `isthmus.hasInbound` decides.
    pub(crate) fn has_inbound(&self) -> bool {
        self.connectivity.inbound.unwrap_or(true)
    }

    /// Whether the values of the gateways' Service apply, as `isthmus.exposesGateways` decides.
    pub(crate) fn exposes_gateways(&self) -> bool {
        self.has_inbound() || self.connectivity.keep_service_type
    }
}

#[cfg(test)]
mod tests;
