//! Reasons for rejected commands.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, Generation, Namespace, ServiceId, SessionNumber, UnixMillis};
use crate::trust_domain::TrustDomain;

/// Why the state machine rejected a command. Every server gives the same answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The cluster is not registered.
    #[error("cluster {cluster} has not registered")]
    UnknownCluster { cluster: ClusterId },
    /// Another agent instance holds the cluster's lease.
    #[error(
        "the lease of cluster {cluster} is held by another agent until {until}; stop that agent or wait for its lease to expire"
    )]
    #[serde(rename = "HeldByAnother")]
    LeaseHeld {
        cluster: ClusterId,
        /// When that lease expires unless renewed.
        until: UnixMillis,
    },
    /// The command belongs to an older session of the cluster.
    #[error(
        "a newer publish stream is open for cluster {cluster} (session {present}); check that only one agent runs"
    )]
    Fenced {
        cluster: ClusterId,
        /// The current session.
        present: SessionNumber,
    },
    /// The state has a newer generation of the export.
    #[error("generation {given} of {service} is older than {present}")]
    StaleGeneration {
        service: ServiceId,
        /// The generation in the command.
        given: Generation,
        /// The generation in the state.
        present: Generation,
    },
    /// The state has the same or a newer bundle.
    #[error("bundle sequence {given} of {trust_domain} is not newer than {present}")]
    StaleBundle {
        trust_domain: TrustDomain,
        /// The sequence in the command.
        given: u64,
        /// The sequence in the state.
        present: u64,
    },
    /// Another cluster uses the trust domain.
    #[error("trust domain {trust_domain} belongs to cluster {owner}")]
    TrustDomainTaken {
        trust_domain: TrustDomain,
        /// The cluster that uses it.
        owner: ClusterId,
    },
    /// The trust domain is a federated one, outside of the clusterset.
    #[error(
        "trust domain {trust_domain} is federated and cannot belong to a cluster; see: isthmus trust status"
    )]
    TrustDomainFederated { trust_domain: TrustDomain },
    /// The clusterset has no federation relationship with the trust domain.
    #[error("the clusterset does not federate with trust domain {trust_domain}")]
    NotFederated { trust_domain: TrustDomain },
    /// A cluster published the bundle of a trust domain that is not its own.
    #[error("cluster {cluster} does not own trust domain {trust_domain}")]
    NotOwner {
        cluster: ClusterId,
        /// The trust domain of the bundle.
        trust_domain: TrustDomain,
    },
    /// The VIP ranges have no free address.
    #[error("the VIP range is exhausted; configure a larger one")]
    VipsExhausted,
    /// No join token has this hash.
    #[error(
        "the join token is not known to this clusterset, or was revoked; create another one: isthmus token create"
    )]
    UnknownToken,
    /// The join token has expired.
    #[error("the join token expired at {}; create another one: isthmus token create", at.to_rfc3339())]
    TokenExpired {
        /// When it expired.
        at: UnixMillis,
    },
    /// Another key redeemed the join token.
    #[error("the join token was already used; create another one: isthmus token create")]
    TokenUsed,
    /// The join token was created for another cluster.
    #[error("the join token is for cluster {cluster}")]
    #[serde(rename = "TokenForAnother")]
    TokenForOtherCluster {
        /// The cluster that may use it.
        cluster: ClusterId,
    },
    /// The cluster has another owner.
    #[error(
        "cluster {cluster} is held by another agent; to replace that agent, join with a token from: isthmus token create \
         --cluster {cluster} --replace"
    )]
    ClusterOwned { cluster: ClusterId },
    /// An operator removed the cluster.
    #[error(
        "cluster {cluster} was removed; it can join again with a new token: isthmus token create --cluster {cluster}"
    )]
    ClusterRemoved { cluster: ClusterId },
    /// A rotation can skip only clusters with an expired lease.
    #[error("cluster {cluster} is connected and cannot be skipped; wait until it confirms")]
    ClusterAlive { cluster: ClusterId },
    /// A CA rotation of the trust domain is in progress.
    #[error(
        "the CA of {trust_domain} is already being rotated (step: {step}); see: isthmus trust status"
    )]
    RotationUnderWay {
        trust_domain: TrustDomain,
        /// The current step.
        step: String,
    },
    /// No CA rotation of the trust domain is in progress.
    #[error("the CA of {trust_domain} is not being rotated")]
    NoRotation { trust_domain: TrustDomain },
    /// The rotation can no longer be aborted.
    #[error(
        "the old CA of {trust_domain} is already being removed; start another rotation when this one has finished"
    )]
    RotationTooFar { trust_domain: TrustDomain },
    /// The cluster has no gateway with this address.
    #[error("{cluster} has no gateway at {gateway}")]
    UnknownGateway {
        cluster: ClusterId,
        /// The address, as other clusters dial it.
        gateway: SocketAddr,
    },
    /// Draining the gateway would leave the cluster without one.
    #[error(
        "{gateway} is the last gateway of {cluster} that is not drained; to drain the cluster: isthmus drain {cluster}"
    )]
    LastGateway {
        cluster: ClusterId,
        /// The address.
        gateway: SocketAddr,
    },
    /// Draining the cluster would leave services without healthy endpoints.
    #[error(
        "no other cluster serves {services} of the services of {cluster}, for example {first}; to drain it anyway, use --force"
    )]
    #[serde(rename = "LastPlace")]
    LastExporter {
        cluster: ClusterId,
        /// The number of these services.
        services: u64,
        /// One of them.
        first: ServiceId,
    },
    /// Another drain started after the server had checked this one.
    #[error("another drain has started in the meantime; try again")]
    DrainsChanged,
    /// The drain has ended, or another one has replaced it.
    #[error("this drain of {cluster} has ended")]
    NoDrain { cluster: ClusterId },
    /// The grant of the cluster does not include the namespace of an export.
    #[error(
        "cluster {cluster} may not export from the namespace {namespace}; an administrator can allow it: isthmus clusters allow {cluster} --namespaces"
    )]
    NamespaceNotGranted {
        cluster: ClusterId,
        namespace: Namespace,
    },
    #[error(
        "a removal or revocation has ended this credential of {cluster}; declare a new one: isthmus gitops secrets \
         --cluster {cluster} --force"
    )]
    CredentialEnded { cluster: ClusterId },
    #[error(
        "this agent can replace the present agent of {cluster} only when that cluster is gone, but {reason}"
    )]
    ClusterNotGone { cluster: ClusterId, reason: String },
    #[error(
        "it has generation {given}, and generation {applied} is applied; raise the generation above {applied}"
    )]
    StaleDeclaration { given: u64, applied: u64 },
    #[error(
        "it would remove the export of {service} in {cluster}; delete that export first, or declare `force: true` for {cluster}"
    )]
    DeclarationRemovesExport {
        cluster: ClusterId,
        service: ServiceId,
    },
    /// A list exceeds its limit.
    #[error("{what}: {given} given, at most {max} allowed")]
    TooMany {
        /// The name of the list.
        what: String,
        /// The length of the list.
        given: u64,
        /// The limit.
        max: u64,
    },
}

