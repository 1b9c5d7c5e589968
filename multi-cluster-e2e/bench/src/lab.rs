//! Helpers for benchmarks in a lab.

use std::sync::Arc;

use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;

/// Starts a lab in which only the three servers run.
pub(crate) async fn start_servers() -> anyhow::Result<Arc<Lab>> {
    // A lab needs at least one cluster. Its processes are stopped, because they would affect the
    // results.
    let clusters = vec!["idle".parse()?];
    let lab = Lab::temporary(LabSpec {
        clusters,
        ports: PortChoice::Random,
        ..LabSpec::default()
    })
    .await?;

    let others: Vec<String> = lab
        .processes()
        .into_keys()
        .filter(|name| !name.starts_with("server-"))
        .collect();

    for name in others {
        lab.stop(&name, true).await?;
    }

    Ok(lab)
}

/// Runs `benchmark`. Ctrl-C ends it with an error, so that the caller can remove the lab.
pub(crate) async fn interruptible<T>(
    benchmark: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        result = benchmark => result,
        signal = tokio::signal::ctrl_c() => Err(signal.map_or_else(Into::into, |()| anyhow::anyhow!("interrupted"))),
    }
}
