//! The loss of a whole cluster. The lab needs simulated links.

use crate::lab::Lab;
use crate::wan::{LinkChange, LinkStatus};

/// Sets the status of the links from `cluster` to all other clusters and to the servers.
pub fn set_links(lab: &Lab, cluster: &str, status: LinkStatus) -> anyhow::Result<()> {
    let others = lab
        .topology()
        .clusters
        .iter()
        .map(|it| it.id.as_str())
        .filter(|id| *id != cluster);

    for other in others.chain(["servers"]) {
        lab.wan()?
            .change([cluster, other], &LinkChange::Status(status))?;
    }

    Ok(())
}

/// Kills the agent, the east-west gateway and the ingress gateway of a cluster. Its links are cut
/// first, so that no peer sees a connection close, as after a power failure.
pub async fn kill_cluster(lab: &Lab, cluster: &str) -> anyhow::Result<()> {
    set_links(lab, cluster, LinkStatus::Down)?;
    for name in daemons(lab, cluster) {
        lab.stop(&name, true).await?;
    }
    Ok(())
}

/// Reverts [`kill_cluster`]. It does not wait until the processes are ready.
pub async fn restore_cluster(lab: &Lab, cluster: &str) -> anyhow::Result<()> {
    set_links(lab, cluster, LinkStatus::Up)?;
    for name in daemons(lab, cluster) {
        lab.start(&name).await?;
    }
    Ok(())
}

fn daemons(lab: &Lab, cluster: &str) -> Vec<String> {
    let names = ["agent", "gateway", "ingress"].map(|daemon| format!("{cluster}-{daemon}"));
    names
        .into_iter()
        .filter(|name| lab.process(name).is_ok())
        .collect()
}
