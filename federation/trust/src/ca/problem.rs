//! Problems with CA certificates that operators provide.

use federation_model::TrustDomain;

/// An invalid certificate in a CA chain.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("certificate {number}: {problem}")]
pub struct CaChainError {
    /// Position in the file, starting at 1.
    pub number: usize,
    /// The problem. Not a `source`, because the message already contains it.
    pub problem: CaProblem,
}

/// Why a certificate cannot be used as a CA. Each message ends with the next step.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CaProblem {
    /// Not X.509, or too large.
    #[error("it is not a readable certificate; export it again as PEM (X.509)")]
    Malformed,
    /// Basic constraints do not mark it as a CA.
    #[error("it is not a CA certificate (basic constraints); use the certificate that signed it")]
    NotCa,
    /// Key usage does not include signing certificates.
    #[error(
        "it cannot sign certificates (key usage lacks keyCertSign); reissue it with that key usage"
    )]
    NoCertSign,
    /// The key type is not supported, or the key is too short.
    #[error("it has {0}; reissue it with ECDSA P-256 or P-384, or RSA of 2048 bits or more")]
    Key(String),
    /// The signature algorithm is weak.
    #[error("it is signed with {0}; reissue it with SHA-256 or better")]
    Signature(String),
    /// It has the SPIFFE id of another trust domain.
    #[error(
        "it has the URI name {found}; a CA of {wanted} must have spiffe://{wanted} or no URI name"
    )]
    OtherDomain {
        /// The URI name of the certificate.
        found: String,
        /// The expected trust domain.
        wanted: TrustDomain,
    },
    /// It has several URI names, or a SPIFFE id with a path.
    #[error(
        "it has the URI name {0}; reissue it with spiffe://TRUST-DOMAIN without a path, or with no URI name"
    )]
    Name(String),
    /// The chain is complete, but in the wrong order.
    #[error(
        "it is in the wrong position; put the CA that signs first, then its issuers, and the root last"
    )]
    Order,
    /// It did not sign the previous certificate.
    #[error(
        "it did not sign the previous certificate; the file must contain only the CA and its issuers"
    )]
    Unrelated,
    /// The path length constraint allows fewer CAs below it.
    #[error(
        "its path length is {allowed}, but {below} CAs are below it; reissue it with a larger path length"
    )]
    PathLength {
        /// Maximum number of CAs below it.
        allowed: u32,
        /// Actual number of CAs below it.
        below: u32,
    },
    /// The chain is too long.
    #[error(
        "the chain has more than {0} certificates; the file must contain only the CA and its issuers"
    )]
    TooMany(usize),
    /// It has expired.
    #[error("it has expired; issue a new one")]
    Expired,
    /// It is not valid yet.
    #[error("it is not valid yet; check the clock of this machine, or wait")]
    NotYetValid,
}
