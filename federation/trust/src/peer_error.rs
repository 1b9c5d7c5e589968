//! Errors in a peer's certificate.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_model::TrustDomain;
use federation_model::ids::format_unix_seconds;
use federation_model::spiffe_id::InvalidSpiffeId;
use rustls::{AlertDescription, CertificateError, OtherError};
use rustls_pki_types::UnixTime;

use crate::authorize::NotAuthorized;
use crate::lifetime::unix_seconds;

/// Why a peer is not trusted or not authorized.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The peer presented no certificate.
    #[error("peer presented no certificate")]
    NoCertificate,
    /// The chain has too many certificates, or one of them is too large.
    #[error("peer's certificate chain is too long")]
    TooLong,
    /// Not a valid X.509 certificate.
    #[error("peer's certificate is malformed")]
    Malformed,
    /// The leaf is a CA certificate.
    #[error("peer's leaf is a CA certificate")]
    LeafIsCa,
    /// The leaf may sign certificates.
    #[error("peer's leaf has the key usage keyCertSign or cRLSign")]
    LeafMaySign,
    /// The leaf may not be used for authentication.
    #[error("peer's leaf lacks the key usage digitalSignature")]
    KeyUsage,
    /// The leaf or an intermediate certificate may not be used for both sides of TLS.
    #[error("peer's certificate lacks the extended key usage serverAuth or clientAuth")]
    ExtendedKeyUsage,
    /// The leaf has no URI name.
    #[error("peer's leaf has no SPIFFE id")]
    NoId,
    /// The leaf has more than one URI name.
    #[error("peer's leaf has more than one URI name")]
    SeveralIds,
    /// The URI name is not a SPIFFE id.
    #[error("peer's leaf has an invalid SPIFFE id")]
    Id(#[source] InvalidSpiffeId),
    /// The trust domain of the leaf is unknown.
    #[error("there is no bundle for trust domain {0}")]
    UnknownTrustDomain(TrustDomain),
    /// The trust domain is known, but has no valid CA at this time. An empty bundle revokes a trust
    /// domain.
    #[error("the bundle of trust domain {0} has no CA that is currently valid")]
    NoValidCa(TrustDomain),
    /// No path leads from the leaf to a CA of its own trust domain.
    #[error("no CA of trust domain {0} signed the peer's certificate")]
    UnknownIssuer(TrustDomain),
    /// The leaf or an intermediate certificate has expired.
    #[error(
        "peer's certificate expired at {}; this machine's clock shows {}; check the clocks of both machines",
        format_unix_seconds(*at), format_unix_seconds(*now)
    )]
    Expired {
        /// When it expired, in Unix seconds.
        at: i64,
        /// The time of this machine.
        now: i64,
    },
    /// The leaf or an intermediate certificate is not valid yet.
    #[error(
        "peer's certificate is valid from {}; this machine's clock shows {}; check the clocks of both machines",
        format_unix_seconds(*from), format_unix_seconds(*now)
    )]
    NotYetValid {
        /// Its first valid second, in Unix seconds.
        from: i64,
        /// The time of this machine.
        now: i64,
    },
    /// An operator has revoked the identity or the certificate.
    #[error("peer's identity or certificate is revoked")]
    Revoked,
    /// The peer did not present the pinned CA certificate.
    #[error(
        "the join token belongs to another clusterset than this server of {0}, or to an older CA of it"
    )]
    NotPinned(TrustDomain),
    /// The certificate is valid, but the identity is not authorized.
    #[error("peer is not authorized")]
    NotAuthorized(#[source] NotAuthorized),
}