/// Checks lengths against limits: name, length, limit. Rejects the first that is exceeded.
pub(crate) fn check_limits(limits: &[(&str, usize, usize)]) -> Result<(), Rejection> {
    match limits.iter().find(|(_, given, max)| given > max) {
        None => Ok(()),
        Some((what, given, max)) => Err(Rejection::TooMany {
            what: (*what).to_owned(),
            given: *given as u64,
            max: *max as u64,
        }),
    }
}

impl Rejection {
    /// The reason as a stable metric label.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::UnknownCluster { .. } => "unknown_cluster",
            Self::LeaseHeld { .. } | Self::ClusterOwned { .. } => "held_by_another",
            Self::Fenced { .. } => "fenced",
            Self::StaleGeneration { .. } => "stale_generation",
            Self::StaleBundle { .. } => "stale_bundle",
            Self::TrustDomainTaken { .. } => "trust_domain_taken",
            Self::TrustDomainFederated { .. } => "trust_domain_federated",
            Self::NotFederated { .. } => "not_federated",
            Self::NotOwner { .. } => "not_owner",
            Self::VipsExhausted => "vips_exhausted",
            Self::UnknownToken => "unknown_token",
            Self::TokenExpired { .. } => "token_expired",
            Self::TokenUsed => "token_used",
            Self::TokenForOtherCluster { .. } => "token_for_another",
            Self::ClusterRemoved { .. } => "cluster_removed",
            Self::ClusterAlive { .. } => "cluster_alive",
            Self::RotationUnderWay { .. } => "rotation_under_way",
            Self::NoRotation { .. } => "no_rotation",
            Self::RotationTooFar { .. } => "rotation_too_far",
            Self::UnknownGateway { .. } => "unknown_gateway",
            Self::LastGateway { .. } => "last_gateway",
            Self::LastExporter { .. } => "last_place",
            Self::DrainsChanged => "drains_changed",
            Self::NoDrain { .. } => "no_drain",
            Self::NamespaceNotGranted { .. } => "namespace_not_granted",
            Self::CredentialEnded { .. } => "credential_ended",
            Self::ClusterNotGone { .. } => "cluster_not_gone",
            Self::StaleDeclaration { .. } => "stale_declaration",
            Self::DeclarationRemovesExport { .. } => "declaration_removes_export",
            Self::TooMany { .. } => "too_many",
        }
    }
}
