//! `Join`: exchanges a join token or a declared credential for a certificate. The only method
//! without a client certificate.

use std::time::Duration;

use federation_api::federation as wire;
use federation_kit::connection_limit::{ConnectionLimit, Source};
use federation_model::token::{Join, KeyHash};
use federation_model::{ClusterId, Command, Owner, Rejection, TokenHash};
use federation_trust::csr::verify_csr;
use federation_trust::infra::Role;
use federation_trust::join_token::secret_hash_of;
use federation_trust::owner::verify_endorsement;
use tonic::{Code, Status};

use super::Context;
use crate::authz::Caller;
use crate::revocation;

/// How long to wait for an unknown token: another server may have created it just now.
const TOKEN_WAIT: Duration = Duration::from_millis(1_500);
/// Maximum number of calls that wait for an unknown token.
const MAX_WAITING: usize = 64;
/// Maximum number of calls that redeem a known token.
const MAX_REDEEMING: usize = 16;

/// Limits the concurrent calls. The limits are separate, so that invented tokens never displace a
/// known one.
#[derive(Debug)]
pub(super) struct JoinLimits {
    waiting: ConnectionLimit<Option<Source>>,
    /// By the cluster of the token.
    redeeming: ConnectionLimit<ClusterId>,
}

impl Default for JoinLimits {
    fn default() -> Self {
        Self {
            waiting: ConnectionLimit::new(MAX_WAITING),
            redeeming: ConnectionLimit::new(MAX_REDEEMING),
        }
    }
}

/// Checks the token before it proposes anything, so that unauthenticated callers cannot fill the
/// log.
pub(super) async fn join(
    context: &Context,
    source: Option<Source>,
    request: wire::JoinRequest,
) -> Result<wire::JoinResponse, Status> {
    let cluster: ClusterId = request
        .cluster
        .parse()
        .map_err(|error| context.refuse_invalid("bad_cluster", &error))?;
    let hash = secret_hash_of(&request.token_secret)
        .map_err(|error| context.refuse_invalid("bad_token", &error))?;
    let invited = match cluster_of(context, hash) {
        Some(invited) => invited,
        None => {
            within(
                context,
                &context.joins.waiting,
                source,
                wait_for_token(context, hash),
            )
            .await?
        }
    };

    let issue = async {
        let csr =
            verify_csr(&request.csr).map_err(|error| context.refuse_invalid("bad_csr", &error))?;
        let key = csr.key_hash();
        let previous = proven_owner(context, &cluster, &request, key);

        let owner = redeem(
            context,
            &Join {
                hash,
                cluster: cluster.clone(),
                key,
                previous,
            },
        )
        .await?;

        context.issue_agent_certificate(&cluster, owner, &csr)
    };
    let chain = within(context, &context.joins.redeeming, invited, issue).await?;

    tracing::info!(%cluster, "agent joined");
    Ok(wire::JoinResponse {
        chain,
        bundle: Some((&context.trust.bundle()).into()),
        clusterset: context.trust.clusterset().to_string(),
        servers: context.agent_addresses()?,
    })
}

/// The owner in the agent's previous certificate. An invalid proof is no error, because only a
/// reconnecting agent needs one.
fn proven_owner(
    context: &Context,
    cluster: &ClusterId,
    request: &wire::JoinRequest,
    key: KeyHash,
) -> Option<Owner> {
    let certificates =
        std::iter::once(&request.previous_certificate).chain(&request.previous_issuers);
    let chain: Vec<_> = certificates.map(|der| der.as_slice().into()).collect();
    let peer = verify_endorsement(
        &chain,
        &request.endorsement,
        key,
        &context.trust.bundles().load(),
    )
    .ok()?;
    let caller = Caller::new(context, peer, chain.first()?).ok()?;

    let is_revoked = context
        .node
        .read(|state, _| revocation::check(state, &caller).is_err());
    if is_revoked || caller.role != Role::Agent(cluster.clone()) {
        return None;
    }
    Some(caller.owner)
}

/// Commits a join, and returns the owner for its certificate.
async fn redeem(context: &Context, join: &Join) -> Result<Owner, Status> {
    let now = context.node.now();
    if let Err(rejection) = context.node.read(|state, _| state.check_join(join, now)) {
        if matches!(
            rejection,
            Rejection::ClusterOwned { .. } | Rejection::ClusterNotGone { .. }
        ) {
            context.refused_agents.record_join(join);
        }
        return Err(context.refuse_rejected(&rejection));
    }

    let is_declared = context.node.read(|state, _| state.is_declared_join(join));
    if is_declared && !context.knows_all_removals(Some(&join.cluster)) {
        let message = "this server has just started, and waits for the agents of other clusters";
        return Err(context.refuse(Code::Unavailable, "unconfirmed", message));
    }

    let revision = context.commit(Command::JoinCluster(join.clone())).await?;
    context.catch_up(revision).await?;

    context.refused_agents.forget(&join.cluster);
    Ok(context.node.read(|state, _| state.owner_after(join)))
}

/// Runs `work` in the share of `owner`. A caller can repeat a join that was displaced.
async fn within<O: Ord + Clone, T>(
    context: &Context,
    limit: &ConnectionLimit<O>,
    owner: O,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let busy = || {
        context.refuse(
            Code::ResourceExhausted,
            "busy",
            "too many joins at the same time",
        )
    };

    let slot = limit.admit(owner).ok_or_else(busy)?;
    let _working = slot.activity().begin();
    tokio::select! {
        result = work => result,
        () = slot.evicted() => Err(busy()),
    }
}

fn cluster_of(context: &Context, hash: TokenHash) -> Option<ClusterId> {
    context.node.read(|state, _| {
        let of_token = state.token(&hash).map(|token| &token.cluster);
        of_token
            .or_else(|| state.declared().cluster_of(&hash))
            .cloned()
    })
}

/// Returns the cluster of the token.
async fn wait_for_token(context: &Context, hash: TokenHash) -> Result<ClusterId, Status> {
    let mut applied = context.node.applied();
    let exists = applied.wait_for(|_| cluster_of(context, hash).is_some());
    drop(tokio::time::timeout(TOKEN_WAIT + context.node.stall_time(), exists).await);
    cluster_of(context, hash).ok_or_else(|| context.refuse_rejected(&Rejection::UnknownToken))
}
