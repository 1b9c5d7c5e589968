//! Authorization of gRPC calls by the client certificate.
//!
//! The TLS handshake has verified the certificate. Each call verifies it again, because a
//! connection can outlive its certificate. Streams end when an operator revokes it.

use federation_api::REASON;
use federation_kit::grpc::TlsPeer;
use federation_model::{ClusterId, Lifetime, Owner};
use federation_trust::infra::{Role, role};
use federation_trust::owner::read_owner;
use federation_trust::svid::lifetime_of;
use federation_trust::verify::{VerifiedPeer, verify_for_renewal, verify_peer};
use federation_trust::{BundleSet, PeerError};
use rustls::pki_types::{CertificateDer, UnixTime};
use tonic::{Code, Extensions, Status};

use crate::services::Context;

/// A status with a machine-readable reason in its metadata.
pub fn status_with_reason(code: Code, reason: &'static str, message: impl Into<String>) -> Status {
    let mut status = Status::new(code, message);
    status
        .metadata_mut()
        .insert(REASON, tonic::metadata::MetadataValue::from_static(reason));
    status
}

/// The authenticated caller of a gRPC method.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Its SPIFFE ID and certificate.
    pub peer: VerifiedPeer,
    /// Its role in this clusterset.
    pub role: Role,
    /// The dates of its certificate.
    pub lifetime: Lifetime,
    /// For an agent, the join from which its certificate descends.
    pub owner: Owner,
}

impl Caller {
    /// Describes the holder of the verified certificate `leaf`.
    pub(crate) fn new(
        context: &Context,
        peer: VerifiedPeer,
        leaf: &CertificateDer<'_>,
    ) -> Result<Self, PeerError> {
        Ok(Self {
            role: role(&peer.id, Some(context.trust.clusterset())),
            lifetime: lifetime_of(leaf)?,
            owner: read_owner(leaf)?,
            peer,
        })
    }
}

/// Requires an agent; returns its cluster.
pub fn require_agent(
    context: &Context,
    extensions: &Extensions,
) -> Result<(ClusterId, Caller), Status> {
    as_agent(context, authenticate(context, extensions, verify_peer)?)
}

/// Requires an agent whose certificate has any dates; returns its cluster.
pub fn require_renewing_agent(
    context: &Context,
    extensions: &Extensions,
) -> Result<(ClusterId, Caller), Status> {
    as_agent(
        context,
        authenticate(context, extensions, verify_for_renewal)?,
    )
}

fn as_agent(context: &Context, caller: Caller) -> Result<(ClusterId, Caller), Status> {
    match &caller.role {
        Role::Agent(cluster) => Ok((cluster.clone(), caller)),
        _ => Err(context.refuse(
            Code::PermissionDenied,
            "not_an_agent",
            "only agents may use this RPC",
        )),
    }
}

/// Requires an operator; returns its name.
pub fn require_operator(
    context: &Context,
    extensions: &Extensions,
) -> Result<(String, Caller), Status> {
    let caller = authenticate(context, extensions, verify_peer)?;
    match &caller.role {
        Role::Admin(name) => Ok((name.clone(), caller)),
        _ => Err(context.refuse(
            Code::PermissionDenied,
            "not_an_admin",
            "only operators may use this RPC",
        )),
    }
}

type Verify = fn(&[CertificateDer<'_>], &BundleSet, UnixTime) -> Result<VerifiedPeer, PeerError>;

fn authenticate(
    context: &Context,
    extensions: &Extensions,
    verify: Verify,
) -> Result<Caller, Status> {
    let refuse = |reason| {
        context.refuse(
            Code::Unauthenticated,
            reason,
            "a valid client certificate is required",
        )
    };
    let connection = extensions
        .get::<TlsPeer>()
        .ok_or_else(|| refuse("no_certificate"))?;

    let peer = verify(
        &connection.chain,
        &context.trust.bundles().load(),
        UnixTime::now(),
    )
    .map_err(|error| refuse(error.reason()))?;

    let leaf = connection
        .chain
        .first()
        .ok_or_else(|| refuse("no_certificate"))?;
    let caller = Caller::new(context, peer, leaf).map_err(|error| refuse(error.reason()))?;
    context.check_not_revoked(&caller)?;

    Ok(caller)
}
