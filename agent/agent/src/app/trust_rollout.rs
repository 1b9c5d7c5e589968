//! Determines up to which revision all local gateways and proxies apply the trust configuration of the federation.
//!
//! A CA rotation advances when all clusters confirm its last step, so an early confirmation breaks connections.
//! Without a rotation there is nothing to confirm.

mod cluster;

use std::collections::BTreeMap;
use std::time::Duration;

use agent_xds::XdsStatus;
use federation_kit::drain::DrainWatcher;
use federation_model::rotation::Progress;
use federation_model::{Bundle, CaId, FederationView, Revision, TrustDomain};
use tokio::sync::watch;

pub(super) use self::cluster::ClusterConfirmation;
use crate::ca::ClusterTrust;
use crate::control::{GatewayStatus, Gateways};

/// How long the agent waits for a disconnected gateway or proxy. It may be restarting with an old configuration.
/// Longer than the reconnect delay of both.
const RECONNECT_TIME: Duration = Duration::from_secs(10);
/// How often disconnected gateways are checked against [`RECONNECT_TIME`].
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The condition for confirming a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct RolloutTarget {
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
pub(super) struct TrustRolloutTracker {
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
    pub(super) fn new() -> Self {
        Self { target: watch::Sender::new(None), last: None }
    }

    /// The present target; `None` while no CA is being rotated.
    pub(super) fn target(&self) -> watch::Receiver<Option<RolloutTarget>> {
        self.target.subscribe()
    }

    /// Records that a plan for `view` was applied as data-plane configuration `sequence`. `bundles` is `None` while
    /// no CA is being rotated.
    pub(super) fn plan_applied(
        &mut self,
        view: &FederationView,
        trust: &ClusterTrust,
        bundles: Option<BTreeMap<TrustDomain, Bundle>>,
        sequence: u64,
    ) {
        let Some(bundles) = bundles else {
            self.last = None;
            self.target.send_if_modified(|target| target.take().is_some());
            return;
        };
        let rotations: BTreeMap<_, _> = view
            .bundles
            .values()
            .filter_map(|bundle| Some((bundle.trust_domain.clone(), bundle.rotation?)))
            .collect();
        let signing_ca = trust.signing_ca.id();
        let ca_manager_ready = rotations.get(&trust.bundle.trust_domain).copied() == trust.rotation;
        let same_trust =
            self.last.as_ref().filter(|last| last.bundles == bundles && last.target.signing_ca == signing_ca);
        if same_trust.is_some_and(|last| {
            last.rotations == rotations && last.target.ca_manager_ready == ca_manager_ready
        }) {
            // The last target covers this plan, too.
            return;
        }
        let sequence = same_trust.map_or(sequence, |last| last.target.sequence);
        let target = RolloutTarget { revision: view.revision, sequence, signing_ca, ca_manager_ready };
        self.last = Some(AppliedTrust { bundles, rotations, target });
        self.target.send_replace(Some(target));
    }
}

/// Whether any CA of the federation is being rotated.
pub(super) fn is_rotation_in_progress(view: &FederationView) -> bool {
    view.bundles.values().any(|bundle| bundle.rotation.is_some())
}

impl RolloutTarget {
    /// Whether the gateway applied the trust configuration and uses a certificate of the signing CA, or is gone.
    fn is_reached_by(&self, gateway: &GatewayStatus) -> bool {
        if gateway.open_watches == 0 {
            return gateway.disconnected_at.is_none_or(|at| at.elapsed() > RECONNECT_TIME);
        }
        // Another replica confirms for its own gateways.
        let is_remote = gateway.open_watches == gateway.remote_watches;
        is_remote || gateway.applied_sequence >= self.sequence && gateway.ca == Some(self.signing_ca)
    }
}

/// Sends the revision of each reached target to `confirmed`, until the drain.
pub(super) async fn confirm_rollouts(
    mut targets: watch::Receiver<Option<RolloutTarget>>,
    gateways: Gateways,
    proxies: XdsStatus,
    confirmed: watch::Sender<Revision>,
    drain: DrainWatcher,
) {
    let confirm = async {
        // After a start, the agent does not know yet which gateways and proxies exist.
        tokio::time::sleep(RECONNECT_TIME).await;
        loop {
            let target = *targets.borrow_and_update();
            let Some(target) = target.filter(|target| target.ca_manager_ready) else {
                if targets.changed().await.is_err() {
                    return;
                }
                continue;
            };
            let reached = async {
                gateways.wait_for(|all| all.values().all(|gateway| target.is_reached_by(gateway))).await;
                while !proxies.have_applied(target.sequence) {
                    tokio::time::sleep(CHECK_INTERVAL / 20).await;
                }
            };
            // The end of `RECONNECT_TIME` causes no event, so the condition is checked periodically.
            if tokio::time::timeout(CHECK_INTERVAL, reached).await.is_err() {
                continue;
            }
            confirmed.send_replace(target.revision);
            if targets.changed().await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = confirm => {}
        () = drain.wait() => {}
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::SystemTime;

    use federation_model::Item;
    use federation_model::rotation::{RotationTarget, Step};
    use federation_trust::{DomainCa, Lifetime};
    use tokio::time::Instant;

    use super::*;

    fn view(revision: u64, step: Option<Step>) -> FederationView {
        let mut view = FederationView { revision: Revision(revision), ..FederationView::default() };
        let rotation = step.map(|step| Progress { step, target: RotationTarget::New });
        view.upsert(Item::Bundle(Bundle {
            rotation,
            ..Bundle::new("west.lab".parse().unwrap(), vec![], 1, 1)
        }));
        view
    }

    #[tokio::test(start_paused = true)]
    async fn rotation_step_waits_for_connected_gateways_only() {
        let domain: TrustDomain = "east.lab".parse().unwrap();
        let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
        let signing_ca = Arc::new(DomainCa::create(&domain, lifetime).unwrap());
        let trust = ClusterTrust { bundle: Bundle::new(domain, vec![], 1, 1), signing_ca, rotation: None };
        let mut tracker = TrustRolloutTracker::new();
        let mut apply = |view: &FederationView, sequence| {
            let bundles = is_rotation_in_progress(view).then(BTreeMap::new);
            tracker.plan_applied(view, &trust, bundles, sequence);
            *tracker.target().borrow()
        };
        assert_eq!(apply(&view(1, None), 1), None, "no rotation");
        let first = apply(&view(2, Some(Step::Announced)), 2).unwrap();
        assert_eq!(apply(&view(3, Some(Step::Announced)), 3), Some(first), "the trust did not change");
        let second = apply(&view(4, Some(Step::Distributed)), 4).unwrap();
        assert_eq!((second.revision, second.sequence), (Revision(4), 2), "the bundles did not change");

        let ca = Some(trust.signing_ca.id());
        let gateway = GatewayStatus { open_watches: 1, applied_sequence: 2, ca, ..GatewayStatus::default() };
        assert!(second.is_reached_by(&gateway));
        assert!(!second.is_reached_by(&GatewayStatus { applied_sequence: 1, ..gateway.clone() }));
        assert!(!second.is_reached_by(&GatewayStatus { ca: None, ..gateway.clone() }));
        let gone = GatewayStatus { open_watches: 0, disconnected_at: Some(Instant::now()), ..gateway };
        assert!(!second.is_reached_by(&gone));
        tokio::time::advance(RECONNECT_TIME + CHECK_INTERVAL).await;
        assert!(second.is_reached_by(&gone));
    }
}
