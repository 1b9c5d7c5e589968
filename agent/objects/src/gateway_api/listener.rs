//! Listeners of Gateways and ListenerSets, and what they refer to.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_policy::Hostname;
use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::GROUP;
use crate::LabelSelector;
use crate::list::vec;

/// A port on which a Gateway accepts connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Listener {
    /// Its name, unique in the object.
    pub name: String,
    /// The hosts that clients request; `None`: all.
    pub hostname: Option<Hostname>,
    pub port: NonZeroU16,
    /// `HTTP`, `HTTPS`, `TLS`, `TCP` or `UDP`. Others are reported in the status.
    pub protocol: String,
    /// Required for `HTTPS` and `TLS`.
    pub tls: Option<ListenerTls>,
    /// Which routes can use it.
    #[serde(default)]
    pub allowed_routes: AllowedRoutes,
}

/// How a listener handles TLS.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct ListenerTls {
    /// Whether TLS ends at the Gateway.
    pub mode: ListenerTlsMode,
    /// The Secrets with its certificates.
    #[serde(deserialize_with = "vec::<_, _, 64>")]
    pub certificate_refs: Vec<ObjectRef>,
    /// Settings of other implementations.
    options: BTreeMap<String, String>,
}

impl ListenerTls {
    /// Istio's option for client certificates.
    pub fn terminate_mode(&self) -> TerminateMode {
        self.options
            .get(TerminateMode::OPTION)
            .map(|text| TerminateMode::parse(text))
            .unwrap_or_default()
    }
}

/// Which client certificates a listener requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TerminateMode {
    /// None.
    #[default]
    Simple,
    /// Clients need a certificate from the CA in the listener's Secret.
    Mutual,
    /// As [`Self::Mutual`], but clients without a certificate are accepted too.
    OptionalMutual,
    /// Clients need a certificate of the mesh.
    IstioMutual,
    /// The value can be a misspelled `MUTUAL`, so the listener must accept no client.
    Unknown,
}

impl TerminateMode {
    /// The key in the `options` of a listener.
    pub const OPTION: &str = "gateway.istio.io/tls-terminate-mode";

    /// Reads the value of the option.
    pub fn parse(text: &str) -> Self {
        match text {
            "" | "SIMPLE" | "ISTIO_SIMPLE" => Self::Simple,
            "MUTUAL" => Self::Mutual,
            "OPTIONAL_MUTUAL" => Self::OptionalMutual,
            "ISTIO_MUTUAL" => Self::IstioMutual,
            _ => Self::Unknown,
        }
    }
}

/// Where TLS ends.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListenerTlsMode {
    /// At the Gateway.
    #[default]
    Terminate,
    /// At the destination.
    Passthrough,
}

/// Which routes can use a listener.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AllowedRoutes {
    /// By their namespace; `None`: that of the Gateway.
    pub namespaces: Option<Namespaces>,
    /// By their kind. Empty: all that fit the protocol.
    #[serde(deserialize_with = "vec::<_, _, 8>")]
    pub kinds: Vec<RouteKindRef>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteKindRef {
    /// Its API group.
    #[serde(default = "group")]
    pub group: String,
    pub kind: String,
}

fn group() -> String {
    GROUP.to_owned()
}

/// Namespaces whose objects can refer to a Gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Namespaces {
    /// How they are selected; `None`: the default of the field.
    pub from: Option<NamespacesFrom>,
    /// For [`NamespacesFrom::Selector`].
    pub selector: Option<LabelSelector>,
}

/// How namespaces are selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespacesFrom {
    All,
    /// Those with certain labels.
    Selector,
    /// Only that of the Gateway.
    Same,
    None,
}

/// A reference to a Secret, or to another object if `kind` says so.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ObjectRef {
    /// The API group; empty for the core group.
    #[serde(default)]
    pub group: String,
    #[serde(default = "secret")]
    pub kind: String,
    pub name: String,
    /// `None`: that of the object with the reference.
    pub namespace: Option<Namespace>,
}

fn secret() -> String {
    "Secret".to_owned()
}
