//! Istio's `Gateway`: what Envoys accept from clients outside of the mesh.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_policy::{ClientCertificateMode, Clients, ENVOY_PORTS, Hostname, TlsOptions};
use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::gateway_tls::TlsFields;
use super::host::Export;
use super::values::Port;
use super::{Manifest, resource};
use crate::checks::short;
use crate::list::List;
use crate::{Document, FieldPath, Finding, Kind, Resource};

/// Maximum number of servers of a Gateway, and of hosts of a server.
const MAX: usize = 1_000;

/// A valid Istio Gateway.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IstioGateway {
    /// The labels of the pods that run Envoy. Empty: all gateways.
    pub selector: BTreeMap<String, String>,
    /// What it accepts.
    pub servers: Vec<Server>,
    /// When it was created, in RFC 3339. Older ones take precedence.
    pub created: String,
}

/// What a Gateway accepts on a port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    pub port: NonZeroU16,
    /// What happens to connections.
    pub kind: ServerKind,
    /// The hosts that clients can request.
    pub hosts: Vec<ServerHost>,
    /// Whether its protocol is `GRPC-WEB`.
    #[serde(default)]
    pub is_grpc_web: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerHost {
    /// The namespaces whose VirtualServices can use it.
    pub namespaces: Clients,
    pub name: Hostname,
}

/// What a server does with connections.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerKind {
    /// HTTP without TLS.
    Http {
        /// Whether requests are redirected to HTTPS, unless a trusted proxy has received them with
        /// it.
        redirect: bool,
    },
    /// HTTP over TLS.
    Https(ServerTls),
    /// TLS ends here, and the data is forwarded.
    Tls(ServerTls),
    /// mTLS with the identities of the mesh ends here.
    Mesh {
        /// Whether the data is HTTP.
        is_http: bool,
    },
    /// TLS is forwarded as it is.
    Passthrough,
    /// Connections are forwarded.
    Tcp,
}

/// How TLS ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerTls {
    /// The names of Secrets with certificates.
    pub credentials: Vec<String>,
    /// The name of the Secret with CA certificates for clients, and whether clients need a
    /// certificate.
    pub clients: Option<(String, ClientCertificateMode)>,
    /// Versions, cipher suites and conditions on client certificates.
    #[serde(flatten)]
    pub options: TlsOptions,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Spec {
    #[serde(default)]
    selector: BTreeMap<String, String>,
    #[serde(default)]
    servers: List<ServerFields, MAX>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "fields without an effect are allowed")]
struct ServerFields {
    port: PortFields,
    #[serde(default)]
    hosts: List<HostFields, MAX>,
    tls: Option<TlsFields>,
    name: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "fields without an effect are allowed")]
struct PortFields {
    number: GatewayPort,
    protocol: ServerProtocol,
    name: Option<String>,
    /// Deprecated. As in Istio, it has no effect.
    target_port: Option<u32>,
}

/// A port that Envoy does not use itself.
#[derive(Deserialize)]
#[serde(try_from = "Port")]
struct GatewayPort(NonZeroU16);

impl TryFrom<Port> for GatewayPort {
    type Error = String;

    fn try_from(Port(port): Port) -> Result<Self, String> {
        if ENVOY_PORTS.contains(&port.get()) {
            return Err(format!("Envoy itself uses the port {port}"));
        }
        Ok(Self(port))
    }
}

/// A protocol, as far as Envoy distinguishes it.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub(super) enum ServerProtocol {
    Http,
    GrpcWeb,
    Https,
    Tls,
    Tcp,
}

impl TryFrom<String> for ServerProtocol {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.to_ascii_uppercase().as_str() {
            "HTTP" | "HTTP2" | "GRPC" => Ok(Self::Http),
            "GRPC-WEB" => Ok(Self::GrpcWeb),
            "HTTPS" => Ok(Self::Https),
            "TLS" => Ok(Self::Tls),
            "TCP" | "MONGO" | "MYSQL" | "REDIS" => Ok(Self::Tcp),
            _ => Err(format!(
                "{:?} is not HTTP, HTTP2, GRPC, HTTPS, TLS or TCP",
                short(&name)
            )),
        }
    }
}

/// `name`, or `namespace/name`.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct HostFields(Export, Hostname);

impl TryFrom<String> for HostFields {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (namespace, name) = text.split_once('/').unwrap_or(("*", &text));
        let name = Hostname::try_from(name.to_owned()).map_err(|error| error.to_string())?;
        Ok(Self(namespace.to_owned().try_into()?, name))
    }
}

impl ServerFields {
    fn into_server(self, own: &Namespace) -> Result<Server, Finding> {
        if self.hosts.0.is_empty() {
            return Err(Finding::new(
                FieldPath::of(&["hosts"]),
                "is missing or empty",
            ));
        }

        let host = |HostFields(namespace, name)| ServerHost {
            namespaces: List(vec![namespace]).into_clients(own),
            name,
        };

        Ok(Server {
            port: self.port.number.0,
            kind: TlsFields::into_kind(self.tls, self.port.protocol)?,
            hosts: self.hosts.0.into_iter().map(host).collect(),
            is_grpc_web: self.port.protocol == ServerProtocol::GrpcWeb,
        })
    }
}

impl Kind for IstioGateway {
    const RESOURCE: Resource = resource("Gateway", "Gateways");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Spec> { metadata, spec } = document.parse()?;
        let namespace = document.namespace()?;
        let servers = FieldPath::of(&["spec", "servers"]);
        if spec.servers.0.is_empty() {
            return Err(Finding::new(servers, "is missing or empty"));
        }

        let server = |(index, server): (usize, ServerFields)| {
            let at = |finding: Finding| Finding {
                field: servers.clone().index(index).join(finding.field),
                ..finding
            };
            server.into_server(&namespace).map_err(at)
        };

        Ok(Self {
            selector: spec.selector,
            servers: spec
                .servers
                .0
                .into_iter()
                .enumerate()
                .map(server)
                .collect::<Result<_, _>>()?,
            created: metadata.creation_timestamp.unwrap_or_default(),
        })
    }
}
