//! Starts the background tasks of a node.

use std::sync::Arc;

use federation_kit::tasks::Tasks;
use federation_model::ServerId;
use tokio::sync::watch;

use super::heartbeats::FollowerHealth;
use super::propose::Proposer;
use super::time::ClustersetTime;
use super::{Leadership, MemberAnswers, heartbeats, leases, probes};
use crate::Timing;
use crate::peer::client::Network;
use crate::store::catalog::CatalogStore;
use crate::types::Raft;

/// The tasks of a node, and the handles that they share.
pub(super) struct Spawner<'a> {
    raft: &'a Raft,
    network: &'a Network,
    /// Closes when Raft stops.
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) tasks: Tasks,
}

impl<'a> Spawner<'a> {
    /// Starts to follow the leadership.
    pub(super) fn start(id: ServerId, raft: &'a Raft, network: &'a Network) -> Self {
        let tasks = Tasks::new();
        let (leadership_sender, leadership) = watch::channel(Leadership {
            me: id,
            term: 0,
            leader: None,
        });
        tasks.spawn(
            "raft leadership",
            follow_leadership(raft.clone(), leadership_sender),
        );

        Self {
            raft,
            network,
            leadership,
            tasks,
        }
    }

    pub(super) fn start_leases(
        &self,
        catalog: &Arc<CatalogStore>,
        proposer: &Proposer,
        time: &ClustersetTime,
    ) {
        let leases = leases::run(
            self.raft.clone(),
            Arc::clone(&self.network.round_trips),
            Arc::clone(catalog),
            proposer.clone(),
            self.leadership.clone(),
            time.clone(),
        );
        self.tasks.spawn("raft leases", leases);
    }

    pub(super) fn start_heartbeats(&self, timing: Timing) -> watch::Receiver<FollowerHealth> {
        let (sender, followers) = watch::channel(FollowerHealth::default());
        let heartbeats = heartbeats::run(self.raft.clone(), self.network.clone(), timing, sender);
        self.spawn_until_stopped("raft heartbeats", heartbeats);
        followers
    }

    pub(super) fn start_probes(&self) -> watch::Receiver<MemberAnswers> {
        let (answers, member_answers) = watch::channel(MemberAnswers::new());
        let probes = probes::run(self.raft.clone(), self.network.clone(), answers);
        self.spawn_until_stopped("raft probes", probes);
        member_answers
    }

    pub(super) fn spawn_until_stopped(
        &self,
        name: &'static str,
        task: impl Future + Send + 'static,
    ) {
        self.tasks
            .spawn(name, until_stopped(self.leadership.clone(), task));
    }
}

/// Runs `task`, and cancels it when Raft stops.
async fn until_stopped(mut leadership: watch::Receiver<Leadership>, task: impl Future) {
    tokio::select! {
        _ = task => {}
        _ = leadership.wait_for(|_| false) => {}
    }
}

/// Publishes the term and the leader until Raft stops.
async fn follow_leadership(raft: Raft, leadership: watch::Sender<Leadership>) {
    let mut metrics = raft.server_metrics();
    loop {
        let (term, leader) = {
            let metrics = metrics.borrow_and_update();
            (
                metrics.vote.leader_id().get_term(),
                metrics.current_leader.map(ServerId),
            )
        };

        leadership.send_if_modified(|present| {
            let next = Leadership {
                me: present.me,
                term,
                leader,
            };
            let changed = *present != next;
            *present = next;
            changed
        });

        if metrics.changed().await.is_err() {
            return;
        }
    }
}
