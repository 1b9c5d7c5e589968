//! The audit log: changes with time and actor. It is part of the replicated state and of snapshots.

mod actor;
mod rings;

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

pub use self::actor::{Actor, Operator, Origin};
pub use self::rings::Audit;
use crate::drain::{DrainScope, Traffic};
use crate::global_host::GlobalHost;
use crate::ids::{ClusterId, Revision, ServerId, ServiceId, UnixMillis};
use crate::revocation::{Revoked, Serial};
use crate::trust_domain::TrustDomain;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// An agent registered its cluster, changed the registration, or reconnected.
    ClusterRegistered,
    /// The lease of a cluster expired.
    LeaseExpired {
        cluster: ClusterId,
    },
    /// A cluster exported a service.
    ExportAdded {
        service: ServiceId,
    },
    /// A cluster changed an export.
    ExportChanged {
        service: ServiceId,
    },
    /// Only the endpoints of an export changed.
    EndpointsChanged {
        service: ServiceId,
    },
    /// A cluster withdrew an export.
    ExportRemoved {
        service: ServiceId,
    },
    /// A bundle was published.
    BundlePublished {
        /// The trust domain of the bundle.
        trust_domain: TrustDomain,
        /// The sequence number of the bundle.
        sequence: u64,
    },
    /// An operator created a join token.
    TokenCreated {
        /// The cluster that may join with it.
        cluster: ClusterId,
        /// When it expires.
        expires: UnixMillis,
    },
    /// An operator revoked a join token.
    TokenRevoked {
        /// The cluster that could join with it.
        cluster: ClusterId,
    },
    /// A cluster joined with its token or its declared credential.
    TokenRedeemed,
    /// An operator allowed a join token to replace the owner of a cluster.
    ReplacementAllowed {
        cluster: ClusterId,
    },
    /// An agent joined with such a token or a declared credential, and replaced the owner.
    OwnerReplaced,
    /// The agent of a cluster without an owner became its owner.
    OwnerRecorded,
    /// An operator assigned a trust domain to a cluster, or to its join token.
    TrustDomainAssigned {
        cluster: ClusterId,
        trust_domain: TrustDomain,
    },
    /// The VIP ranges were changed.
    VipsConfigured,
    /// The leader has set the clusterset's clock.
    ClockStepped {
        by_ms: i64,
    },
    /// An operator requested a CA rotation, or clusters were skipped in one.
    #[serde(rename = "RotationAsked")]
    RotationRequested {
        /// The cluster whose CA is rotated.
        cluster: ClusterId,
        /// The skipped clusters.
        #[serde(rename = "excused")]
        skipped: Vec<ClusterId>,
    },
    /// An operator aborted a CA rotation.
    RotationAborted {
        /// The cluster that keeps its CA.
        cluster: ClusterId,
    },
    /// All clusters confirmed a step of a CA rotation.
    #[serde(rename = "RotationStepped")]
    RotationAdvanced {
        /// The trust domain of the CA.
        trust_domain: TrustDomain,
        /// The next step, or `over`.
        step: String,
    },
    /// An operator revoked an identity or certificate, or lifted the revocation.
    Revoked {
        trust_domain: TrustDomain,
        /// The identity or certificate.
        what: Revoked,
        /// Whether the revocation was lifted.
        lifted: bool,
    },
    /// An operator federated with a trust domain, or changed its bundle endpoint.
    Federated {
        trust_domain: TrustDomain,
        /// The URL of the bundle endpoint.
        endpoint: String,
    },
    /// An operator ended the federation with a trust domain.
    FederationEnded {
        trust_domain: TrustDomain,
    },
    /// An operator drained or undrained a cluster.
    #[serde(rename = "DrainAsked")]
    DrainRequested {
        cluster: ClusterId,
        /// Its traffic at the end.
        to: Traffic,
    },
    /// An operator drained or undrained a service or zone of a cluster.
    PartialDrainRequested {
        cluster: ClusterId,
        /// The service or zone.
        scope: DrainScope,
        /// Its traffic at the end.
        to: Traffic,
    },
    /// The servers ended a drain, because it caused errors.
    DrainAborted {
        cluster: ClusterId,
        /// What the drain covered.
        scope: DrainScope,
        /// The service that failed.
        service: ServiceId,
        /// Its failed calls, in thousandths.
        failed_share: u32,
    },
    /// An operator granted a global host, or revoked its grants.
    HostGranted {
        host: GlobalHost,
        /// The clusters that may serve it from now on.
        clusters: Vec<ClusterId>,
    },
    /// An operator drained or undrained a gateway.
    #[serde(rename = "GatewayDrainAsked")]
    GatewayDrainRequested {
        /// The cluster of the gateway.
        cluster: ClusterId,
        /// The address of the gateway.
        gateway: SocketAddr,
        /// Its traffic at the end.
        to: Traffic,
    },
    /// An operator removed a cluster.
    ClusterRemoved {
        cluster: ClusterId,
    },
    /// An operator changed the servers.
    #[serde(rename = "Operated")]
    ServerOperation(Operation),
    /// An administrator changed the grant of a cluster.
    ClusterGranted {
        cluster: ClusterId,
    },
    /// A server began to sign with an intermediate CA.
    IntermediateLoaded {
        server: ServerId,
    },
    Access(Access),
    /// The servers applied a declaration. The following records list its changes.
    MembersDeclared {
        generation: u64,
    },
}

