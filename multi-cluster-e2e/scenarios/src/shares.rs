//! Waits until requests are divided among clusters or pods as expected.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use anyhow::{bail, ensure};
use multi_cluster_e2e_lab::client::journal::RequestJournal;
use multi_cluster_e2e_lab::client::proxy::ServiceClient;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};

use crate::{TIMEOUT, retry};

/// Number of consecutive requests from which a share is computed.
pub const WINDOW: usize = 100;
/// Number of requests that identify the pods in use.
const PROBES: usize = 30;

/// Waits for [`WINDOW`] consecutive new requests without a failure, of which `cluster` responds to
/// a share within `percent`.
pub async fn wait_share(
    journal: &RequestJournal,
    cluster: &str,
    percent: RangeInclusive<usize>,
) -> anyhow::Result<()> {
    let start = journal.len();
    let check = || {
        ensure!(
            journal.len() >= start + WINDOW,
            "{} requests",
            journal.len() - start
        );

        let records = journal.last(WINDOW);
        if let Some(failed) = records.iter().find(|record| record.failures > 0) {
            bail!("{failed:?}");
        }

        let count = records
            .iter()
            .filter(|record| record.answered_by.as_deref() == Some(cluster))
            .count();
        ensure!(
            percent.contains(&(count * 100 / WINDOW)),
            "{count} of {WINDOW}"
        );
        Ok(())
    };

    let what = format!("{cluster} to respond to {percent:?} % of the requests");
    wait_until(&what, 2 * TIMEOUT, || async {
        Ok(Condition::from_result(check()))
    })
    .await
    .map(drop)
}

/// Waits until exactly these pods respond to each client.
pub async fn wait_pods(clients: &[ServiceClient], expected: &[&str]) -> anyhow::Result<()> {
    for client in clients {
        let what = format!("only {expected:?} to respond through the {}", client.proxy);

        let check = async || {
            let mut pods = BTreeSet::new();
            for _ in 0..PROBES {
                let pod = client.call().await?.pod;
                ensure!(expected.contains(&pod.as_str()), "{pod} responded");
                pods.insert(pod);
            }
            ensure!(pods.len() == expected.len(), "only {pods:?} responded");
            Ok(())
        };

        retry(&what, check).await?;
    }

    Ok(())
}
