//! Distance and packet loss are no faults: the servers commit and keep their leader, and no lease
//! expires.

use std::time::Duration;

use federation_model::{Command, TokenHash, UnixMillis};
use tokio::time::{Instant, sleep};

use super::{Property, Violation};
use crate::simulation::Simulation;

/// How long the servers are observed: three leases.
const DURATION: Duration = Duration::from_secs(30);
/// Pause between two writes.
const PAUSE: Duration = Duration::from_millis(500);

/// Writes through each server in turn. Call it once the servers have a leader, and before any
/// fault.
///
/// # Errors
/// When a write fails, the term changes or a lease expires.
pub async fn check(simulation: &Simulation) -> Result<(), Violation> {
    let violation = |what| Err(Violation::of(Property::Stable, what));
    let nodes: Vec<_> = simulation.nodes().values().cloned().collect();
    let term = || {
        nodes
            .iter()
            .map(|node| node.leadership().borrow().term)
            .max()
            .unwrap_or(0)
    };

    let first_term = term();
    let started = Instant::now();
    let writes = nodes
        .iter()
        .zip(simulation.clusters().into_iter().cycle())
        .cycle();

    for (node, cluster) in writes {
        if started.elapsed() >= DURATION {
            break;
        }

        let token = Command::CreateToken {
            hash: TokenHash([u8::MAX; 32]),
            cluster,
            expires: UnixMillis(u64::MAX),
            by: None,
        };
        if let Err(error) = node.propose(vec![token]).await {
            return violation(format!(
                "a write through server {} failed: {error}",
                node.id()
            ));
        }

        if term() != first_term {
            return violation(format!(
                "term {} follows term {first_term} without a fault",
                term()
            ));
        }

        sleep(PAUSE).await;
    }

    let history = simulation.oracle.history();
    let mut clusters = history
        .log
        .values()
        .flat_map(|entry| entry.state.clusters());

    match clusters.find(|cluster| !cluster.lease.is_held()) {
        Some(cluster) => violation(format!(
            "the lease of {} expired without a fault",
            cluster.id
        )),
        None => Ok(()),
    }
}
