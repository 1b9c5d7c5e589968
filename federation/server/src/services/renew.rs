//! `Renew`: issues a new certificate for the same identity.

use std::time::SystemTime;

use federation_api::federation as wire;
use federation_model::ClusterId;
use federation_model::lifetime::unix_seconds;
use federation_trust::csr::verify_csr;
use tonic::{Code, Status};

use super::Context;
use crate::authz::Caller;

/// The value of `max_offline_days` in clustersets that were created by release 0.3 or earlier.
const EARLIER_MAX_OFFLINE_DAYS: u32 = 90;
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

/// Refuses a certificate that has expired longer ago than the limit, if there is one.
fn check_offline_time(
    context: &Context,
    cluster: &ClusterId,
    caller: &Caller,
) -> Result<(), Status> {
    let has_new_defaults = context.node.read(|state, _| state.has_new_defaults());
    let default_days = if has_new_defaults {
        0
    } else {
        EARLIER_MAX_OFFLINE_DAYS
    };
    let days = context.max_offline_days.unwrap_or(default_days);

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
