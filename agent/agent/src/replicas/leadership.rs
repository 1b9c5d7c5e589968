//! Decides when this replica publishes and writes. An agent without replicas always does.
//!
//! A new leader starts in steps, so that it publishes nothing that is older than the work of the
//! previous one: the election sets `role`, the CA manager reads the shared CAs and sets
//! `may_publish`, and the planner plans with them and sets `publishes` and `writes`.

use agent_kubernetes::lease::Role;
use federation_client::PublishStatus;
use federation_kit::channel::{run_while, wait_until};
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use tokio::sync::watch;

/// The state of each step. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Leadership {
    pub(crate) role: watch::Sender<Role>,
    pub(crate) may_publish: watch::Sender<bool>,
    /// Whether the federation client publishes and reports.
    pub(crate) publishes: watch::Sender<bool>,
    /// Whether controllers write to the API server.
    pub(crate) writes: watch::Sender<bool>,
}

impl Leadership {
    pub(crate) fn new(has_replicas: bool) -> Self {
        let step = || watch::Sender::new(!has_replicas);
        let role = watch::Sender::new(if has_replicas {
            Role::Follower(None)
        } else {
            Role::Leader
        });

        Self {
            role,
            may_publish: step(),
            publishes: step(),
            writes: step(),
        }
    }

    /// Starts a task in each term, and cancels it at the end of the term.
    pub(crate) fn spawn_writer<F: Future<Output = ()> + Send>(
        &self,
        Process { tasks, drain, .. }: &Process,
        name: &'static str,
        mut task: impl FnMut(DrainWatcher) -> F + Send + 'static,
    ) {
        let mut writes = self.writes.subscribe();

        let drain = drain.clone();
        tasks.spawn(name, async move {
            let terms = async {
                while run_while(&mut writes, |writes| *writes, async {
                    task(drain.clone()).await
                })
                .await
                .is_none()
                {}
            };

            tokio::select! {
                () = terms => {}
                () = drain.wait() => {}
            }
        });
    }

    /// A leader without an API server learns about its successor only from the federation servers.
    pub(crate) async fn resign_when_displaced(
        self,
        mut status: watch::Receiver<PublishStatus>,
        drain: DrainWatcher,
    ) {
        let mut role = self.role.subscribe();
        let is_unconfirmed = |role: &Role| *role == Role::UnconfirmedLeader;

        loop {
            tokio::select! {
                displaced = run_while(&mut role, is_unconfirmed, wait_until(&mut status, |status| status.is_displaced)) => {
                    if displaced.is_some() {
                        self.role.send_replace(Role::Follower(None));
                    }
                }
                () = drain.wait() => return,
            }
        }
    }
}
