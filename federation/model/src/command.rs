//! Commands that change the replicated state. Each Raft log entry contains one [`Batch`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::active_cluster::ActiveCluster;
use crate::audit::{Access, Actor, Operation, Operator};
use crate::bundle::Bundle;
use crate::cluster::Gateway;
use crate::cluster_grant::GrantUpdate;
use crate::connectivity::Connectivity;
use crate::declaration::{Declaration, DeclaredState};
use crate::drain::{DrainOptions, DrainScope, Traffic};
use crate::endpoint_list::ExportPatch;
use crate::export::Export;
use crate::failover_inputs::FailoverInputs;
use crate::global_host::{GlobalHost, HostGrant, IngressHosts};
use crate::ids::{
    ClusterId, Generation, Incarnation, InstanceId, NetworkId, Region, Revision, ServerId,
    ServiceId, SessionNumber, StreamId, UnixMillis, Zone,
};
use crate::intermediate::Intermediate;
use crate::named_gateway::NamedGateway;
use crate::operator_state::Decisions;
use crate::owner::Owner;
use crate::relationship::Relationship;
use crate::revocation::Revoked;
use crate::token::{Join, KeyHash, TokenHash};
use crate::trust_domain::TrustDomain;
use crate::vip::{Vip, VipRanges};

/// The commands of one Raft log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// When the leader proposed the entry, without the steps of the clock. `State::apply` keeps it
    /// from going back.
    pub at: UnixMillis,
    /// Commands in order. Each is accepted or rejected on its own.
    pub commands: Vec<Command>,
}

