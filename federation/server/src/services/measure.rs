//! `Measure`: receives the measurements of a cluster's agent, and answers with its rooms for
//! spill-over. Neither is replicated.

use federation_api::federation as wire;
use federation_health::measurements::Measurements;
use federation_model::{ClusterId, InstanceId};
use tonic::{Code, Status};

use super::Context;

pub(super) async fn measure(
    context: &Context,
    cluster: &ClusterId,
    request: wire::MeasureRequest,
) -> Result<wire::MeasureResponse, Status> {
    let instance: InstanceId = request
        .instance
        .parse()
        .map_err(|error| context.refuse_invalid("invalid", &error))?;
    context.check_instance(cluster, &instance)?;

    let measurements = request
        .measurements
        .ok_or_else(|| context.refuse(Code::InvalidArgument, "invalid", "measurements: missing"))?;
    let measurements = Measurements::try_from(measurements)
        .map_err(|error| context.refuse_invalid("invalid", &error))?;
    context
        .health
        .live
        .record(cluster, measurements, context.node.now());

    let rooms = context
        .health
        .rooms
        .of(cluster, &context.node, &context.health.live)
        .await;
    Ok(wire::MeasureResponse { rooms })
}
