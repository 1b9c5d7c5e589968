//! `Measure`: receives the measurements of a cluster's agent, and answers with its rooms for
//! spill-over. Neither is replicated.

use std::collections::BTreeSet;

use federation_api::federation as wire;
use federation_health::Cause;
use federation_health::diagnostics::MAX_FAILING_EXPORTS;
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
    Ok(wire::MeasureResponse {
        rooms,
        failing_exports: failing_exports(context, cluster),
    })
}

/// The exports of `cluster` that can be the reason why connections or requests fail.
fn failing_exports(context: &Context, cluster: &ClusterId) -> Vec<wire::ServiceId> {
    let report = context.health.report();
    let failing = report
        .call_problems
        .iter()
        .filter(|problem| matches!(problem.cause, Cause::ConnectionsFail | Cause::RequestsFail));
    let services: BTreeSet<_> = failing.flat_map(|problem| &problem.services).collect();

    context.node.read(|state, _| {
        services
            .iter()
            .filter(|service| state.export(service, cluster).is_some())
            .take(MAX_FAILING_EXPORTS)
            .map(|service| (*service).into())
            .collect()
    })
}
