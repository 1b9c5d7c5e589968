//! Metrics of TLS handshakes.

use std::io;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use rustls::CertificateError;

use crate::metrics::register;

/// Why a TLS handshake failed on the server side.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum HandshakeFailure {
    /// Not complete within [`super::HANDSHAKE_TIMEOUT`].
    Timeout,
    /// Closed at the limit of [`super::MAX_HANDSHAKES`], or of unauthenticated connections.
    Overloaded,
    /// The client presented no certificate, but one is required.
    NoCertificate,
    /// The client's certificate is invalid: unknown CA, expired or malformed.
    BadCertificate,
    /// The certificate is valid, but its identity may not use this endpoint.
    NotAuthorized,
    /// The client ended the handshake with an alert, because it does not accept the server.
    RefusedByPeer,
    /// The client closed the connection.
    Closed,
    /// The client does not speak TLS, or no common version.
    Protocol,
}

impl HandshakeFailure {
    /// The value of the metric's `reason` label.
    #[must_use]
    pub const fn reason(self) -> &'static str {
        match self {
            Self::Timeout => "timeout",
            Self::Overloaded => "overloaded",
            Self::NoCertificate => "no_certificate",
            Self::BadCertificate => "bad_certificate",
            Self::NotAuthorized => "not_authorized",
            Self::RefusedByPeer => "refused_by_peer",
            Self::Closed => "closed",
            Self::Protocol => "protocol",
        }
    }

    /// Classifies the error of a server-side handshake.
    #[must_use]
    pub fn of(error: &io::Error) -> Self {
        let tls = error
            .get_ref()
            .and_then(|inner| inner.downcast_ref::<rustls::Error>());

        match tls {
            None => Self::Closed,
            Some(rustls::Error::NoCertificatesPresented) => Self::NoCertificate,
            Some(rustls::Error::InvalidCertificate(
                CertificateError::ApplicationVerificationFailure,
            )) => Self::NotAuthorized,
            Some(rustls::Error::InvalidCertificate(_)) => Self::BadCertificate,
            Some(rustls::Error::AlertReceived(_)) => Self::RefusedByPeer,
            Some(_) => Self::Protocol,
        }
    }
}

/// Counts TLS handshakes. Clones share the counters.
#[derive(Debug, Clone, Default)]
pub struct HandshakeMetrics {
    done: Counter,
    failed: Family<[(&'static str, &'static str); 1], Counter>,
}

impl HandshakeMetrics {
    /// Registers `tls_handshakes` and `tls_handshake_failures{reason}` under the prefix of
    /// `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        Self {
            done: register(registry, "tls_handshakes", "TLS handshakes that succeeded"),
            failed: register(
                registry,
                "tls_handshake_failures",
                "TLS handshakes that failed, by reason",
            ),
        }
    }

    /// Number of handshakes that failed for this reason.
    #[must_use]
    pub fn failures(&self, failure: HandshakeFailure) -> u64 {
        self.failed
            .get_or_create(&[("reason", failure.reason())])
            .get()
    }

    /// Number of successful handshakes.
    #[must_use]
    pub fn successes(&self) -> u64 {
        self.done.get()
    }

    pub(super) fn succeeded(&self) {
        self.done.inc();
    }

    pub(super) fn failed(&self, failure: HandshakeFailure) {
        self.failed
            .get_or_create(&[("reason", failure.reason())])
            .inc();
    }
}
