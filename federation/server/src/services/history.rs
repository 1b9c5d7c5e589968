//! Admits an agent only if its view belongs to the history of this catalog.
//!
//! After a restore or rollback, the agent first returns what it has stored. A server without the
//! agent's catalog refuses it, so that the agent keeps its view.

use std::time::Duration;

use federation_api::NEEDS_SAVED_STATE;
use federation_api::federation as wire;
use federation_model::history::Relation;
use federation_model::{
    ClusterId, Command, HistoryPosition, Incarnation, OperatorState, ServiceId, Vip,
};
use federation_trust::operator_state;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use super::Context;

/// How long to wait until this server reaches the agent's revision. Agents wait longer for a
/// response.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

/// A rollback is reported for this time. Meanwhile, the same cluster cannot report another one,
/// because no signature proves such a report.
pub(crate) const ROLLBACK_REPORTED_MILLIS: u64 = 10 * 60 * 1_000;

/// Where a watch begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WatchStart {
    Resume,
    Snapshot,
}

/// The agent that asks for a watch.
struct Watcher<'a> {
    cluster: &'a ClusterId,
    position: HistoryPosition,
    /// Whether it would repeat its request with its saved state.
    has_more: bool,
    saved: Option<&'a wire::SavedState>,
}

impl Context {
    /// Refuses the hello of an agent whose view has not followed this catalog yet. Otherwise, its
    /// new exports could take the VIPs that other agents are about to return.
    pub(super) async fn admit_publisher(
        &self,
        cluster: &ClusterId,
        position: HistoryPosition,
    ) -> Result<(), Status> {
        match self.relation_after_catching_up(cluster, position).await {
            // A new catalog gets its incarnation with this hello.
            None if position == HistoryPosition::default() => Ok(()),
            Some(Relation::Ancestor | Relation::Unknown) => Ok(()),
            _ => Err(self.refuse_other_history()),
        }
    }

    /// Whether most clusters belong to a catalog that this server has lost. After that, an operator
    /// has admitted enough of them again for this catalog to count.
    pub(crate) fn has_lost_data(&self) -> bool {
        self.reports.foreign().len() > self.node.read(|state, _| state.clusters().count())
    }

    /// Refuses the report of an agent whose view has another incarnation.
    pub(super) fn admit_reporter(&self, incarnation: Incarnation) -> Result<(), Status> {
        let own = self.node.read(|state, _| state.incarnation());
        if incarnation == Incarnation(0) || incarnation == own {
            return Ok(());
        }
        Err(self.refuse_other_history())
    }

    pub(super) async fn admit_watcher(
        &self,
        cluster: &ClusterId,
        request: &wire::WatchRequest,
    ) -> Result<WatchStart, Status> {
        // The request has no version. Each agent since release 0.4 sends its position.
        let Some(position) = request.position else {
            return Err(self.refuse_old_agent(cluster));
        };
        let watcher = Watcher {
            cluster,
            position: position.into(),
            has_more: request.saved.is_none(),
            saved: request.saved.as_ref(),
        };

        if self.node.read(|state, _| state.is_restoring()) {
            self.confirm_current().await?;
        }

        match self
            .relation_after_catching_up(cluster, watcher.position)
            .await
        {
            None => Err(self.refuse(
                Code::Unavailable,
                "behind",
                "this server has not received the catalog yet",
            )),
            Some(Relation::Ancestor) if request.resume_revision > 0 => Ok(WatchStart::Resume),
            Some(Relation::Ancestor | Relation::Unknown) => Ok(WatchStart::Snapshot),
            Some(Relation::Foreign) => Err(self.refuse_foreign(cluster)),
            Some(Relation::EarlierIncarnation) => self.merge_saved_state(&watcher).await,
            Some(Relation::Ahead) => self.admit_after_rollback(&watcher).await,
            Some(Relation::LaterIncarnation) => {
                self.check_later_incarnation(&watcher).await?;
                self.admit_after_rollback(&watcher).await
            }
        }
    }

    /// `None` if this server has no catalog, which must not be taken for an empty catalog.
    async fn relation_after_catching_up(
        &self,
        cluster: &ClusterId,
        position: HistoryPosition,
    ) -> Option<Relation> {
        let mut applied = self.node.applied();
        let deadline = Instant::now() + CATCH_UP_TIMEOUT;
        loop {
            let relation = self.relation(cluster, position);
            let may_lag = matches!(
                relation,
                None | Some(Relation::Ahead | Relation::LaterIncarnation)
            );
            if !may_lag || !matches!(timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
                return relation;
            }
        }
    }

    fn relation(&self, cluster: &ClusterId, position: HistoryPosition) -> Option<Relation> {
        self.node.read(|state, _| {
            state
                .has_incarnation()
                .then(|| state.relate(cluster, position))
        })
    }

