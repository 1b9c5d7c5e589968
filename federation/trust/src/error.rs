//! Errors with our own keys, certificates and TLS configurations. Errors in a peer's certificate
//! are [`crate::PeerError`].

use federation_model::TrustDomain;

use crate::peer_error::PeerError;

/// An error with our own keys or certificates.
#[derive(Debug, thiserror::Error)]
pub enum TrustError {
    /// A key could not be generated or read. The error never contains the key.
    #[error("private key is invalid")]
    Key(#[source] rcgen::Error),
    /// A certificate or request could not be created.
    #[error("certificate could not be issued")]
    Issue(#[source] rcgen::Error),
    /// A certificate request of our own is invalid.
    #[error("certificate request is invalid")]
    Csr(#[source] crate::csr::CsrError),
    /// The text is not valid PEM.
    #[error("PEM text is malformed: {0}")]
    Pem(rustls_pki_types::pem::Error),
    /// The file is neither text, nor a certificate or key in DER.
    #[error(
        "the file is neither PEM nor DER; if it is a PKCS#12 file (.p12, .pfx), convert it first: \
         openssl pkcs12 -in FILE -nodes -out PLAIN"
    )]
    NotPem,
    /// The PEM text contains no certificate.
    #[error("the PEM text contains no certificate")]
    NoCertificate,
    /// The PEM text contains a private key and no certificate.
    #[error(
        "the PEM text contains a private key, but no certificate; check whether the two files are swapped"
    )]
    KeyInsteadOfCertificate,
    /// Peers would reject our certificate.
    #[error("certificate is not a valid X509-SVID")]
    Svid(#[source] PeerError),
    /// The key does not match the certificate.
    #[error("private key does not match the certificate")]
    KeyMismatch(#[source] rustls::Error),
    /// The certificate cannot be used as the CA of this trust domain.
    #[error("certificate cannot be used as the CA of {domain}")]
    CaCertificate {
        /// The trust domain.
        domain: TrustDomain,
        /// The reason.
        #[source]
        source: crate::bundle_set::BundleError,
    },
    /// A CA certificate or chain from an operator cannot be used.
    #[error("CA certificate cannot be used")]
    Ca(#[source] crate::ca::CaChainError),
    /// The PEM text contains no private key.
    #[error("the PEM text contains no readable private key")]
    NoKey,
    /// The private key is protected by a password.
    #[error("private key is encrypted; decrypt it first: openssl pkey -in KEY -out PLAIN")]
    Encrypted,
    /// The name of the CA could not be written into another certificate.
    #[error(
        "the subject name of the CA cannot be used in other certificates; issue a new CA certificate"
    )]
    Name,
    /// The root is not valid at any time of the requested lifetime.
    #[error("the root CA has expired or is not yet valid; create a new one")]
    RootExpired,
    /// A CA only signs certificates of its own trust domain.
    #[error("the CA of {domain} cannot sign for trust domain {asked}")]
    OtherDomain {
        /// Trust domain of the CA.
        domain: TrustDomain,
        /// Trust domain of the requested id.
        asked: TrustDomain,
    },
    /// The CA is not valid at any time of the requested lifetime.
    #[error("the CA of {domain} has expired or is not yet valid")]
    CaExpired {
        /// Trust domain of the CA.
        domain: TrustDomain,
    },
    /// X.509 cannot represent this time.
    #[error("time {0} s since the epoch cannot be represented in a certificate")]
    Time(i64),
    /// rustls rejected the configuration.
    #[error("TLS configuration is invalid")]
    Tls(#[source] rustls::Error),
}
