//! Fetches the bundles of federated trust domains from their endpoints (SPIFFE Federation).
//!
//! Every server fetches for itself, so one that reaches an endpoint is enough; the bundle with the
//! highest sequence number wins. The last valid bundle stays until a newer one arrives or an
//! operator ends the relationship.

mod fetch;
mod schedule;

use std::sync::{Mutex, MutexGuard, PoisonError};

use federation_kit::exit::chain;
use federation_model::{Bundle, Command, EndpointProfile, Relationship, TrustDomain};
use federation_raft::Node;
use futures::StreamExt;
use tokio::time::{Instant, sleep_until};

pub use self::fetch::{FetchError, Fetcher};
pub use self::schedule::{FetchStatus, Schedule};
use crate::metrics::Metrics;
use crate::trust::Trust;

/// Maximum number of concurrent fetches.
const MAX_CONCURRENT_FETCHES: usize = 8;

/// Keeps the bundles up to date.
#[derive(Debug, Default)]
pub struct FederatedBundles {
    schedule: Mutex<Schedule>,
}

impl FederatedBundles {
    /// The last fetches of the bundle of `domain`.
    #[must_use]
    pub fn status(&self, domain: &TrustDomain) -> Option<FetchStatus> {
        self.schedule().status(domain)
    }

    fn schedule(&self) -> MutexGuard<'_, Schedule> {
        self.schedule.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Fetches each bundle when it is due, forever.
    pub async fn follow(&self, fetcher: &Fetcher, node: &Node, trust: &Trust, metrics: &Metrics) {
        let mut changes = node.last_change();
        loop {
            let relationships = node.read(|state, _| state.relationships().clone());
            let due = {
                let mut schedule = self.schedule();
                schedule.set_relationships(&relationships, Instant::now());
                schedule.due(Instant::now())
            };

            futures::stream::iter(due)
                .for_each_concurrent(MAX_CONCURRENT_FETCHES, async |(domain, relationship)| {
                    let fetched = refresh(fetcher, node, trust, &domain, &relationship).await;
                    metrics.count_fetch(fetched.as_ref().map_or_else(FetchError::reason, |_| "ok"));
                    let fetched = fetched.map_err(|error| chain(&error).to_string());
                    let status_changed =
                        self.schedule().record(&domain, &relationship, &fetched, Instant::now());

                    match fetched {
                        Err(problem) if status_changed => {
                            tracing::warn!(trust_domain = %domain, problem, "bundle could not be fetched");
                        }
                        Ok(_) if status_changed => {
                            tracing::info!(trust_domain = %domain, "bundle was fetched again")
                        }
                        _ => {}
                    }
                })
                .await;

            let next = self.schedule().next_due();
            let changed = async {
                while changes.changed().await.is_ok() {
                    if node.read(|state, _| *state.relationships() != relationships) {
                        return;
                    }
                }
                std::future::pending().await
            };

            let due = async {
                match next {
                    Some(next) => sleep_until(next).await,
                    None => std::future::pending().await,
                }
            };

            tokio::select! {
                () = changed => {}
                () = due => {}
            }
        }
    }
}

/// Fetches one bundle and stores it in the catalog if it changed. Returns its refresh hint.
async fn refresh(
    fetcher: &Fetcher,
    node: &Node,
    trust: &Trust,
    domain: &TrustDomain,
    relationship: &Relationship,
) -> Result<u32, FetchError> {
    let endpoint_bundle = match &relationship.profile {
        EndpointProfile::HttpsWeb => None,
        EndpointProfile::HttpsSpiffe { endpoint_id } => {
            known_bundle(node, trust, endpoint_id.trust_domain())
        }
    };

    let bundle = fetcher
        .fetch(domain, relationship, endpoint_bundle.as_ref())
        .await?;
    let hint = bundle.refresh_hint;
    let is_known = node.read(|state, _| state.bundle(domain) == Some(&bundle));

    if !is_known {
        let committed = node
            .propose(vec![Command::PutFederatedBundle { bundle }])
            .await;
        let committed = committed.map_err(|error| FetchError::NotCommitted(error.to_string()))?;
        committed
            .outcomes
            .into_iter()
            .collect::<Result<(), _>>()
            .map_err(FetchError::Rejected)?;
    }

    Ok(hint)
}

/// The latest bundle of a trust domain: of the clusterset, of a cluster, or of a federated domain.
#[must_use]
pub fn known_bundle(node: &Node, trust: &Trust, domain: &TrustDomain) -> Option<Bundle> {
    if domain == trust.clusterset() {
        return Some(trust.bundle());
    }
    node.read(|state, _| state.bundle(domain).cloned())
}
