//! What the Envoys of an ingress gateway accept from clients outside of the mesh, and where it
//! goes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use serde::{Deserialize, Serialize};

use crate::{Destination, Domain, Hostname, PortRoutes, RouteBehavior, SecurityBehavior, Source};

/// The port of the admin interface of sidecars and gateways, on their loopback address.
pub const ENVOY_ADMIN_PORT: u16 = 15_000;
/// Ports that Envoy itself uses.
pub const ENVOY_PORTS: [u16; 3] = [ENVOY_ADMIN_PORT, 15_021, 15_090];

/// What the Envoys of one Gateway accept.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ingress {
    /// What happens to connections, by TCP port.
    pub tcp: BTreeMap<NonZeroU16, TcpPort>,
    /// Where datagrams go, by UDP port.
    pub udp: BTreeMap<NonZeroU16, Targets>,
    /// The certificates that the other fields name.
    pub certificates: BTreeMap<String, Arc<Certificate>>,
    /// Service ports that expect TLS, but not with the identities of the mesh.
    pub backend_tls: BTreeMap<(Domain, ServicePortId), BackendTls>,
    /// The ports on which Envoy listens, where a Service maps those in `tcp` to others.
    pub target_ports: BTreeMap<NonZeroU16, NonZeroU16>,
    /// What lies between clients and the gateway.
    pub topology: GatewayTopology,
    /// By port: sorted sets of TLS hosts. A connection for one host of a set can request the others
    /// too.
    pub shared_routes: BTreeMap<NonZeroU16, Vec<Vec<Hostname>>>,
    /// The HTTP ports that translate gRPC-Web to gRPC.
    pub grpc_web: BTreeSet<NonZeroU16>,
    pub route_behavior: RouteBehavior,
    pub security_behavior: SecurityBehavior,
}

impl Ingress {
    /// Whether a port terminates mTLS with the identities of the mesh.
    pub fn accepts_mesh_mtls(&self) -> bool {
        self.tcp.values().any(|port| matches!(port, TcpPort::Tls(hosts) if hosts.values().any(|host| matches!(host, TlsHost::Mesh(_)))))
    }
}

/// How a gateway learns the address of a client behind a load balancer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GatewayTopology {
    /// The number of proxies that append to `X-Forwarded-For`.
    pub trusted_proxies: u32,
    /// Whether each connection must begin with a PROXY protocol header.
    pub proxy_protocol: bool,
}

/// Destinations with their weights. `None` is one that the resource must not use, or that does not
/// exist.
pub type Targets = Vec<(Option<Destination>, u32)>;

/// HTTP routes, by the host that clients request. The most specific host applies.
pub type HttpHosts = BTreeMap<Hostname, Arc<PortRoutes>>;

/// What happens to the connections to a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TcpPort {
    /// HTTP without TLS.
    Http(HttpHosts),
    /// TLS. The name that the client sends (SNI) selects what happens; the most specific one
    /// applies. Connections with other names are closed.
    Tls(BTreeMap<Hostname, TlsHost>),
    /// Forwards connections.
    Tcp(Targets),
}

/// What happens to TLS connections for a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TlsHost {
    /// They are forwarded as they are.
    Passthrough(Targets),
    /// mTLS with the identities of the mesh ends here.
    Mesh(Decrypted),
    /// TLS ends here.
    Terminate {
        /// The Gateway or ListenerSet with these settings.
        source: Source,
        /// The names of the certificates in [`Ingress::certificates`].
        certificates: Vec<String>,
        /// Whether clients need a certificate.
        clients: Option<ClientCertificates>,
        /// Versions, cipher suites and conditions on client certificates.
        options: TlsOptions,
        /// What happens to the data.
        then: Decrypted,
    },
}

impl TlsHost {
    /// The routes, if the decrypted data is HTTP.
    pub fn http(&self) -> Option<&HttpHosts> {
        match self {
            Self::Mesh(Decrypted::Http(hosts))
            | Self::Terminate {
                then: Decrypted::Http(hosts),
                ..
            } => Some(hosts),
            _ => None,
        }
    }
}

/// What happens to decrypted data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decrypted {
    /// It is HTTP.
    Http(HttpHosts),
    /// It is forwarded.
    Tcp(Targets),
}

/// How the certificates of clients are verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientCertificates {
    /// The CA certificates, in PEM.
    pub authorities: String,
    /// Which clients are accepted.
    pub mode: ClientCertificateMode,
}

/// Which clients are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientCertificateMode {
    /// Those with a valid certificate.
    Required,
    /// Also those without a certificate.
    Optional,
    /// All, also with an invalid certificate.
    Unverified,
}

/// Settings of a server that terminates TLS. An empty list restricts nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsOptions {
    /// The oldest accepted version.
    pub min_version: TlsVersion,
    /// The newest one; `None`: TLS 1.3.
    pub max_version: Option<TlsVersion>,
    /// The cipher suites up to TLS 1.2.
    pub cipher_suites: Vec<String>,
    /// Names of which a client certificate must have one.
    pub client_names: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TlsVersion {
    /// TLS 1.0.
    V1_0,
    /// TLS 1.1.
    V1_1,
    /// TLS 1.2.
    #[default]
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// A certificate with its private key, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Certificate {
    /// The certificate, followed by those of its issuers.
    pub chain: String,
    /// The private key.
    pub key: String,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate")
            .field("chain", &self.chain)
            .finish_non_exhaustive()
    }
}

/// How connections to the endpoints of a service port are encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackendTls {
    /// The name that is sent (SNI), and that the certificate of the endpoint must have unless there
    /// are `names`.
    pub hostname: Hostname,
    /// The accepted CA certificates, in PEM; `None`: those of the system.
    pub authorities: Option<String>,
    /// If not empty, the certificate must have one of these names.
    pub names: Vec<SubjectName>,
    /// The name of the client certificate in [`Ingress::certificates`], for endpoints that ask for
    /// one.
    pub certificate: Option<String>,
}

/// A name in a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SubjectName {
    /// A DNS name.
    Dns(String),
    /// A URI, such as a SPIFFE id.
    Uri(String),
}

impl From<&String> for SubjectName {
    fn from(name: &String) -> Self {
        if name.contains("://") {
            Self::Uri(name.clone())
        } else {
            Self::Dns(name.clone())
        }
    }
}
