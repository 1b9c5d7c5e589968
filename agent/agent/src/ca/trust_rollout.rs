//! Determines up to which revision all local gateways and proxies apply the trust configuration of
//! the federation.
//!
//! A CA rotation advances when all clusters confirm its last step, so an early confirmation breaks
//! connections. Without a rotation there is nothing to confirm.

mod cluster;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_xds::XdsStatus;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::rotation::Progress;
use federation_model::{Bundle, CaId, FederationView, Revision, TrustDomain};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

pub(crate) use self::cluster::ClusterConfirmation;
use crate::ca::ClusterTrust;
use crate::control::{GatewayStatus, Gateways};

/// How long the agent waits for a disconnected gateway or proxy. It may be restarting with an old
/// configuration. Longer than the reconnect delay of both.
const RECONNECT_TIME: Duration = Duration::from_secs(10);
/// How long a step waits for connected proxies. Any pod can open an xDS stream and confirm nothing.
const PROXY_DEADLINE: Duration = Duration::from_secs(60);
/// After this time, the gateways and proxies that delay a step are reported.
const REPORT_TIME: Duration = Duration::from_secs(10);
/// How often a delayed step is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The condition for confirming a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RolloutTarget {
    revision: Revision,
    /// The first data-plane configuration with the trust configuration of this revision.
    sequence: u64,
    /// Gateways must use certificates of this CA.
    signing_ca: CaId,
    /// Whether this cluster's CA manager has reached the same rotation step.
    ca_manager_ready: bool,
}

/// Derives the [`RolloutTarget`] from each applied plan.
#[derive(Debug)]
pub(crate) struct TrustRolloutTracker {
    target: watch::Sender<Option<RolloutTarget>>,
    last: Option<AppliedTrust>,
}

/// The trust configuration of the last target.
#[derive(Debug)]
struct AppliedTrust {
    bundles: BTreeMap<TrustDomain, Bundle>,
    rotations: BTreeMap<TrustDomain, Progress>,
    target: RolloutTarget,
}

impl TrustRolloutTracker {
    pub(crate) fn new() -> Self {
        Self {
            target: watch::Sender::new(None),
            last: None,
        }
    }

    /// The present target; `None` while no CA is being rotated.
    pub(crate) fn target(&self) -> watch::Receiver<Option<RolloutTarget>> {
        self.target.subscribe()
    }

    /// Records that a plan for `view` was applied as data-plane configuration `sequence`. `bundles`
    /// is `None` while no CA is being rotated.
    pub(crate) fn plan_applied(
        &mut self,
        view: &FederationView,
        trust: &ClusterTrust,
        bundles: Option<BTreeMap<TrustDomain, Bundle>>,
        sequence: u64,
    ) {
        let Some(bundles) = bundles else {
            self.last = None;
            self.target
                .send_if_modified(|target| target.take().is_some());
            return;
        };

        let rotations: BTreeMap<_, _> = view
            .bundles
            .values()
            .filter_map(|bundle| Some((bundle.trust_domain.clone(), bundle.rotation?)))
            .collect();

        let signing_ca = trust.signing_ca.id();
        let ca_manager_ready = rotations.get(&trust.bundle.trust_domain).copied() == trust.rotation;

        let same_trust = self
            .last
            .as_ref()
            .filter(|last| last.bundles == bundles && last.target.signing_ca == signing_ca);
        if same_trust.is_some_and(|last| {
            last.rotations == rotations && last.target.ca_manager_ready == ca_manager_ready
        }) {
            // The last target covers this plan, too.
            return;
        }

        let sequence = same_trust.map_or(sequence, |last| last.target.sequence);
        let target = RolloutTarget {
            revision: view.revision,
            sequence,
            signing_ca,
            ca_manager_ready,
        };

        self.last = Some(AppliedTrust {
            bundles,
            rotations,
            target,
        });
        self.target.send_replace(Some(target));
    }
}

/// Whether any CA of the federation is being rotated.
pub(crate) fn is_rotation_in_progress(view: &FederationView) -> bool {
    view.bundles
        .values()
        .any(|bundle| bundle.rotation.is_some())
}

impl RolloutTarget {
    /// Whether the gateway applied the trust configuration and uses a certificate of the signing
    /// CA, or is gone.
    fn is_reached_by(&self, gateway: &GatewayStatus) -> bool {
        if gateway.open_watches == 0 {
            return gateway
                .disconnected_at
                .is_none_or(|at| at.elapsed() > RECONNECT_TIME);
        }

        // Another replica confirms for its own gateways.
        let is_remote = gateway.open_watches == gateway.remote_watches;
        is_remote
            || gateway.applied_sequence >= self.sequence && gateway.ca == Some(self.signing_ca)
    }
}

/// Confirms each target when the gateways and proxies of this replica have reached it.
#[derive(Debug)]
pub(crate) struct RolloutWatcher {
    pub(crate) gateways: Gateways,
    pub(crate) proxies: XdsStatus,
    /// Receives the revision of each reached target.
    pub(crate) confirmed: watch::Sender<Revision>,
    /// Receives the names of the gateways and proxies that delay the current step.
    pub(crate) delaying: watch::Sender<BTreeSet<String>>,
}

impl RolloutWatcher {
    /// Runs until the drain.
    pub(crate) async fn run(
        self,
        mut targets: watch::Receiver<Option<RolloutTarget>>,
        drain: DrainWatcher,
    ) {
        let confirm = async {
            // After a start, the agent does not know yet which gateways and proxies exist.
            sleep(RECONNECT_TIME).await;

            loop {
                let target = targets
                    .borrow_and_update()
                    .filter(|target| target.ca_manager_ready);

                let step = async {
                    if let Some(target) = target {
                        self.wait_for(target).await;
                        self.confirmed.send_replace(target.revision);
                    }
                    send_if_changed(&self.delaying, BTreeSet::new());
                    std::future::pending().await
                };

                tokio::select! {
                    () = step => {}
                    changed = targets.changed() => if changed.is_err() { return },
                }
            }
        };

        tokio::select! {
            () = confirm => {}
            () = drain.wait() => {}
        }
    }

    /// Gateways have no deadline: an operator runs them, and they carry the traffic of all
    /// namespaces.
    async fn wait_for(&self, target: RolloutTarget) {
        let start = Instant::now();

        loop {
            let mut gateways = self.gateways.all();
            gateways.retain(|_, gateway| !target.is_reached_by(gateway));
            let proxies = self.proxies.lacking_trust(target.sequence);
            if gateways.is_empty() && proxies.is_empty() {
                return;
            }

            let is_overdue = gateways.is_empty() && start.elapsed() >= PROXY_DEADLINE;
            let names: BTreeSet<String> = gateways.into_keys().chain(proxies).collect();
            let first = Vec::from_iter(names.iter().take(10).cloned()).join(", ");

            if is_overdue {
                return tracing::warn!(
                    count = names.len(),
                    first,
                    "the CA rotation continues without some proxies"
                );
            }

            if start.elapsed() >= REPORT_TIME && self.delaying.borrow().is_empty() {
                tracing::warn!(
                    count = names.len(),
                    first,
                    "gateways or proxies delay the CA rotation"
                );
            }

            let is_late = start.elapsed() >= REPORT_TIME;
            send_if_changed(
                &self.delaying,
                if is_late { names } else { BTreeSet::new() },
            );

            sleep(if is_late {
                CHECK_INTERVAL
            } else {
                CHECK_INTERVAL / 20
            })
            .await;
        }
    }
}

#[cfg(test)]
mod tests;
