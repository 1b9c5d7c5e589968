//! Expires leases when they are due. Only the leader does this.

use std::sync::Arc;
use std::time::Duration;

use federation_model::cluster::LEASE_MILLIS;
use federation_model::{Command, State};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Leadership;
use super::fair_queue::Origin;
use super::propose::{Proposer, Route};
use super::time::ClustersetTime;
use crate::store::catalog::Catalog;

/// Interval between checks while no lease is held. New leases last much longer.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of the proposal, and the pause after a failure.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Expires due leases while this server leads. A new leader first waits for the length of a lease, because
/// agents could not renew their leases without a leader.
pub(crate) async fn run(
    catalog: Arc<Catalog>,
    proposer: Proposer,
    mut leadership: watch::Receiver<Leadership>,
    time: ClustersetTime,
) {
    loop {
        if leadership.wait_for(Leadership::is_leader).await.is_err() {
            return;
        }
        let grace_ends = Instant::now() + Duration::from_millis(LEASE_MILLIS);
        tracing::info!("this server is now the leader");
        tokio::select! {
            lost = leadership.wait_for(|seen| !seen.is_leader()) => {
                if lost.is_err() {
                    return;
                }
                tracing::info!("this server is no longer the leader");
            }
            () = expire_leases(&catalog, &proposer, &time, grace_ends) => {}
        }
    }
}

async fn expire_leases(catalog: &Catalog, proposer: &Proposer, time: &ClustersetTime, grace_ends: Instant) {
    tokio::time::sleep_until(grace_ends).await;
    loop {
        let wait = match catalog.read(|state, _| State::next_lease_due(state)) {
            Some(due) => Duration::from_millis(due.since(time.now())),
            None => IDLE_INTERVAL,
        };
        if wait.is_zero() {
            let commands = vec![Command::ExpireLeases];
            if let Err(error) = proposer.propose(Origin::Others, commands, Route::LeaderOnly, TIMEOUT).await {
                tracing::warn!(%error, "expired leases could not be removed; trying again");
                tokio::time::sleep(TIMEOUT).await;
            }
        } else {
            // No lease can become due earlier meanwhile: renewals extend leases, and new ones last longer
            // than this.
            tokio::time::sleep(wait.max(Duration::from_millis(1))).await;
        }
    }
}
