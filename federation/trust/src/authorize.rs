//! Authorization of verified identities.

use std::fmt;

use federation_model::{SpiffeId, TrustDomain};

use crate::infra::{Role, role};
use crate::verify::VerifiedPeer;

/// A verified peer is not authorized.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{id}: {reason}")]
pub struct NotAuthorized {
    /// SPIFFE id of the peer.
    pub id: SpiffeId,
    /// The reason, for our own log. The peer only receives the alert `access_denied`.
    pub reason: &'static str,
}

/// Authorizes verified identities during the handshake. Must not block.
pub trait Authorize: Send + Sync + fmt::Debug {
    /// Allows or rejects `id`.
    fn authorize(&self, id: &SpiffeId) -> Result<(), NotAuthorized>;

    /// Called before [`Self::authorize`] with the verified peer. An owner of connections stores it,
    /// to check existing connections when bundles change.
    fn peer_verified(&self, _peer: &VerifiedPeer) {}
}

/// Allows every verified identity, for endpoints that authorize each call.
#[derive(Debug, Clone, Copy)]
pub struct AllowAll;

impl Authorize for AllowAll {
    fn authorize(&self, _: &SpiffeId) -> Result<(), NotAuthorized> {
        Ok(())
    }
}

/// Rejects every identity.
#[derive(Debug, Clone, Copy)]
pub struct DenyAll;

impl Authorize for DenyAll {
    fn authorize(&self, id: &SpiffeId) -> Result<(), NotAuthorized> {
        Err(NotAuthorized {
            id: id.clone(),
            reason: "this endpoint accepts no clients",
        })
    }
}

/// Allows exactly one identity.
#[derive(Debug, Clone)]
pub struct AllowOnly(pub SpiffeId);

impl Authorize for AllowOnly {
    fn authorize(&self, id: &SpiffeId) -> Result<(), NotAuthorized> {
        if id == &self.0 {
            Ok(())
        } else {
            Err(NotAuthorized {
                id: id.clone(),
                reason: "a different identity is required",
            })
        }
    }
}

/// Allows federation servers.
#[derive(Debug, Clone)]
pub struct FederationServers {
    /// The clusterset; `None` accepts any, for a client that joins and knows only the hash of the
    /// CA.
    pub clusterset: Option<TrustDomain>,
}

impl Authorize for FederationServers {
    fn authorize(&self, id: &SpiffeId) -> Result<(), NotAuthorized> {
        match role(id, self.clusterset.as_ref()) {
            Role::Server(_) => Ok(()),
            _ => Err(NotAuthorized {
                id: id.clone(),
                reason: "not a federation server",
            }),
        }
    }
}
