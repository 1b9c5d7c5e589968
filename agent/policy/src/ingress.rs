//! What the Envoys of an ingress gateway accept from clients outside of the mesh, and where it goes.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroU16;
use std::sync::Arc;

use federation_model::data_plane::ServicePortId;
use serde::{Deserialize, Serialize};

use crate::{Destination, Domain, Hostname, PortRoutes};

/// Ports that Envoy itself uses.
pub const ENVOY_PORTS: [u16; 3] = [15_000, 15_021, 15_090];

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
}

/// Destinations with their weights. `None` is one that the resource must not use, or that does not exist.
pub type Targets = Vec<(Option<Destination>, u32)>;

/// HTTP routes, by the host that clients request. The most specific host applies.
pub type HttpHosts = BTreeMap<Hostname, Arc<PortRoutes>>;

/// What happens to the connections to a port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TcpPort {
    /// HTTP without TLS.
    Http(HttpHosts),
    /// TLS. The name that the client sends (SNI) selects what happens; the most specific one applies. Connections with other
    /// names are closed.
    Tls(BTreeMap<Hostname, TlsHost>),
    /// Forwards connections.
    Tcp(Targets),
}

/// What happens to TLS connections for a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TlsHost {
    /// They are forwarded as they are.
    Passthrough(Targets),
    /// TLS ends here.
    Terminate {
        /// The names of the certificates in [`Ingress::certificates`].
        certificates: Vec<String>,
        /// Whether clients need a certificate.
        clients: Option<ClientCertificates>,
        /// The oldest accepted version.
        min_version: TlsVersion,
        /// What happens to the data.
        then: Decrypted,
    },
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

/// A version of TLS.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TlsVersion {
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
        f.debug_struct("Certificate").field("chain", &self.chain).finish_non_exhaustive()
    }
}

/// How connections to the endpoints of a service port are encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackendTls {
    /// The name that is sent (SNI), and that the certificate of the endpoint must have unless there are `names`.
    pub hostname: Hostname,
    /// The accepted CA certificates, in PEM; `None`: those of the system.
    pub authorities: Option<String>,
    /// If not empty, the certificate must have one of these names.
    pub names: Vec<SubjectName>,
    /// The name of the client certificate in [`Ingress::certificates`], for endpoints that ask for one.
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
