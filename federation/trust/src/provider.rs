//! The crypto provider of all TLS configurations.

use std::sync::{Arc, OnceLock};

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};

/// Returns the shared aws-lc-rs provider. It is passed explicitly; no process-wide default is
/// installed.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    PROVIDER.get_or_init(create).clone()
}

/// Prefers the post-quantum key exchange. A client also sends the X25519 part of its key as a share
/// of its own, so a server without ML-KEM needs no HelloRetryRequest.
fn create() -> Arc<CryptoProvider> {
    let kx_groups = vec![
        kx_group::X25519MLKEM768,
        kx_group::X25519,
        kx_group::SECP256R1,
        kx_group::SECP384R1,
    ];

    Arc::new(CryptoProvider {
        kx_groups,
        ..default_provider()
    })
}