/// A change of the state. Servers authorize it by client certificate before they propose it.
/// `apply` checks what depends on the state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Sets the VIP ranges. Ignored once a VIP was assigned.
    Configure {
        /// The new ranges.
        vips: VipRanges,
    },
    /// Registers a cluster, as written before sessions existed. Rejected once the cluster has a
    /// session.
    RegisterCluster(Registration),
    /// Registers a cluster, takes its lease and ends all other sessions of the cluster.
    OpenSession {
        /// A number above that of all earlier sessions; the present number if the same stream
        /// registers again.
        session: SessionNumber,
        /// The publish stream.
        stream: StreamId,
        /// Counts the registrations of the stream, so that an older one does not replace a newer
        /// one.
        #[serde(rename = "hello")]
        registration_seq: u64,
        registration: Registration,
    },
    /// Renews the lease of an agent: its heartbeat.
    RenewLease {
        /// The cluster of the agent.
        cluster: ClusterId,
        /// The agent.
        instance: InstanceId,
    },
    /// Expires all leases that are due. Proposed by the leader.
    ExpireLeases,
    /// Creates or updates an export.
    PutExport {
        /// The publishing agent.
        instance: InstanceId,
        /// The session of the agent.
        #[serde(default)]
        session: SessionNumber,
        /// The export. `apply` replaces `first_seen`, `recovery` and an outdated `active`.
        export: Box<Export>,
    },
    /// Updates an export without repeating its unchanged endpoints. Since [`COMMAND_SET`] 2.
    PatchExport {
        /// The publishing agent.
        instance: InstanceId,
        /// The session of the agent.
        session: SessionNumber,
        /// The generation that the export must have.
        base: Generation,
        /// The change.
        patch: Box<ExportPatch>,
    },
    /// Withdraws an export.
    RemoveExport {
        /// The exporting cluster.
        cluster: ClusterId,
        /// The publishing agent.
        instance: InstanceId,
        /// The session of the agent.
        #[serde(default)]
        session: SessionNumber,
        service: ServiceId,
        /// The generation of the withdrawal. An export with a higher generation stays.
        generation: Generation,
    },
    /// Publishes the CA bundle of a cluster's own trust domain.
    PutBundle {
        cluster: ClusterId,
        /// The publishing agent.
        instance: InstanceId,
        /// The session of the agent.
        #[serde(default)]
        session: SessionNumber,
        bundle: Bundle,
    },
    /// Creates a join token.
    CreateToken {
        /// Hash of the secret.
        hash: TokenHash,
        /// The only cluster that may use it.
        cluster: ClusterId,
        /// When it expires.
        expires: UnixMillis,
        /// The operator; absent in old log entries.
        #[serde(default)]
        by: Option<Operator>,
    },
    /// Lets a join token replace the owner of its cluster. Since [`OWNERS_COMMAND_SET`].
    AllowReplacement {
        /// Hash of the secret.
        hash: TokenHash,
        /// The operator.
        by: Operator,
    },
    /// Redeems a join token, and records the owner of the cluster. Since [`OWNERS_COMMAND_SET`].
    JoinCluster(Join),
    /// Records the owner of a cluster that joined without [`Self::JoinCluster`]. Since
    /// [`OWNERS_COMMAND_SET`].
    AdoptCluster {
        cluster: ClusterId,
        /// The owner in the certificate of its agent.
        owner: Owner,
    },
    /// Redeems a join token, while a server lacks [`Self::JoinCluster`].
    RedeemToken {
        /// Hash of the secret.
        hash: TokenHash,
        /// The cluster that joins.
        cluster: ClusterId,
        /// The key of the cluster.
        key: KeyHash,
    },
    /// Starts a CA rotation, or lets the present one skip disconnected clusters.
    Rotate {
        /// The cluster whose CA is rotated.
        cluster: ClusterId,
        /// The sequence of the bundle to replace. A repeated command has no effect after the
        /// rotation.
        sequence: u64,
        /// Disconnected clusters that need not confirm.
        without: BTreeSet<ClusterId>,
        /// The operator.
        by: Operator,
    },
    /// Aborts a CA rotation: the old CA stays.
    AbortRotation {
        cluster: ClusterId,
        /// The operator.
        by: Operator,
    },
    /// Confirms that a cluster's agent, gateways and proxies applied all bundles of a revision.
    ConfirmTrust {
        cluster: ClusterId,
        /// The agent.
        instance: InstanceId,
        /// The applied revision.
        applied: Revision,
    },
    /// Updates the failover inputs of a cluster.
    #[serde(rename = "PutOutlook")]
    PutFailoverInputs {
        cluster: ClusterId,
        /// The agent.
        instance: InstanceId,
        /// Its links and policies.
        #[serde(rename = "outlook")]
        inputs: Arc<FailoverInputs>,
    },
    /// Revokes an identity or certificate, or lifts a revocation.
    Revoke {
        trust_domain: TrustDomain,
        /// The identity or certificate.
        what: Revoked,
        /// Whether to lift the revocation.
        lifted: bool,
        /// The operator.
        by: Operator,
    },
    /// Federates with a trust domain outside of the clusterset, or changes its bundle endpoint.
    Federate {
        trust_domain: TrustDomain,
        /// Its bundle endpoint.
        relationship: Relationship,
        /// Its first bundle, if that is needed to authenticate the endpoint.
        bootstrap: Option<Bundle>,
        /// The operator.
        by: Operator,
    },
    /// Ends the federation with a trust domain.
    EndRelationship {
        trust_domain: TrustDomain,
        /// The operator.
        by: Operator,
    },
    /// Stores the bundle fetched from a federated trust domain.
    #[serde(rename = "PutForeignBundle")]
    PutFederatedBundle { bundle: Bundle },
    /// Drains or undrains a cluster, while a server lacks [`Self::StartDrain`].
    Drain {
        cluster: ClusterId,
        /// Its traffic at the end.
        to: Traffic,
        /// The duration in milliseconds.
        #[serde(rename = "over")]
        duration_ms: u64,
        /// Whether to drain it even if it has the last healthy endpoints of a service.
        force: bool,
        /// The operator.
        by: Operator,
    },
    /// Drains or undrains a cluster or a part of it. Since [`GEO_FAILOVER_COMMAND_SET`].
    StartDrain {
        cluster: ClusterId,
        /// What the drain covers.
        scope: DrainScope,
        /// Its traffic at the end.
        to: Traffic,
        /// The duration in milliseconds.
        duration_ms: u64,
        /// What happens later.
        options: DrainOptions,
        /// The `drain_sequence` of the state in which the server checked the drain. Rejected if
        /// another drain has started since.
        checked_at: Option<u64>,
        /// The operator.
        by: Operator,
    },
    /// Ends a drain at once, because it causes errors. Proposed by the leader. Since
    /// [`GEO_FAILOVER_COMMAND_SET`].
    AbortDrain {
        cluster: ClusterId,
        /// What the drain covers.
        scope: DrainScope,
        /// When the drain started. A later drain of the same scope continues.
        started_at: UnixMillis,
        /// The service that fails.
        service: ServiceId,
        /// Its failed calls, in thousandths.
        failed_share: u32,
    },
    /// Sets the clusters that may serve a global host. Since [`GEO_FAILOVER_COMMAND_SET`].
    GrantHost {
        /// The host, or a wildcard.
        host: GlobalHost,
        /// Replaces all grants of exactly this host; empty to revoke them.
        grants: BTreeMap<ClusterId, HostGrant>,
        /// The operator.
        by: Operator,
    },
    /// Drains or undrains a gateway.
    DrainGateway {
        /// The cluster of the gateway.
        cluster: ClusterId,
        /// The address of the gateway, as other clusters dial it.
        gateway: SocketAddr,
        /// Its traffic at the end.
        to: Traffic,
        /// The duration in milliseconds.
        #[serde(rename = "over")]
        duration_ms: u64,
        /// The operator.
        by: Operator,
    },
    /// Removes a cluster with all of its data.
    RemoveCluster {
        cluster: ClusterId,
        /// The operator.
        by: Operator,
    },
    /// Takes the VIPs back of services that no cluster has exported for `keep_ms`. Since
    /// [`COMMAND_SET`] 1.
    ReleaseUnusedVips {
        /// The time in milliseconds. The leader shortens it when VIPs are scarce.
        keep_ms: u64,
    },
    /// Revokes a join token. Since [`COMMAND_SET`] 1.
    RevokeToken {
        /// Hash of the secret.
        hash: TokenHash,
        /// The operator.
        by: Operator,
    },
    /// Allows a cluster to register with a trust domain. Since [`ASSIGNED_DOMAINS_COMMAND_SET`].
    AssignTrustDomain {
        /// The cluster. It need not be registered.
        cluster: ClusterId,
        trust_domain: TrustDomain,
        /// If set, the assignment begins when the cluster redeems this join token.
        token: Option<TokenHash>,
        /// The operator.
        by: Operator,
    },
    /// Records that all servers know a set of commands. Since [`COMMAND_SET`] 2.
    RaiseCommandSet {
        /// The set.
        to: u32,
    },
    /// Starts an incarnation, because an agent has seen changes that the catalog lacks. Since
    /// [`RECOVERY_COMMAND_SET`].
    RecordRollback {
        /// The cluster of that agent.
        cluster: ClusterId,
        /// The incarnation to leave. The command has no effect in another incarnation.
        from: Incarnation,
        /// The incarnation of the agent's view.
        seen: Incarnation,
    },
    /// Adds what an agent has stored of an earlier incarnation. Since [`RECOVERY_COMMAND_SET`].
    MergeSavedState {
        /// The cluster of that agent.
        cluster: ClusterId,
        /// The proposing server has verified their signature.
        decisions: Decisions,
        /// Services that have no VIP get these VIPs, if they are free.
        vips: Vec<(ServiceId, Vip)>,
    },
    /// Confirms that an agent has published all of its data. Since [`RECOVERY_COMMAND_SET`].
    ConfirmPublished {
        cluster: ClusterId,
        /// The session of the agent.
        session: SessionNumber,
    },
    /// Changes the clusterset's time. Proposed by the leader. Since [`AGEING_COMMAND_SET`].
    StepClock {
        /// The sum of all earlier steps. With another sum, the command has no effect.
        from_offset_ms: i64,
        by_ms: i64,
    },
    /// Lets a CA rotation continue after its deadline. Proposed by the leader. Since
    /// [`AGEING_COMMAND_SET`].
    SkipInRotation {
        /// The cluster whose CA is rotated.
        cluster: ClusterId,
        /// Disconnected clusters that need not confirm.
        without: BTreeSet<ClusterId>,
    },
    /// Changes the grant of a cluster. Since [`ROLES_COMMAND_SET`].
    GrantCluster {
        /// The cluster. It need not have joined.
        cluster: ClusterId,
        updates: Vec<GrantUpdate>,
        /// The administrator.
        by: Operator,
    },
    /// Records the intermediate CA of a server. Since [`ROLES_COMMAND_SET`].
    PutIntermediate {
        server: ServerId,
        intermediate: Intermediate,
    },
    /// Applies the declaration in the file of a server. Since [`DECLARATIONS_COMMAND_SET`].
    Declare(Box<Declaration>),
    /// Adds what an agent has stored about declarations in an earlier incarnation. The proposing
    /// server has verified its signature. Since [`DECLARATIONS_COMMAND_SET`].
    MergeDeclared(Arc<DeclaredState>),
    /// Records a login or a denied call in the audit log. Since [`ROLES_COMMAND_SET`].
    RecordAccess { actor: Actor, access: Access },
    /// Records an operation on the servers in the audit log.
    #[serde(rename = "Operated")]
    RecordOperation {
        /// The operator.
        by: Operator,
        operation: Operation,
    },
}

