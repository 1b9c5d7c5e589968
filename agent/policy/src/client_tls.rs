//! How a client encrypts its connections.

use serde::{Deserialize, Serialize};

/// How connections to the endpoints are encrypted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TlsMode {
    /// Not at all.
    Disable,
    /// With the identities of the mesh.
    Mesh,
    /// The same, and gateways get this SNI.
    MeshWithSni(String),
    /// With the identities of the mesh, and only to endpoints that have one of `names`.
    MeshWithNames {
        /// The SNI for gateways.
        sni: Option<String>,
        /// SPIFFE ids.
        names: Vec<String>,
    },
    /// With the certificate of a server outside of the mesh.
    Server(ServerTls),
}

/// What a client expects of a server outside of the mesh.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerTls {
    /// The name that is sent (SNI); `None`: the host.
    pub sni: Option<String>,
    /// Names of which the certificate must have one. Empty: that of the SNI.
    pub names: Vec<String>,
    /// Whether any certificate is accepted.
    pub is_unverified: bool,
    /// The Secret with the CA certificates, in the namespace of the client.
    #[serde(default)]
    pub credential: Option<String>,
    /// Whether the client presents a certificate, from that Secret or from a file.
    #[serde(default)]
    pub is_mutual: bool,
    /// Used without a Secret.
    #[serde(default)]
    pub files: Box<TlsFiles>,
}

/// Paths of PEM files in the container of the proxy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsFiles {
    /// The client certificate and its private key.
    pub certificate: Option<(String, String)>,
    /// The accepted CA certificates; `None`: those of the system.
    pub authorities: Option<String>,
    /// The certificate revocation list.
    pub crl: Option<String>,
}
