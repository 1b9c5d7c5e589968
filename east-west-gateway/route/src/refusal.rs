//! Reasons for rejected connections. The set is closed, because they are metric labels.

/// Why a connection was rejected. Some reasons must look the same to the client; see
/// [`RefusalReason::is_hidden`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RefusalReason {
    /// The ClientHello has no `server_name`.
    NoSni,
    /// The server name does not have the format for calls through a gateway.
    InvalidName,
    /// The server name has a subset, which is not supported.
    UnknownSubset,
    /// The cluster does not export this service port.
    UnknownName,
    /// The client offers no supported ALPN protocol.
    WrongAlpn,
    /// The client's trust domain belongs to no cluster of the clusterset.
    UnknownCallerDomain,
    /// The client is neither a workload nor a gateway.
    NotAWorkload,
    /// The scope of the export excludes the client's cluster.
    NotExportedToCaller,
    /// An authorization policy excludes the client.
    PolicyDenied,
    /// The client supports only TLS 1.1 or older.
    OldVersion,
    /// HTTP without TLS.
    PlainHttp,
    /// Neither TLS nor HTTP.
    NotTls,
    /// Invalid ClientHello.
    MalformedHello,
    /// Too long ClientHello.
    LongHello,
    /// Timeout before the ClientHello was complete.
    SlowHello,
    /// The client closed the connection before the ClientHello was complete.
    NoHello,
    /// The client sent no certificate.
    NoCertificate,
    /// The client certificate is not signed by a CA of its trust domain.
    UnknownIssuer,
    /// The client's identity or certificate is revoked.
    Revoked,
    /// The client certificate is expired, invalid, or not an X509-SVID.
    BadCertificate,
    /// The TLS handshake failed for another reason, or the client aborted it.
    HandshakeFailed,
    /// Timeout during the TLS handshake.
    SlowHandshake,
    /// The limit of connections is reached.
    TooManyConnections,
    /// A newer connection has evicted this one before its client was verified.
    TooManyHandshakes,
    /// The limit for the called service is reached.
    ServiceLimit,
    /// The limit for the calling cluster is reached.
    ClusterLimit,
    /// The server name has the tag of a cluster to which the gateway does not forward.
    WrongCluster,
    /// No gateway of the cluster in the server name has called back.
    NoReverseSession,
    /// The limit of a relay for the cluster in the server name is reached.
    RelayLimit,
    /// A load balancer should have sent a PROXY protocol header, and did not.
    NoProxyHeader,
    /// The peer is not among the load balancers that may send a PROXY protocol header.
    UntrustedProxy,
    /// The client of an import is no pod or node of the cluster.
    NotLocal,
    /// The gateway has no configuration or no certificate yet.
    NotReady,
    /// The service has no ready endpoint.
    NoEndpoint,
    /// No endpoint or target is reachable.
    Unreachable,
    /// The gateway has no free source port for the upstream.
    NoSourcePort,
    /// The gateway has reached its limit of open files.
    TooManyFiles,
    /// The client disconnected before a target was connected.
    ClientClosed,
}

impl RefusalReason {
    /// All reasons, in the order in which they can occur.
    pub const ALL: [Self; 38] = [
        Self::NoSni,
        Self::InvalidName,
        Self::UnknownSubset,
        Self::UnknownName,
        Self::WrongAlpn,
        Self::UnknownCallerDomain,
        Self::NotAWorkload,
        Self::NotExportedToCaller,
        Self::PolicyDenied,
        Self::OldVersion,
        Self::PlainHttp,
        Self::NotTls,
        Self::MalformedHello,
        Self::LongHello,
        Self::SlowHello,
        Self::NoHello,
        Self::NoCertificate,
        Self::UnknownIssuer,
        Self::Revoked,
        Self::BadCertificate,
        Self::HandshakeFailed,
        Self::SlowHandshake,
        Self::TooManyConnections,
        Self::TooManyHandshakes,
        Self::ServiceLimit,
        Self::ClusterLimit,
        Self::WrongCluster,
        Self::NoReverseSession,
        Self::RelayLimit,
        Self::NoProxyHeader,
        Self::UntrustedProxy,
        Self::NotLocal,
        Self::NotReady,
        Self::NoEndpoint,
        Self::Unreachable,
        Self::NoSourcePort,
        Self::TooManyFiles,
        Self::ClientClosed,
    ];

    /// The name in metrics, logs and status.
    pub fn label(self) -> &'static str {
        match self {
            Self::NoSni => "no_sni",
            Self::InvalidName => "foreign_name",
            Self::UnknownSubset => "unknown_subset",
            Self::UnknownName => "unknown_name",
            Self::WrongAlpn => "wrong_alpn",
            Self::UnknownCallerDomain => "unknown_caller_domain",
            Self::NotAWorkload => "not_a_workload",
            Self::NotExportedToCaller => "not_exported_to_caller",
            Self::PolicyDenied => "policy_denied",
            Self::OldVersion => "old_version",
            Self::PlainHttp => "plain_http",
            Self::NotTls => "not_tls",
            Self::MalformedHello => "malformed_hello",
            Self::LongHello => "long_hello",
            Self::SlowHello => "slow_hello",
            Self::NoHello => "no_hello",
            Self::NoCertificate => "no_certificate",
            Self::UnknownIssuer => "unknown_issuer",
            Self::Revoked => "revoked",
            Self::BadCertificate => "bad_certificate",
            Self::HandshakeFailed => "handshake_failed",
            Self::SlowHandshake => "slow_handshake",
            Self::TooManyConnections => "too_many_connections",
            Self::TooManyHandshakes => "too_many_handshakes",
            Self::ServiceLimit => "service_limit",
            Self::ClusterLimit => "cluster_limit",
            Self::WrongCluster => "wrong_cluster",
            Self::NoReverseSession => "no_reverse_session",
            Self::RelayLimit => "relay_limit",
            Self::NoProxyHeader => "no_proxy_header",
            Self::UntrustedProxy => "untrusted_proxy",
            Self::NotLocal => "not_local",
            Self::NotReady => "not_ready",
            Self::NoEndpoint => "no_endpoint",
            Self::Unreachable => "unreachable",
            Self::NoSourcePort => "no_source_port",
            Self::TooManyFiles => "too_many_files",
            Self::ClientClosed => "client_closed",
        }
    }

    /// Whether the reason could reveal which services exist. Clients get `access_denied` for all of
    /// these, after the handshake.
    pub fn is_hidden(self) -> bool {
        matches!(
            self,
            Self::NoSni
                | Self::InvalidName
                | Self::UnknownSubset
                | Self::UnknownName
                | Self::WrongAlpn
                | Self::UnknownCallerDomain
                | Self::NotAWorkload
                | Self::NotExportedToCaller
                | Self::PolicyDenied
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn labels_are_unique() {
        let labels: BTreeSet<_> = RefusalReason::ALL.iter().map(|r| r.label()).collect();
        assert_eq!(labels.len(), RefusalReason::ALL.len());
        let reasons: BTreeSet<_> = RefusalReason::ALL.iter().collect();
        assert_eq!(reasons.len(), RefusalReason::ALL.len());
    }
}
