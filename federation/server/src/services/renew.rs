//! `Renew`: issues a new certificate for the same identity.

use federation_api::federation as wire;
use federation_model::{ClusterId, Owner};
use federation_trust::csr::verify_csr;
use tonic::Status;

use super::Context;

pub(super) async fn renew(
    context: &Context,
    cluster: &ClusterId,
    owner: Owner,
    request: &wire::RenewRequest,
) -> Result<wire::RenewResponse, Status> {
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
        bundle: Some(context.trust.bundle().into()),
        servers: context.agent_addresses()?,
    })
}
