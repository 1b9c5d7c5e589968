//! The task of the [`CaManager`]. Only the leader changes the CAs, and it stores a change for the
//! other replicas before it uses it.

use std::sync::Arc;
use std::time::Duration;

use agent_kubernetes::lease::Role;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_model::{Bundle, FederationView};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::{CHECK_INTERVAL, CaManager, store, unix_seconds};
use crate::ca::CaSource;
use crate::storage::identity_mirror::IdentityMirror;

/// Delay after the CAs could not be stored or read.
const SYNC_RETRY: Duration = Duration::from_secs(1);

/// How the manager of one replica works with those of the others.
#[derive(Debug)]
pub struct CaReplication {
    /// The role of this replica.
    pub role: watch::Receiver<Role>,
    /// Shares the files of the CAs. `None` if the agent runs alone.
    pub mirror: Option<IdentityMirror>,
    /// Receives whether this replica may publish its bundle: it leads, and has the CAs of the
    /// previous leader.
    pub may_publish: watch::Sender<bool>,
}

/// The result of one turn of the leader.
enum Turn {
    /// The files of the CAs have changed, and must be shared before the next turn.
    FilesChanged,
    Wait(Duration),
}

impl CaManager {
    /// Follows the rotation in the federation until the drain.
    pub async fn run(
        self,
        view: watch::Receiver<Arc<FederationView>>,
        replication: CaReplication,
        drain: DrainWatcher,
    ) {
        tokio::select! {
            () = self.follow(view, replication) => {}
            () = drain.wait() => {}
        }
    }

    async fn follow(
        mut self,
        mut view: watch::Receiver<Arc<FederationView>>,
        replication: CaReplication,
    ) {
        let CaReplication {
            mut role,
            mirror,
            may_publish,
        } = replication;

        let mut restores = self.data.identity_restores();
        restores.mark_changed();

        let mut next_check = Instant::now();
        let mut wrote = false;
        let mut is_shared = true;

        loop {
            let (writes, publishes) = {
                let role = role.borrow_and_update();
                (role.writes(), role.publishes())
            };
            if writes && !wrote {
                // A new leader first needs the CAs of the previous one.
                is_shared = false;
            }
            wrote = writes;

            if !is_shared {
                is_shared = match &mirror {
                    Some(mirror) => mirror.sync().await.is_ok(),
                    None => true,
                };
            }

            if restores.borrow_and_update().has_changed() {
                self.reload();
            }

            let published = view.borrow_and_update().bundles.get(&self.domain).cloned();
            if is_shared {
                self.publish_trust(published.as_ref());
            }

            let was_publishing = *may_publish.borrow();
            send_if_changed(&may_publish, publishes && (is_shared || was_publishing));

            let mut wait = if is_shared {
                CHECK_INTERVAL
            } else {
                SYNC_RETRY
            };
            if is_shared && writes {
                match self.lead(&view, published.as_ref(), &mut next_check).await {
                    Turn::FilesChanged => {
                        is_shared = false;
                        continue;
                    }
                    Turn::Wait(delay) => wait = delay,
                }
            }

            tokio::select! {
                changed = view.changed() => if changed.is_err() { return },
                Ok(()) = role.changed() => {}
                Ok(()) = restores.changed() => restores.mark_changed(),
                () = sleep_until(Instant::now() + wait) => {}
            }
        }
    }

    /// Checks the CA if `next_check` has come, and advances the rotation.
    async fn lead(
        &mut self,
        view: &watch::Receiver<Arc<FederationView>>,
        published: Option<&Bundle>,
        next_check: &mut Instant,
    ) -> Turn {
        let mut replace = false;
        if Instant::now() >= *next_check {
            match self.extend_anchors() {
                Ok(true) => return Turn::FilesChanged,
                Ok(false) => {}
                Err(error) => {
                    tracing::error!(error = %chain(&error), "cannot extend the CA, retrying")
                }
            }

            match self.adopt_renewed_certificate() {
                Ok(true) => return Turn::FilesChanged,
                Ok(false) => {}
                Err(error) => {
                    tracing::error!(error = %chain(&error), "cannot store the renewed CA certificate, retrying")
                }
            }

            replace = self.should_replace();
            self.shared_key.check(&view.borrow(), &self.domain);
            *next_check = Instant::now() + CHECK_INTERVAL;
        }

        let had_next = self.rotation.next.is_some();
        let delay = self.advance(published, replace).await;
        if had_next != self.rotation.next.is_some() {
            return Turn::FilesChanged;
        }

        let until_check = next_check.saturating_duration_since(Instant::now());
        Turn::Wait(delay.unwrap_or(CHECK_INTERVAL).min(until_check))
    }

    fn publish_trust(&mut self, published: Option<&Bundle>) {
        if self.source != CaSource::SelfSigned {
            let newest = self
                .rotation
                .next
                .as_ref()
                .unwrap_or(&self.rotation.current);
            self.configured_lifetime
                .send_replace(Some(newest.ca.lifetime()));
        }

        let trust = self.rotation.trust(published, unix_seconds());
        self.trust.send_if_modified(|last| {
            let changed = last.bundle != trust.bundle || last.rotation != trust.rotation;
            if changed {
                *last = Arc::new(trust);
            }
            changed
        });
    }

    /// Reads the CAs that another replica has stored. Invalid files change nothing.
    fn reload(&mut self) {
        let _lock = self.data.lock_identity();

        match store::load(&self.data, &self.domain) {
            Ok((Some(current), next)) => self.rotation.reload(current, next),
            Ok((None, _)) => {
                tracing::error!(
                    "the CA was removed from the agent's Secret; the last one stays in use"
                )
            }
            Err(error) => {
                tracing::error!(error = %chain(&error), "the CA in the agent's Secret is invalid; the last one stays in use")
            }
        }
    }
}
