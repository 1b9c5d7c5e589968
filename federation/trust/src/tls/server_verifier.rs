//! Verifies the certificate of a server during the handshake.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tracing::debug;

use super::{ServerAuth, signatures};
use crate::peer_error::PeerError;
use crate::verify::{verify_peer, verify_pinned};

#[derive(Debug)]
pub(super) struct ServerVerifier(ServerAuth);

impl ServerVerifier {
    pub(super) fn new(server: ServerAuth) -> Self {
        Self(server)
    }

    fn verify(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<(), PeerError> {
        let (peer, authorize) = match &self.0 {
            ServerAuth::Bundles { bundles, authorize } => {
                (verify_peer(chain, &bundles.load(), now)?, authorize)
            }
            ServerAuth::Pinned {
                ca_sha256,
                authorize,
            } => (verify_pinned(chain, ca_sha256, now)?, authorize),
        };

        authorize.peer_verified(&peer);
        authorize
            .authorize(&peer.id)
            .map_err(PeerError::NotAuthorized)
    }
}

/// Joins the leaf and the intermediates, which rustls passes separately.
pub(super) fn full_chain<'a>(
    end_entity: &CertificateDer<'a>,
    intermediates: &[CertificateDer<'a>],
) -> Vec<CertificateDer<'a>> {
    std::iter::once(end_entity)
        .chain(intermediates)
        .cloned()
        .collect()
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(&full_chain(end_entity, intermediates), now)
            .map_err(|error| {
                // Logged here, because rustls keeps only the alert.
                debug!(reason = error.reason(), %error, "server certificate rejected");
                error.into_tls()
            })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::tls12(message, cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        signatures::tls13(message, cert, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::schemes()
    }
}
