//! After its start, a gateway serves no active export until its agent has confirmed that the export
//! is still active. A gateway that keeps running is not affected by a restart of its agent.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_kit::readiness::ReadinessGate;
use federation_trust::BundleSet;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::applied_config::AppliedConfig;
use crate::proxy_state::ProxyState;

/// After this time, the gateway serves without a confirmation, as in any outage of its agent.
const MAX_HOLD: Duration = Duration::from_secs(10);

/// Where a configuration comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Disk,
    Agent,
}

/// Passes configurations to the proxy.
#[derive(Debug)]
pub(super) struct StartupHold {
    proxy: Arc<ProxyState>,
    /// `None` after the end of the hold.
    state: Mutex<Option<Holding>>,
    started: Notify,
}

#[derive(Debug)]
struct Holding {
    /// The last configuration, with its active exports.
    complete: Option<(Arc<AppliedConfig>, BundleSet)>,
    /// A new pod is not ready during the hold, so that a rollout fails no connection.
    gate: Option<ReadinessGate>,
}

impl StartupHold {
    pub(super) fn new(proxy: Arc<ProxyState>, gate: Option<ReadinessGate>) -> Self {
        Self {
            proxy,
            state: Mutex::new(Some(Holding {
                complete: None,
                gate,
            })),
            started: Notify::new(),
        }
    }

    /// The last configuration as the agent has sent it. Patches apply to this one.
    pub(super) fn complete_config(&self) -> Option<Arc<AppliedConfig>> {
        match self.lock().as_ref() {
            Some(holding) => holding
                .complete
                .as_ref()
                .map(|(applied, _)| Arc::clone(applied)),
            None => self.proxy.current(),
        }
    }

    pub(super) fn apply(&self, applied: Arc<AppliedConfig>, bundles: BundleSet, origin: Origin) {
        let is_confirmed = origin == Origin::Agent && !applied.config.active_exports.awaits_peers;

        let mut state = self.lock();
        match state.as_mut() {
            Some(holding) if !is_confirmed => {
                let held = AppliedConfig {
                    version: applied.version.clone(),
                    config: applied.config.without_active_exports(),
                };
                self.proxy.apply(held.into(), bundles.clone());

                holding.complete = Some((applied, bundles));
                if origin == Origin::Disk {
                    // The other services must not wait for an agent.
                    holding.gate = None;
                }
                self.started.notify_one();
            }
            _ => {
                self.proxy.apply(applied, bundles);
                *state = None;
            }
        }
    }

    pub(super) async fn release_at_deadline(self: Arc<Self>) {
        self.started.notified().await;
        sleep(MAX_HOLD).await;

        let mut state = self.lock();
        if let Some(Holding {
            complete: Some((applied, bundles)),
            ..
        }) = state.take()
            && !applied.config.active_exports.is_empty()
        {
            tracing::warn!("serving the active exports, although the agent has not confirmed them");
            self.proxy.apply(applied, bundles);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Holding>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
