//! Signs the [`OperatorState`] that agents store, so that an agent can return it but not change it.

use federation_model::{OperatorState, SignedOperatorState, TrustDomain};
use rcgen::SigningKey;
use rustls_pki_types::CertificateDer;

use crate::infra::{Role, role};
use crate::owner::verify_past_signature;
use crate::{BundleSet, Identity, TrustError};

/// Precedes the payload, so that no signature from a TLS handshake is valid here.
const CONTEXT: &[u8] = b"isthmus operator state v1\0";

/// Signs an encoded [`OperatorState`] with the key of a server.
///
/// # Errors
/// If the key cannot sign.
pub fn sign(payload: Vec<u8>, server: &Identity) -> Result<SignedOperatorState, TrustError> {
    let message = [CONTEXT, &payload].concat();
    let signature = server
        .key()
        .pair()
        .sign(&message)
        .map_err(TrustError::Key)?;

    Ok(SignedOperatorState {
        payload,
        chain: server.chain().iter().map(|der| der.to_vec()).collect(),
        signature,
    })
}

/// Returns the content if a server of `clusterset` has signed it. The server's certificate may have
/// expired since.
pub fn verify(
    signed: &SignedOperatorState,
    bundles: &BundleSet,
    clusterset: &TrustDomain,
) -> Option<OperatorState> {
    let chain: Vec<_> = signed
        .chain
        .iter()
        .map(|der| CertificateDer::from(der.as_slice()))
        .collect();
    let message = [CONTEXT, &signed.payload].concat();
    let signer = verify_past_signature(&chain, &message, &signed.signature, bundles).ok()?;

    match role(&signer.id, Some(clusterset)) {
        Role::Server(_) => OperatorState::from_bytes(&signed.payload),
        _ => None,
    }
}
