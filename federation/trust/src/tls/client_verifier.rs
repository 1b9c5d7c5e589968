//! Verifies the certificate of a client during the handshake: first the chain, then the proof of
//! the private key, then the authorization.

use std::slice;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};
use tracing::debug;

use super::server_verifier::full_chain;
use super::{ClientAuth, signatures};
use crate::authorize::Authorize;
use crate::bundle_set::SharedBundles;
use crate::peer_error::PeerError;
use crate::verify::{peer_id, verify_for_renewal, verify_peer};

#[derive(Debug)]
pub(super) struct ClientVerifier {
    bundles: SharedBundles,
    client_auth: ClientAuth,
    authorize: Arc<dyn Authorize>,
}

impl ClientVerifier {
    pub(super) fn new(
        bundles: SharedBundles,
        client_auth: ClientAuth,
        authorize: Arc<dyn Authorize>,
    ) -> Self {
        Self {
            bundles,
            client_auth,
            authorize,
        }
    }

    /// Authorizes a client only after it has proved its private key. Otherwise a client with a
    /// copied certificate could find out what the owner of the certificate may do.
    fn authorize(&self, cert: &CertificateDer<'_>) -> Result<(), Error> {
        let id = peer_id(slice::from_ref(cert)).map_err(rejected)?;
        self.authorize
            .authorize(&id)
            .map_err(|reason| rejected(PeerError::NotAuthorized(reason)))
    }
}

/// Logs the error and converts it for rustls, which keeps only the alert.
fn rejected(error: PeerError) -> Error {
    debug!(reason = error.reason(), %error, "client certificate rejected");
    error.into_tls()
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Required
    }

    /// Empty, so that clients cannot list the known trust domains.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let chain = full_chain(end_entity, intermediates);
        let verify = match self.client_auth {
            ClientAuth::Required | ClientAuth::Optional => verify_peer,
            ClientAuth::OptionalOrRenewable => verify_for_renewal,
        };
        let peer = verify(&chain, &self.bundles.load(), now).map_err(rejected)?;
        self.authorize.peer_verified(&peer);
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let proved = signatures::tls12(message, cert, signed)?;
        self.authorize(cert)?;
        Ok(proved)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let proved = signatures::tls13(message, cert, signed)?;
        self.authorize(cert)?;
        Ok(proved)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        signatures::schemes()
    }
}