/// The newest set of commands that this release can apply. Servers propose a command only when all
/// members know it, because the others could not read the log entry.
pub const COMMAND_SET: u32 = 13;

/// The set of release 0.5. Below it, servers accept no writes. The logs and snapshots of all
/// releases replay through [`State::apply`](crate::State::apply), so the earlier sets stay.
pub const OLDEST_COMMAND_SET: u32 = 12;

/// The first set whose servers store the host names of gateways.
pub const NAMED_GATEWAYS_COMMAND_SET: u32 = 3;
/// The first set whose servers store the trust domains that operators assign to clusters.
pub const ASSIGNED_DOMAINS_COMMAND_SET: u32 = 4;
/// The first set whose servers store the [`Connectivity`] of clusters.
pub const CONNECTIVITY_COMMAND_SET: u32 = 5;
/// The first set whose servers store the options and scopes of drains, the capacity of exports, and
/// global hosts.
pub const GEO_FAILOVER_COMMAND_SET: u32 = 6;
/// The first set whose servers store the [`Owner`] of each cluster.
pub const OWNERS_COMMAND_SET: u32 = 7;

/// The first set whose servers store timelines, the decisions of operators, the schedules of drains
/// and the active clusters of services.
pub const RECOVERY_COMMAND_SET: u32 = 8;

