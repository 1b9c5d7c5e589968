//! Writes one slot: one export of one cluster, one write after the other.
//!
//! The client library reports the committed generation of an export, but not its content. So a
//! write starts only after the previous one is committed, and not while the agent is being
//! replaced. A commit with a generation from before the write does not acknowledge it; generations
//! are timestamps. A removal is acknowledged when the cluster's own view no longer contains the
//! export, because the library does not report more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use federation_client::{ItemState, PublishStatus};
use federation_model::export::ExportScope;
use federation_model::{ClusterId, FederationView, Generation, Revision, ServiceId};
use multi_cluster_e2e_history::{Slot, WriteId, WriteKind};
use rand::Rng;
use tokio::sync::{RwLock, watch};

use super::agent::Agent;
use super::objects::Objects;
use crate::recorder::Recorder;

/// Pause between two writes, in milliseconds.
const PAUSE_MILLIS: std::ops::Range<u64> = 50..400;
/// Longest wait for one agent, which may have been replaced in the meantime.
const AGENT_TIMEOUT: Duration = Duration::from_millis(500);

/// Whether writers start new writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriterMode {
    /// They write.
    Write,
    /// They finish their open write and pause.
    Pause,
}

/// The committed state of a slot.
#[derive(Debug, Clone, Copy)]
struct Committed {
    generation: Generation,
    revision: Revision,
}

/// The writer of one slot.
#[derive(Debug)]
pub struct Writer {
    /// The exported service.
    pub service: ServiceId,
    /// The exports of the cluster.
    pub objects: Arc<Objects>,
    /// The current agent of the cluster. The lock is held while it is replaced.
    pub agent: Arc<RwLock<Agent>>,
    /// All clusters, from which random scopes are chosen.
    pub clusters: Arc<Vec<ClusterId>>,
    /// Records the writes.
    pub recorder: Recorder,
    /// Whether to write.
    pub mode: watch::Receiver<WriterMode>,
    /// The number of open writes of all writers.
    pub open_writes: watch::Sender<usize>,
}

impl Writer {
    /// Writes until it is dropped.
    pub async fn run(mut self) {
        let mut exported = false;

        let mut last = None;
        loop {
            // Fails only when the federation is dropped, which drops this task first.
            if self
                .mode
                .wait_for(|mode| *mode == WriterMode::Write)
                .await
                .is_err()
            {
                return;
            }

            self.open_writes.send_modify(|open| *open += 1);
            let remove = exported && rand::rng().random_range(0..4) == 0;
            let acknowledged = self.write(remove, last).await;
            self.open_writes.send_modify(|open| *open -= 1);
            exported = !remove;
            last = acknowledged;

            let pause = rand::rng().random_range(PAUSE_MILLIS);
            tokio::time::sleep(Duration::from_millis(pause)).await;
        }
    }

    /// Makes one write and waits until it is acknowledged. Returns the new committed state, or
    /// `None` after a removal.
    async fn write(&self, remove: bool, last: Option<Committed>) -> Option<Committed> {
        let scope = scope(&self.clusters);
        let slot = Slot {
            service: self.service.clone(),
            cluster: self.objects.cluster.clone(),
        };

        let kind = if remove {
            WriteKind::Remove
        } else {
            WriteKind::Put {
                scope: scope.clone(),
            }
        };

        let (write, since) = loop {
            let agent = self.agent.read().await;

            // A new agent publishes everything again. Before its first commit, an acknowledgement
            // could belong to either write.
            if last.is_none() || self.committed(&agent.publish.borrow()).is_some() {
                let since = next_millisecond().await;
                let write = self.recorder.proposed(slot, kind);
                self.change(remove, write, scope);
                break (write, since);
            }

            let mut publish = agent.publish.clone();
            drop(agent);
            let _ = tokio::time::timeout(AGENT_TIMEOUT, publish.changed()).await;
        };

        loop {
            let agent = self.agent.read().await;
            let mut publish = agent.publish.clone();
            let mut view = agent.view.clone();
            drop(agent);

            // The wait has a timeout, because the agent may have been replaced.
            let waited = tokio::time::timeout(AGENT_TIMEOUT, async {
                match last {
                    Some(before) if remove => (self.wait_removed(&mut view, before).await, None),
                    _ => {
                        let committed = self.wait_committed(&mut publish, since).await;
                        (committed.revision, Some(committed))
                    }
                }
            });

            if let Ok((revision, committed)) = waited.await {
                self.recorder.acknowledged(write, revision);
                return committed;
            }
        }
    }

    fn change(&self, remove: bool, write: WriteId, scope: ExportScope) {
        if remove {
            self.objects.remove(&self.service);
        } else {
            self.objects.put(&self.service, write, scope);
        }
    }

    fn committed(&self, status: &PublishStatus) -> Option<Committed> {
        match status.exports.get(&self.service) {
            Some(ItemState::Committed {
                generation,
                revision,
            }) => Some(Committed {
                generation: *generation,
                revision: *revision,
            }),
            _ => None,
        }
    }

    async fn wait_committed(
        &self,
        publish: &mut watch::Receiver<PublishStatus>,
        since: Generation,
    ) -> Committed {
        loop {
            let committed = self.committed(&publish.borrow_and_update());
            if let Some(committed) = committed.filter(|committed| committed.generation >= since) {
                return committed;
            }
            if publish.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Waits until a view that is at least as recent as the commit `before` does not contain the
    /// export.
    async fn wait_removed(
        &self,
        view: &mut watch::Receiver<Arc<FederationView>>,
        before: Committed,
    ) -> Revision {
        loop {
            {
                let view = view.borrow_and_update();
                let exporters = view.exports.get(&self.service);
                let present = exporters.is_some_and(|all| all.contains_key(&self.objects.cluster));
                if !present && view.revision >= before.revision {
                    return view.revision;
                }
            }

            if view.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

/// A random scope: all clusters, or some of them.
fn scope(clusters: &[ClusterId]) -> ExportScope {
    let mut random = rand::rng();
    if random.random() {
        return ExportScope::All;
    }

    let mut named = BTreeSet::new();
    for cluster in clusters {
        if random.random() {
            named.insert(cluster.clone());
        }
    }

    ExportScope::Clusters(named)
}

fn now() -> Generation {
    let since = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    Generation(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Waits for the next millisecond and returns it. Earlier writes have a lower generation, and later
/// writes do not.
async fn next_millisecond() -> Generation {
    let next = Generation(now().0.saturating_add(1));
    while now() < next {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    next
}
