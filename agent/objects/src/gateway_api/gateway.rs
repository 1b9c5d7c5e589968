//! `Gateway`: where clients outside of the mesh connect to.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use super::fields::WithoutEffect;
use super::listener::{Listener, Namespaces, ObjectRef};
use super::resource;
use crate::list::vec;
use crate::{Document, Finding, Kind, ObjectState, Resource};

/// A Gateway of any class.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Gateway {
    /// What its author wants.
    pub spec: GatewaySpec,
    /// For its status.
    pub state: ObjectState,
    /// Whether an annotation of Istio keeps its Service inside the cluster.
    #[serde(default)]
    pub is_internal: bool,
    /// With Istio's class, its own labels and annotations are the default for those in
    /// `spec.infrastructure`.
    #[serde(default)]
    pub metadata: Infrastructure,
}

#[derive(Deserialize)]
struct Annotated {
    metadata: Annotations,
}

#[derive(Deserialize)]
struct Annotations {
    annotations: Option<BTreeMap<String, String>>,
    labels: Option<BTreeMap<String, String>>,
}

/// `GatewaySpec`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct GatewaySpec {
    /// The name of its GatewayClass.
    pub gateway_class_name: String,
    #[serde(deserialize_with = "vec::<_, _, 64>")]
    pub listeners: Vec<Listener>,
    /// The requested addresses.
    #[serde(default, deserialize_with = "vec::<_, _, 16>")]
    pub addresses: Vec<Address>,
    /// For the objects that the agent creates.
    #[serde(default)]
    pub infrastructure: Infrastructure,
    /// Which ListenerSets can add listeners. By default, none.
    #[serde(default)]
    pub allowed_listeners: AllowedListeners,
    /// Settings for all listeners.
    #[serde(default)]
    pub tls: GatewayTls,
    /// Experimental: routes without parents.
    #[serde(default, skip_serializing)]
    default_scope: WithoutEffect,
}

/// An address that is requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Address {
    /// `IPAddress`, `Hostname`, or a value with a domain.
    #[serde(rename = "type", default = "ip_address")]
    pub kind: String,
    /// `None`: any.
    pub value: Option<String>,
}

fn ip_address() -> String {
    "IPAddress".to_owned()
}

/// Properties of the objects that the agent creates for a Gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Infrastructure {
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// A ConfigMap with changes of these objects.
    pub parameters_ref: Option<ParametersRef>,
}

/// A reference to an object with parameters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParametersRef {
    /// Its API group.
    pub group: String,
    pub kind: String,
    pub name: String,
}

/// `AllowedListeners`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct AllowedListeners {
    /// The namespaces of the ListenerSets.
    pub namespaces: Option<Namespaces>,
}

/// `GatewayTLSConfig`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GatewayTls {
    /// For connections to endpoints.
    pub backend: GatewayBackendTls,
    /// For connections of clients.
    pub frontend: FrontendTls,
}

/// `GatewayBackendTLS`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct GatewayBackendTls {
    /// The Secret with the certificate of the Gateway.
    pub client_certificate_ref: Option<ObjectRef>,
}

/// `FrontendTLSConfig`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct FrontendTls {
    /// For all ports without settings of their own.
    pub default: PortTls,
    /// For single ports.
    #[serde(deserialize_with = "vec::<_, _, 64>")]
    pub per_port: Vec<TlsOfPort>,
}

impl FrontendTls {
    /// The checks of client certificates, of all ports.
    pub fn validations(&self) -> impl Iterator<Item = &FrontendValidation> {
        let settings = self
            .per_port
            .iter()
            .map(|port| &port.tls)
            .chain([&self.default]);
        settings.filter_map(|tls| tls.validation.as_ref())
    }
}

/// `TLSPortConfig`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsOfPort {
    pub port: NonZeroU16,
    /// Its settings.
    #[serde(default)]
    pub tls: PortTls,
}

/// `TLSConfig`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PortTls {
    /// Whether clients need a certificate.
    pub validation: Option<FrontendValidation>,
}

/// `FrontendTLSValidation`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FrontendValidation {
    /// ConfigMaps with CA certificates.
    #[serde(deserialize_with = "vec::<_, _, 16>")]
    pub ca_certificate_refs: Vec<ObjectRef>,
    /// Whether a valid certificate is required.
    #[serde(default)]
    pub mode: FrontendValidationMode,
}

/// Whether clients need a valid certificate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FrontendValidationMode {
    /// They do.
    #[default]
    AllowValidOnly,
    /// They do not.
    AllowInsecureFallback,
}

impl Kind for Gateway {
    const RESOURCE: Resource = resource("Gateway", "Gateways", &["v1", "v1beta1"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Annotations {
            annotations,
            labels,
        } = document.parse::<Annotated>()?.metadata;
        let [mut annotations, labels] = [annotations, labels].map(Option::unwrap_or_default);
        let is_internal = annotations
            .get("networking.istio.io/service-type")
            .is_some_and(|kind| kind == "ClusterIP");
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");

        let metadata = Infrastructure {
            labels,
            annotations,
            parameters_ref: None,
        };

        Ok(Self {
            spec: document.spec()?,
            state: ObjectState::read(document)?,
            is_internal,
            metadata,
        })
    }
}