/// An event that changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Access {
    /// A user got a certificate.
    Login {
        /// The role with its clusters.
        role: String,
        serial: Serial,
    },
    /// The holder of a valid certificate called a method of the Admin service without permission.
    Denied {
        method: String,
        /// The reason code of the response.
        reason: String,
        source: Option<IpAddr>,
    },
}

/// An operation on the servers. It does not change the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// A backup was taken.
    BackupSaved,
    /// The state was restored from a backup.
    Restored {
        /// The revision of the backup.
        taken_at: Revision,
    },
    /// The servers started from an old copy of their data.
    RolledBack,
    /// A server joined as a learner.
    MemberAdded(ServerId),
    /// A learner became a voter.
    MemberPromoted(ServerId),
    /// A server was removed.
    MemberRemoved(ServerId),
    /// An operator transferred leadership to this server.
    LeadershipTransferred(ServerId),
}

impl Change {
    /// The action in JSON, from a fixed set.
    pub fn action(&self) -> &'static str {
        match self {
            Self::ClusterRegistered => "cluster_registered",
            Self::LeaseExpired { .. } => "lease_expired",
            Self::ExportAdded { .. } => "export_added",
            Self::ExportChanged { .. } => "export_changed",
            Self::EndpointsChanged { .. } => "endpoints_changed",
            Self::ExportRemoved { .. } => "export_removed",
            Self::BundlePublished { .. } => "bundle_published",
            Self::TokenCreated { .. } => "token_created",
            Self::TokenRevoked { .. } => "token_revoked",
            Self::TokenRedeemed => "token_redeemed",
            Self::ReplacementAllowed { .. } => "replacement_allowed",
            Self::OwnerReplaced => "owner_replaced",
            Self::OwnerRecorded => "owner_recorded",
            Self::TrustDomainAssigned { .. } => "trust_domain_assigned",
            Self::VipsConfigured => "vips_configured",
            Self::RotationRequested { .. } => "rotation_asked",
            Self::RotationAborted { .. } => "rotation_aborted",
            Self::RotationAdvanced { .. } => "rotation_stepped",
            Self::Revoked { lifted: false, .. } => "revoked",
            Self::Revoked { lifted: true, .. } => "revocation_lifted",
            Self::Federated { .. } => "federated",
            Self::FederationEnded { .. } => "federation_ended",
            Self::DrainRequested { .. } | Self::PartialDrainRequested { .. } => "drain_asked",
            Self::DrainAborted { .. } => "drain_aborted",
            Self::HostGranted { clusters, .. } if clusters.is_empty() => "host_revoked",
            Self::HostGranted { .. } => "host_granted",
            Self::GatewayDrainRequested { .. } => "gateway_drain_asked",
            Self::ClockStepped { .. } => "clock_stepped",
            Self::ClusterRemoved { .. } => "cluster_removed",
            Self::ClusterGranted { .. } => "cluster_granted",
            Self::MembersDeclared { .. } => "members_declared",
            Self::IntermediateLoaded { .. } => "intermediate_loaded",
            Self::Access(Access::Login { .. }) => "login",
            Self::Access(Access::Denied { .. }) => "call_denied",
            Self::ServerOperation(Operation::BackupSaved) => "backup_saved",
            Self::ServerOperation(Operation::Restored { .. }) => "restored",
            Self::ServerOperation(Operation::RolledBack) => "rolled_back",
            Self::ServerOperation(Operation::MemberAdded(_)) => "member_added",
            Self::ServerOperation(Operation::MemberPromoted(_)) => "member_promoted",
            Self::ServerOperation(Operation::MemberRemoved(_)) => "member_removed",
            Self::ServerOperation(Operation::LeadershipTransferred(_)) => "leadership_transferred",
        }
    }

    /// The object of the change; empty if that is the actor or the clusterset.
    pub fn subject(&self) -> String {
        match self {
            Self::LeaseExpired { cluster }
            | Self::TokenCreated { cluster, .. }
            | Self::TokenRevoked { cluster }
            | Self::ReplacementAllowed { cluster }
            | Self::RotationAborted { cluster }
            | Self::ClusterGranted { cluster }
            | Self::ClusterRemoved { cluster } => cluster.to_string(),
            Self::MembersDeclared { generation } => format!("generation {generation}"),
            Self::IntermediateLoaded { server } => format!("server {server}"),
            Self::Access(Access::Login { role, serial }) => format!("{role}, certificate {serial}"),
            Self::Access(Access::Denied { method, reason, .. }) => format!("{method}: {reason}"),
            Self::RotationRequested { cluster, skipped } if skipped.is_empty() => {
                cluster.to_string()
            }
            Self::RotationRequested { cluster, skipped } => {
                let skipped: Vec<&str> = skipped.iter().map(ClusterId::as_str).collect();
                format!("{cluster} without {}", skipped.join(", "))
            }
            Self::TrustDomainAssigned {
                cluster,
                trust_domain,
            } => format!("{trust_domain} to {cluster}"),
            Self::ClockStepped { by_ms } => format!("by {:+} s", by_ms / 1_000),
            Self::DrainRequested { cluster, to } => format!("{cluster} to {to}"),
            Self::PartialDrainRequested { cluster, scope, to } => {
                format!("{} to {to}", scope.describe(cluster))
            }
            Self::DrainAborted {
                cluster,
                scope,
                service,
                failed_share,
            } => {
                let percent = f64::from(*failed_share) / 10.0;
                format!(
                    "{}: {percent} % of the calls to {service} failed",
                    scope.describe(cluster)
                )
            }
            Self::HostGranted { host, clusters } if clusters.is_empty() => host.to_string(),
            Self::HostGranted { host, clusters } => {
                let clusters: Vec<&str> = clusters.iter().map(ClusterId::as_str).collect();
                format!("{host} to {}", clusters.join(", "))
            }
            Self::GatewayDrainRequested {
                cluster,
                gateway,
                to,
            } => format!("{gateway} of {cluster} to {to}"),
            Self::RotationAdvanced { trust_domain, step } => format!("{trust_domain}: {step}"),
            // A serial number is ambiguous without the trust domain.
            Self::Revoked {
                what: Revoked::Identity(id),
                ..
            } => id.to_string(),
            Self::Revoked {
                trust_domain, what, ..
            } => format!("{what} of {trust_domain}"),
            Self::ExportAdded { service }
            | Self::ExportChanged { service }
            | Self::EndpointsChanged { service }
            | Self::ExportRemoved { service } => service.to_string(),
            Self::BundlePublished { trust_domain, .. } | Self::FederationEnded { trust_domain } => {
                trust_domain.to_string()
            }
            Self::Federated {
                trust_domain,
                endpoint,
            } => format!("{trust_domain} at {endpoint}"),
            Self::ServerOperation(Operation::Restored { taken_at }) => {
                format!("revision {taken_at}")
            }
            Self::ServerOperation(
                Operation::MemberAdded(server)
                | Operation::MemberPromoted(server)
                | Operation::MemberRemoved(server)
                | Operation::LeadershipTransferred(server),
            ) => format!("server {server}"),
            Self::ClusterRegistered
            | Self::TokenRedeemed
            | Self::OwnerReplaced
            | Self::OwnerRecorded
            | Self::VipsConfigured
            | Self::ServerOperation(Operation::BackupSaved | Operation::RolledBack) => {
                String::new()
            }
        }
    }
}

/// A record of the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The number of the record; the first is 1.
    pub number: u64,
    /// The revision of the change.
    pub revision: Revision,
    /// When it happened, by the leader's clock.
    pub at: UnixMillis,
    /// The author.
    pub actor: Actor,
    pub change: Change,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<Box<Values>>,
}

/// The subject of a record before and after the change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Values {
    pub old: String,
    pub new: String,
}

impl Record {
    /// Where the call came from, as far as it was recorded.
    pub fn origin(&self) -> Origin {
        let mut origin = match &self.actor {
            Actor::Operator(operator) => operator.origin().clone(),
            _ => Origin::default(),
        };

        if let Change::Access(Access::Denied { source, .. }) = &self.change {
            origin.source = *source;
        }
        origin
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_name_is_truncated_between_characters() {
        assert_eq!(Operator::from_certificate("ann").as_str(), "ann");
        assert_eq!(
            Operator::from_certificate(&"é".repeat(100)).as_str(),
            "é".repeat(64)
        );
    }
}
