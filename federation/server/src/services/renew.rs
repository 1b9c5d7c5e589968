//! `Renew`: issues a new certificate for the same identity.

use std::time::SystemTime;

use federation_api::federation as wire;
use federation_model::ClusterId;
use federation_model::lifetime::unix_seconds;
use federation_model::token::KeyHash;
use federation_trust::cluster_proof;
use federation_trust::csr::verify_csr;
use tonic::{Code, Status};

use super::Context;
use crate::authz::Caller;
use crate::revocation;

const DAY_SECONDS: i64 = 86_400;

pub(super) async fn renew(
    context: &Context,
    cluster: &ClusterId,
    caller: &Caller,
    request: &wire::RenewRequest,
) -> Result<wire::RenewResponse, Status> {
    check_offline_time(context, cluster, caller)?;

    let owner = caller.owner;
    let csr =
        verify_csr(&request.csr).map_err(|error| context.refuse_invalid("bad_csr", &error))?;

    check_cluster_proof(
        context,
        cluster,
        caller,
        &request.cluster_proof,
        csr.key_hash(),
    )?;

    // Otherwise, a client that redeemed a token of release 0.3 and never registered would stay
    // invisible to operators.
    if context
        .node
        .read(|state, _| state.cluster(cluster).is_none())
    {
        context.adopt_if_unowned(cluster, owner).await?;
    }

    Ok(wire::RenewResponse {
        chain: context.issue_agent_certificate(cluster, owner, &csr)?,
        bundle: Some((&context.trust.bundle()).into()),
        servers: context.agent_addresses()?,
    })
}

/// A certificate of another CA may be forged with that CA's key, which is or will be revoked. The
/// key of the cluster's CA tells the agent from the thief.
fn check_cluster_proof(
    context: &Context,
    cluster: &ClusterId,
    caller: &Caller,
    proof: &[Vec<u8>],
    key: KeyHash,
) -> Result<(), Status> {
    let (is_revoked, bundle) = context.node.read(|state, _| {
        let domain = state.cluster(cluster).map(|it| &it.trust_domain);
        (
            revocation::check(state, caller).is_err(),
            domain.and_then(|domain| state.bundle(domain).cloned()),
        )
    });

    let is_proven = match bundle {
        _ if !is_revoked && context.trust.has_issued(&caller.peer) => true,
        Some(bundle) => cluster_proof::is_valid(proof, key, &bundle),
        // The cluster has published nothing yet.
        None => !is_revoked,
    };
    if is_proven {
        return Ok(());
    }

    let message = format!(
        "the certificate is from another CA, and the request is not signed by the CA of {cluster}; replace the agent: isthmus token create --cluster {cluster} --replace"
    );
    Err(context.refuse(Code::Unavailable, "cluster_proof_missing", message))
}

/// Refuses a certificate that has expired longer ago than the limit, if there is one.
fn check_offline_time(
    context: &Context,
    cluster: &ClusterId,
    caller: &Caller,
) -> Result<(), Status> {
    let days = context.max_offline_days;
    let remaining = caller.lifetime.remaining(unix_seconds(SystemTime::now()));
    if days == 0 || remaining >= -i64::from(days) * DAY_SECONDS {
        return Ok(());
    }

    context.refused_agents.record_locked_out(cluster);
    let message = format!(
        "the certificate expired more than {days} days ago; create a token: isthmus token create --cluster {cluster}"
    );
    Err(context.refuse(Code::Unauthenticated, "offline_too_long", message))
}
