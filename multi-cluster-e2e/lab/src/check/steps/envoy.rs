//! A request through Envoy is answered by another cluster, and the Envoys have accepted all xDS
//! updates.

use anyhow::ensure;

use crate::binaries::Binaries;
use crate::check::context::{CHANGE_TIMEOUT, CheckContext, EAST, WEST, url};
use crate::client::http::get_through_envoy;
use crate::envoy::xds_counters;
use crate::wait::{Condition, wait_until};

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let east = context.lab.cluster(EAST)?;
    if east.envoy.is_none() {
        let reason = Binaries::envoy().err().map_or_else(
            || "the lab has no Envoy".to_owned(),
            |error| error.to_string(),
        );
        ensure!(
            !context.options.require_envoy,
            "--require-envoy is set, but {reason}"
        );
        return Ok(format!("skipped: {reason}"));
    }

    let poll = || async {
        let response = get_through_envoy(east, &url("echo")).await;
        Ok(Condition::from_result(response.and_then(|response| {
            Ok((response.backend()?, response.micros))
        })))
    };

    let ((backend, micros), waited) =
        wait_until("a response through Envoy", CHANGE_TIMEOUT, poll).await?;
    ensure!(
        backend.cluster == WEST && backend.service == "echo",
        "pod {} of {} answered, instead of a pod of echo in {WEST}",
        backend.pod,
        backend.cluster
    );

    let mut accepted = 0;
    for cluster in &context.lab.topology().clusters {
        let counters = xds_counters(&context.lab, cluster).await?;
        let rejected = counters.rejected;
        ensure!(
            rejected == 0,
            "the Envoy of {} rejected {rejected} xDS updates",
            cluster.id
        );

        ensure!(
            counters.accepted > 0,
            "the Envoy of {} has not accepted any xDS update",
            cluster.id
        );
        accepted += counters.accepted;
    }

    Ok(format!(
        "a request through the Envoy of {EAST} was answered by pod {} in {} after {} ms (ready after {} ms); {} Envoys \
         accepted {accepted} xDS updates and rejected 0",
        backend.pod,
        backend.cluster,
        micros / 1000,
        waited.as_millis(),
        context.lab.topology().clusters.len()
    ))
}