impl PeerError {
    /// Stable value for metric labels.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::NoCertificate => "no_certificate",
            Self::TooLong => "chain_too_long",
            Self::Malformed => "malformed",
            Self::LeafIsCa => "leaf_is_authority",
            Self::LeafMaySign => "leaf_may_sign",
            Self::KeyUsage => "key_usage",
            Self::ExtendedKeyUsage => "extended_key_usage",
            Self::NoId => "no_id",
            Self::SeveralIds => "several_ids",
            Self::Id(_) => "invalid_id",
            Self::UnknownTrustDomain(_) => "unknown_trust_domain",
            Self::NoValidCa(_) => "no_authority",
            Self::UnknownIssuer(_) => "unknown_issuer",
            Self::Expired { .. } => "expired",
            Self::NotYetValid { .. } => "not_yet_valid",
            Self::Revoked => "revoked",
            Self::NotPinned(_) => "not_pinned",
            Self::NotAuthorized(_) => "not_authorized",
        }
    }

    /// Converts the error for rustls, which derives the alert from it. All unknown CAs give
    /// `unknown_ca`, and all missing permissions `access_denied`, so that the peer learns no
    /// details.
    pub(crate) fn into_tls(self) -> rustls::Error {
        let error = match self {
            Self::NoCertificate => return rustls::Error::NoCertificatesPresented,
            Self::UnknownTrustDomain(_) | Self::NoValidCa(_) | Self::UnknownIssuer(_) => {
                CertificateError::UnknownIssuer
            }
            Self::NotAuthorized(_) => CertificateError::ApplicationVerificationFailure,
            Self::Expired { at, now } => CertificateError::ExpiredContext {
                time: unix_time(now),
                not_after: unix_time(at),
            },
            Self::NotYetValid { from, now } => CertificateError::NotValidYetContext {
                time: unix_time(now),
                not_before: unix_time(from),
            },
            Self::Revoked => CertificateError::Revoked,
            Self::Malformed => CertificateError::BadEncoding,
            Self::TooLong
            | Self::LeafIsCa
            | Self::LeafMaySign
            | Self::KeyUsage
            | Self::ExtendedKeyUsage
            | Self::NoId
            | Self::SeveralIds
            | Self::NotPinned(_)
            | Self::Id(_) => CertificateError::Other(OtherError(Arc::new(self))),
        };

        error.into()
    }

    /// The reason label of a failed handshake, if the peer's certificate caused the failure. Less
    /// precise than [`Self::reason`]: every unknown CA is `unknown_issuer`.
    pub fn reason_of_tls(error: &rustls::Error) -> Option<&'static str> {
        match error {
            rustls::Error::NoCertificatesPresented => Some("no_certificate"),
            rustls::Error::InvalidCertificate(error) => Some(match error {
                CertificateError::UnknownIssuer => "unknown_issuer",
                CertificateError::ApplicationVerificationFailure => "not_authorized",
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => "expired",
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                    "not_yet_valid"
                }
                CertificateError::Revoked => "revoked",
                CertificateError::Other(OtherError(inner)) => inner
                    .downcast_ref::<Self>()
                    .map_or("malformed", Self::reason),
                _ => "malformed",
            }),
            _ => None,
        }
    }
}

fn unix_time(seconds: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

/// What an operator can do about a failed handshake; `None` if the error says it already.
pub fn explain_tls(error: &rustls::Error) -> Option<String> {
    let seconds = |time: &UnixTime| i64::try_from(time.as_secs()).unwrap_or(i64::MAX);

    match error {
        rustls::Error::InvalidCertificate(error) => match error {
            CertificateError::ExpiredContext { time, not_after } => Some(
                PeerError::Expired {
                    at: seconds(not_after),
                    now: seconds(time),
                }
                .to_string(),
            ),
            CertificateError::NotValidYetContext { time, not_before } => Some(
                PeerError::NotYetValid {
                    from: seconds(not_before),
                    now: seconds(time),
                }
                .to_string(),
            ),
            CertificateError::UnknownIssuer => Some(
                "peer's certificate is of another clusterset, or of another CA of the same name"
                    .to_owned(),
            ),
            CertificateError::Other(OtherError(inner)) => Some(inner.to_string()),
            _ => None,
        },
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => Some(format!(
            "the peer considers this side's certificate expired or not yet valid; this machine's clock shows {}; \
             check the clocks of both machines",
            format_unix_seconds(unix_seconds(SystemTime::now()))
        )),
        rustls::Error::AlertReceived(AlertDescription::UnknownCA) => Some(
            "the peer does not know the CA of this side's certificate; it is of another clusterset"
                .to_owned(),
        ),
        _ => None,
    }
}
