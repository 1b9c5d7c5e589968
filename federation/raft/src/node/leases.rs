//! Expires leases when they are due. Only the leader does this.

use std::sync::Arc;
use std::time::Duration;

use federation_kit::long_link::stall_time;
use federation_model::cluster::LEASE_MILLIS;
use federation_model::{Command, State};
use tokio::sync::watch;

use super::Leadership;
use super::fair_queue::Origin;
use super::propose::{ProposalRoute, Proposer};
use super::time::ClustersetTime;
use crate::peer::round_trips::RoundTrips;
use crate::store::catalog::CatalogStore;
use crate::types::Raft;

/// Interval between checks while no lease is held. New leases last much longer.
const IDLE_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of the proposal, and the pause after a failure.
const TIMEOUT: Duration = Duration::from_secs(5);
/// A commit that takes longer may have held up renewals until their leases were due.
const SLOW_COMMIT: Duration = Duration::from_secs(4);
/// Pause between two measurements of a commit.
const COMMIT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Expires due leases while this server leads. After its election and after a slow commit, it first
/// waits for the length of a lease, because agents could not renew their leases meanwhile.
pub(crate) async fn run(
    raft: Raft,
    round_trips: Arc<RoundTrips>,
    catalog: Arc<CatalogStore>,
    proposer: Proposer,
    mut leadership: watch::Receiver<Leadership>,
    time: ClustersetTime,
) {
    loop {
        if leadership.wait_for(Leadership::is_leader).await.is_err() {
            return;
        }

        let expire = async {
            loop {
                tokio::select! {
                    index = slow_commit(&raft, &catalog) => applied(&catalog, index).await,
                    () = expire_leases(&catalog, &proposer, &time, &round_trips) => {}
                }
            }
        };

        tracing::info!("this server is now the leader");

        tokio::select! {
            lost = leadership.wait_for(|seen| !seen.is_leader()) => {
                if lost.is_err() {
                    return;
                }
                tracing::info!("this server is no longer the leader");
            }
            () = expire => {}
        }
    }
}

/// Waits until an entry is not applied in time, and returns its index.
async fn slow_commit(raft: &Raft, catalog: &CatalogStore) -> u64 {
    loop {
        tokio::time::sleep(COMMIT_CHECK_INTERVAL).await;
        let index = raft.metrics().borrow().last_log_index.unwrap_or(0);
        if tokio::time::timeout(SLOW_COMMIT, applied(catalog, index))
            .await
            .is_err()
        {
            return index;
        }
    }
}

async fn applied(catalog: &CatalogStore, index: u64) {
    // Cannot fail while the catalog exists.
    let _ = catalog
        .applied()
        .wait_for(|revision| revision.0 >= index)
        .await;
}

async fn expire_leases(
    catalog: &CatalogStore,
    proposer: &Proposer,
    time: &ClustersetTime,
    round_trips: &RoundTrips,
) {
    tokio::time::sleep(Duration::from_millis(LEASE_MILLIS) + stall_time(round_trips.longest()))
        .await;

    loop {
        // A renewal may still be on its way from a distant follower.
        let grace_millis =
            u64::try_from(stall_time(round_trips.longest()).as_millis()).unwrap_or(0);
        let wait = match catalog.read(|state, _| State::next_lease_due(state)) {
            Some(due) => Duration::from_millis(due.plus(grace_millis).since(time.now())),
            None => IDLE_INTERVAL,
        };

        if wait.is_zero() {
            let commands = vec![Command::ExpireLeases];
            if let Err(error) = proposer
                .propose(Origin::Others, commands, ProposalRoute::LeaderOnly, TIMEOUT)
                .await
            {
                tracing::warn!(%error, "expired leases could not be removed; trying again");
                tokio::time::sleep(TIMEOUT).await;
            }
        } else {
            // No lease can become due earlier meanwhile: renewals extend leases, and new ones last
            // longer than this. The limit is for a step of the clock between the two readings.
            tokio::time::sleep(wait.clamp(Duration::from_millis(1), IDLE_INTERVAL)).await;
        }
    }
}
