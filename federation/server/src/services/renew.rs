//! `Renew`: issues a new certificate for the same identity.

use federation_api::federation as wire;
use federation_model::ClusterId;
use federation_trust::csr::verify_csr;
use tonic::Status;

use super::Context;

pub(super) fn renew(
    context: &Context,
    cluster: &ClusterId,
    request: &wire::RenewRequest,
) -> Result<wire::RenewResponse, Status> {
    let csr =
        verify_csr(&request.csr).map_err(|error| context.refuse_invalid("bad_csr", &error))?;
    Ok(wire::RenewResponse {
        chain: context.issue_agent_certificate(cluster, &csr)?,
        bundle: Some(context.trust.bundle().into()),
        servers: context.agent_addresses()?,
    })
}
