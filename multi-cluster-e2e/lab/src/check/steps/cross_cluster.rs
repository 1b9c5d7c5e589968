//! A request from one cluster is answered by a pod of another.

use anyhow::ensure;

use crate::check::context::{CheckContext, EAST, WEST, url};

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let response = context.call("echo").await?;
    let backend = response.backend()?;
    ensure!(
        backend.cluster == WEST && backend.service == "echo",
        "pod {} of {} answered, instead of a pod of echo in {WEST}",
        backend.pod,
        backend.cluster
    );

    ensure!(
        backend.path == "/check",
        "the pod received the path {} instead of /check",
        backend.path
    );

    Ok(format!(
        "{} from {EAST} (at {}) was answered by pod {} in {} after {} ms",
        url("echo"),
        response.dialed,
        backend.pod,
        backend.cluster,
        response.micros / 1000
    ))
}
