//! Keeps the verified peer of a handshake.

use std::sync::OnceLock;

use agent_data_plane::ExpectedPeer;
use federation_model::{SpiffeId, TrustDomain};
use federation_trust::verify::VerifiedPeer;
use federation_trust::{Authorize, NotAuthorized};

/// The authorizer for one handshake. The default accepts all verified peers.
#[derive(Debug, Default)]
pub struct PeerRecorder {
    expected: Option<(TrustDomain, ExpectedPeer)>,
    verified: OnceLock<VerifiedPeer>,
}

impl PeerRecorder {
    pub(super) fn expecting(domain: &TrustDomain, peer: &ExpectedPeer) -> Self {
        Self {
            expected: Some((domain.clone(), peer.clone())),
            verified: OnceLock::new(),
        }
    }

    /// The peer. It has proven that it holds the key only if the handshake succeeds.
    pub fn peer(&self) -> Option<&VerifiedPeer> {
        self.verified.get()
    }
}

impl Authorize for PeerRecorder {
    fn peer_verified(&self, peer: &VerifiedPeer) {
        // Set once, because a handshake has one peer.
        let _ = self.verified.set(peer.clone());
    }

    fn authorize(&self, id: &SpiffeId) -> Result<(), NotAuthorized> {
        if self
            .expected
            .as_ref()
            .is_none_or(|(domain, peer)| peer.accepts(domain, id))
        {
            Ok(())
        } else {
            Err(NotAuthorized {
                id: id.clone(),
                reason: "not an expected identity for this target",
            })
        }
    }
}