/// The first set whose servers step the clock, give rotations a deadline, and forget old
/// revocations and removals.
pub const AGEING_COMMAND_SET: u32 = 9;
/// The first set whose servers store the target ports of headless exports.
pub const TARGET_PORTS_COMMAND_SET: u32 = 9;

/// The first set whose servers store grants, excluded clusters and intermediate CAs, and audit
/// sources, values, logins and denied calls.
pub const ROLES_COMMAND_SET: u32 = 10;

/// The first set whose servers keep claims, provisional VIPs and shared routes, tell a rollout from
/// a failure, and drop the join tokens after a rollback.
pub const CLAIMS_COMMAND_SET: u32 = 11;

/// The first set whose servers store declarations.
pub const DECLARATIONS_COMMAND_SET: u32 = 12;

/// The first set whose servers compare claims by rank, treat a deleted entry of a declaration as
/// empty, and give hidden drains their names back.
pub const LIMITS_COMMAND_SET: u32 = 13;

impl Command {
    /// The cluster whose agent sends this command; `None` if an operator, a joining cluster or a
    /// server sends it.
    pub fn agent_of(&self) -> Option<&ClusterId> {
        match self {
            Self::RegisterCluster(registration) | Self::OpenSession { registration, .. } => {
                Some(&registration.cluster)
            }
            Self::PutExport { export, .. } => Some(&export.cluster),
            Self::PatchExport { patch, .. } => Some(&patch.export.cluster),
            Self::RenewLease { cluster, .. }
            | Self::AdoptCluster { cluster, .. }
            | Self::RemoveExport { cluster, .. }
            | Self::PutBundle { cluster, .. }
            | Self::ConfirmTrust { cluster, .. }
            | Self::RecordRollback { cluster, .. }
            | Self::MergeSavedState { cluster, .. }
            | Self::ConfirmPublished { cluster, .. }
            | Self::PutFailoverInputs { cluster, .. } => Some(cluster),
            _ => None,
        }
    }

    /// The export that this command puts or patches. That of a patch lists only the changed
    /// endpoints.
    pub fn export(&self) -> Option<&Export> {
        match self {
            Self::PutExport { export, .. } => Some(export),
            Self::PatchExport { patch, .. } => Some(&patch.export),
            _ => None,
        }
    }
}

/// What an agent reports about its cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registration {
    pub cluster: ClusterId,
    /// The agent.
    pub instance: InstanceId,
    /// The network of its endpoints.
    pub network: NetworkId,
    pub region: Option<Region>,
    pub zone: Option<Zone>,
    /// The trust domain of its workloads.
    pub trust_domain: TrustDomain,
    pub gateways: Vec<Gateway>,
    /// The host names of its gateways. Since [`NAMED_GATEWAYS_COMMAND_SET`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_gateways: Vec<NamedGateway>,
    /// Its other paths. Since [`CONNECTIVITY_COMMAND_SET`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connectivity: Option<Connectivity>,
    /// The global hosts of its ingress gateways. Since [`GEO_FAILOVER_COMMAND_SET`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ingress_hosts: IngressHosts,
    /// The claims that the agent knows and the catalog may lack. Since [`CLAIMS_COMMAND_SET`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub claims: BTreeMap<ServiceId, ActiveCluster>,
    /// The exports that have got a VIP without the servers. Since [`CLAIMS_COMMAND_SET`].
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub provisional_vips: BTreeSet<ServiceId>,
}
