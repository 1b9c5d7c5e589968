//! Authorizes a client during its TLS handshake.

use std::sync::{Arc, OnceLock};

use agent_data_plane::ServicePortId;
use east_west_gateway_route::forward::authorize_reverse_session;
use east_west_gateway_route::{RefusalReason, authorize, authorize_probe, authorize_session};
use federation_model::spiffe_id::SpiffeId;
use federation_trust::verify::VerifiedPeer;
use federation_trust::{Authorize, NotAuthorized};

use crate::applied_config::AppliedConfig;

/// What the client asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestedAccess {
    /// A service; the client's identity determines whether it has access.
    Service(ServicePortId),
    /// A session, in which each connection is authorized.
    Session,
    /// A reverse session, which only the gateways of some clusters may open.
    ReverseSession,
    /// A health probe, which only gateways may send.
    Probe,
    /// Something that every client is refused.
    Denied(RefusalReason),
}

/// Authorizes the client of one handshake. rustls calls it after the client's certificate has been
/// verified against the bundle of its own trust domain.
#[derive(Debug)]
pub struct ClientAuthorizer {
    applied: Arc<AppliedConfig>,
    access: RequestedAccess,
    /// The decision. Stored here, because rustls keeps only the alert.
    outcome: OnceLock<Result<SpiffeId, RefusalReason>>,
    verified_client: OnceLock<VerifiedPeer>,
}

impl ClientAuthorizer {
    /// Authorizes with this configuration. The connection tracker checks the connection again with
    /// the current one.
    pub fn new(applied: Arc<AppliedConfig>, access: RequestedAccess) -> Self {
        Self {
            applied,
            access,
            outcome: OnceLock::new(),
            verified_client: OnceLock::new(),
        }
    }

    /// What the client asks for.
    pub fn access(&self) -> &RequestedAccess {
        &self.access
    }

    /// The decision, or `None` if the handshake failed before it.
    pub fn outcome(&self) -> Option<&Result<SpiffeId, RefusalReason>> {
        self.outcome.get()
    }

    /// The client, if its certificate was verified.
    pub fn verified_client(&self) -> Option<&VerifiedPeer> {
        self.verified_client.get()
    }

    fn decide(&self, caller: &SpiffeId) -> Result<SpiffeId, RefusalReason> {
        match &self.access {
            RequestedAccess::Denied(reason) => Err(*reason),
            RequestedAccess::Session => {
                authorize_session(&self.applied.config, caller).map(|_| caller.clone())
            }
            RequestedAccess::ReverseSession => {
                authorize_reverse_session(&self.applied.config, caller).map(|_| caller.clone())
            }
            RequestedAccess::Probe => {
                authorize_probe(&self.applied.config, caller).map(|()| caller.clone())
            }
            RequestedAccess::Service(target) => {
                authorize(&self.applied.config, target, caller).map(|_route| caller.clone())
            }
        }
    }
}

impl Authorize for ClientAuthorizer {
    fn peer_verified(&self, caller: &VerifiedPeer) {
        // Set once, because a handshake has one client.
        let _ = self.verified_client.set(caller.clone());
    }

    fn authorize(&self, caller: &SpiffeId) -> Result<(), NotAuthorized> {
        match self.outcome.get_or_init(|| self.decide(caller)) {
            Ok(admitted) if admitted == caller => Ok(()),
            Ok(_) => Err(NotAuthorized {
                id: caller.clone(),
                reason: "a different client was authorized",
            }),
            Err(reason) => Err(NotAuthorized {
                id: caller.clone(),
                reason: reason.label(),
            }),
        }
    }
}
