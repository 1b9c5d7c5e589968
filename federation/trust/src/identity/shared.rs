//! The current identity of a process, which is replaced at each renewal.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::identity::Identity;
use crate::lifetime::Lifetime;

/// An [`Identity`] that can be set and replaced at run time. Clones share it. New handshakes use
/// the current identity; established connections are not affected.
#[derive(Clone, Default)]
pub struct SharedIdentity(Arc<ArcSwapOption<Identity>>);

impl SharedIdentity {
    /// Starts with `identity`.
    pub fn new(identity: Identity) -> Self {
        Self(Arc::new(ArcSwapOption::from_pointee(identity)))
    }

    /// Starts without an identity. Until one is set, servers reject all handshakes, and clients
    /// present no certificate.
    pub fn empty() -> Self {
        Self::default()
    }

    /// Replaces the identity.
    pub fn set(&self, identity: Identity) {
        self.0.store(Some(Arc::new(identity)));
    }

    /// The current identity.
    pub fn get(&self) -> Option<Arc<Identity>> {
        self.0.load_full()
    }

    /// The validity period of the current certificate.
    pub fn lifetime(&self) -> Option<Lifetime> {
        self.0.load().as_ref().map(|identity| identity.lifetime())
    }

    fn certified_key(&self) -> Option<Arc<CertifiedKey>> {
        self.0
            .load()
            .as_ref()
            .map(|identity| identity.certified_key())
    }
}

impl ResolvesServerCert for SharedIdentity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.certified_key()
    }
}

impl ResolvesClientCert for SharedIdentity {
    /// Ignores the issuers that the server asks for, because there is only one identity.
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.certified_key()
    }

    /// Always true, because the identity may be set after the configuration is created.
    fn has_certs(&self) -> bool {
        true
    }
}

impl fmt::Debug for SharedIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.get() {
            Some(identity) => write!(f, "SharedIdentity({})", identity.id()),
            None => f.write_str("SharedIdentity(none)"),
        }
    }
}