    /// Returns `Ok` if the agent proves that its incarnation comes from a rollback of these
    /// servers. Stops this server if it comes from the servers that have replaced it.
    async fn check_later_incarnation(&self, watcher: &Watcher<'_>) -> Result<(), Status> {
        if watcher.has_more {
            return Err(self.ask_for_saved_state());
        }
        let Some(saved) = self.verified_state(watcher) else {
            return Err(self.refuse_behind(watcher));
        };

        let own = self.node.read(|state, _| state.lineage());
        if saved.lineage.replaces(&own) {
            return Err(self.stop_for_replacement(&saved.servers).await);
        }
        if saved.lineage != own || saved.incarnation < watcher.position.incarnation {
            return Err(self.refuse_behind(watcher));
        }
        Ok(())
    }

    /// A committed entry shows whether this server only lags. Otherwise, the agent has seen changes
    /// that no server has any more.
    async fn admit_after_rollback(&self, watcher: &Watcher<'_>) -> Result<WatchStart, Status> {
        let Watcher {
            cluster, position, ..
        } = *watcher;
        let has_just_reported = self.node.read(|state, _| {
            state.last_rollback().is_some_and(|last| {
                last.reporter == *cluster && state.now().since(last.at) < ROLLBACK_REPORTED_MILLIS
            })
        });
        if has_just_reported || !self.node.status().has_quorum() {
            return Err(self.refuse_behind(watcher));
        }

        self.confirm_current().await?;
        let (from, relation) = self
            .node
            .read(|state, _| (state.incarnation(), state.relate(cluster, position)));
        match relation {
            Relation::Ahead | Relation::LaterIncarnation => {
                tracing::error!(%cluster, ?position, "the data of the servers was rolled back; starting a new incarnation");
                let seen = position.incarnation;
                let revision = self
                    .commit(Command::RecordRollback {
                        cluster: cluster.clone(),
                        from,
                        seen,
                    })
                    .await?;
                self.catch_up(revision).await?;
            }
            // Another agent has just reported the rollback.
            Relation::EarlierIncarnation => {}
            Relation::Ancestor | Relation::Unknown | Relation::Foreign => {
                return Err(self.refuse_behind(watcher));
            }
        }
        self.merge_saved_state(watcher).await
    }

    /// Commits the decisions and VIPs that the catalog lacks, before the agent replaces its view.
    async fn merge_saved_state(&self, watcher: &Watcher<'_>) -> Result<WatchStart, Status> {
        if watcher.has_more {
            return Err(self.ask_for_saved_state());
        }

        let state = self.node.read(|state, _| state.clone());
        let saved = self
            .verified_state(watcher)
            .filter(|saved| saved.lineage.founded == state.lineage().founded);
        let decisions = saved
            .as_ref()
            .map(|saved| state.unknown_decisions(&saved.decisions))
            .unwrap_or_default();

        let saved_vips = watcher.saved.into_iter().flat_map(|saved| &saved.vips);
        let vips: Vec<_> = saved_vips
            .filter_map(|vip| <(ServiceId, Vip)>::try_from(vip.clone()).ok())
            .filter(|(service, _)| state.vip(service).is_none())
            .collect();

        let mut commands = Vec::new();
        if !decisions.is_empty() || !vips.is_empty() {
            commands.push(Command::MergeSavedState {
                cluster: watcher.cluster.clone(),
                decisions,
                vips,
            });
        }
        if let Some(saved) = saved
            && saved.declared.adds_to(state.declared())
        {
            commands.push(Command::MergeDeclared(saved.declared));
        }

        if !commands.is_empty() {
            let revision = self.commit_all(commands).await?;
            self.catch_up(revision).await?;
        }
        Ok(WatchStart::Snapshot)
    }

    fn verified_state(&self, watcher: &Watcher<'_>) -> Option<OperatorState> {
        let signed = watcher.saved?.operator_state.clone()?.into();
        operator_state::verify(
            &signed,
            &self.trust.server_bundles().load(),
            self.trust.clusterset(),
        )
    }

    /// Commits an entry without an effect, and waits until this server has applied it.
    pub(super) async fn confirm_current(&self) -> Result<(), Status> {
        let revision = self.commit(Command::RaiseCommandSet { to: 0 }).await?;
        self.catch_up(revision).await
    }

    fn ask_for_saved_state(&self) -> Status {
        let message = "the catalog has another incarnation; send the saved state";
        self.refuse(Code::Unavailable, NEEDS_SAVED_STATE, message)
    }

    fn refuse_behind(&self, watcher: &Watcher<'_>) -> Status {
        let own = self.node.read(|state, _| state.revision());
        let theirs = watcher.position.revision;
        let message = format!("this server is at revision {own}, behind the watcher's {theirs}");
        self.refuse(Code::Unavailable, "behind", message)
    }

    fn refuse_foreign(&self, cluster: &ClusterId) -> Status {
        self.reports.record_foreign(cluster);
        let message = "this server has lost the catalog to which the agent belongs; run isthmus recover, restore a backup, or give the agent a new join token";
        self.refuse(Code::Unavailable, "data_lost", message)
    }

    fn refuse_other_history(&self) -> Status {
        let message = "the agent's view has not followed the catalog of this server yet";
        self.refuse(Code::Unavailable, "other_history", message)
    }
}
