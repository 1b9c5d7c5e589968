//! `Drain`: moves traffic away from a cluster or gateway, or back. The caller has been authorized.

use federation_api::federation as wire;
use federation_model::drain::MAX_OVER_MILLIS;
use federation_model::{ClusterId, Command, Operator, Traffic};
use tonic::{Code, Response, Status};

use super::Context;

pub(crate) async fn drain(
    context: &Context,
    operator: &str,
    request: &wire::DrainRequest,
) -> Result<Response<wire::DrainResponse>, Status> {
    let cluster: ClusterId =
        request.cluster.parse().map_err(|error| context.refuse_invalid("bad_cluster", &error))?;
    let to = u8::try_from(request.percent).ok().filter(|percent| *percent <= 100);
    let Some(to) = to.map(Traffic::percent) else {
        let message = format!("{} is not a percentage from 0 to 100", request.percent);
        return Err(context.refuse(Code::InvalidArgument, "bad_percent", message));
    };
    let over = request.over_seconds.saturating_mul(1_000);
    if over > MAX_OVER_MILLIS {
        let message = format!("a drain takes at most {} seconds", MAX_OVER_MILLIS / 1_000);
        return Err(context.refuse(Code::InvalidArgument, "bad_time", message));
    }
    let (gateway, seconds) = (&request.gateway, request.over_seconds);
    tracing::info!(operator, %cluster, %gateway, %to, seconds, "drain requested");
    let (force, by) = (request.force, Operator::from_certificate(operator));
    let command = match request.gateway.as_str() {
        "" => Command::Drain { cluster, to, duration_ms: over, force, by },
        gateway => {
            let gateway = gateway.parse().map_err(|error| context.refuse_invalid("bad_gateway", &error))?;
            Command::DrainGateway { cluster, gateway, to, duration_ms: over, by }
        }
    };
    let revision = context.commit(command).await?.0;
    Ok(Response::new(wire::DrainResponse { revision }))
}
