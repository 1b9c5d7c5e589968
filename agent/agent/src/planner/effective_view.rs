//! Connects the [`EffectiveView`] to the records of the gateways, the clock and the disk.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_exports::LocalView;
use agent_imports::FailoverContext;
use agent_ir::memo::{Memo, MemoTable};
use agent_view::{Answer, Conditions, EffectiveView, ServerContact, StartupCheck};
use federation_client::{AgentHandle, Publication};
use federation_model::active_cluster::{Claim, ServiceHash};
use federation_model::traffic_override::TrafficOverride;
use federation_model::view::ClusterRecord;
use federation_model::{ClusterId, FederationView, OperatorState, SignedOperatorState, UnixMillis};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::peer_records::{OwnRecord, PeerRecords, ReceivedRecords};
use crate::status::StatusPage;

/// How long after its start the agent may delay the mesh for the [`StartupCheck`]. Without a
/// gateway, that check does not end.
const MAX_MESH_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct ViewTracker {
    pub(crate) effective: EffectiveView,
    startup: StartupCheck,
    started: Instant,
    client: Arc<OnceLock<AgentHandle>>,
    records: PeerRecords,
    received: watch::Receiver<ReceivedRecords>,
    verified: MemoTable<ClusterId, Arc<SignedOperatorState>, Option<Arc<OperatorState>>>,
    own: Memo<(Arc<Publication>, BTreeMap<ServiceHash, Claim>), ClusterRecord>,
    result: watch::Sender<Arc<FederationView>>,
}

impl ViewTracker {
    /// `result` starts with the stored view.
    pub(crate) fn new(
        effective: EffectiveView,
        status: &StatusPage,
        result: watch::Sender<Arc<FederationView>>,
    ) -> Self {
        Self {
            effective,
            startup: StartupCheck::default(),
            started: Instant::now(),
            client: Arc::clone(&status.client),
            records: status.records.clone(),
            received: status.records.received(),
            verified: MemoTable::default(),
            own: Memo::default(),
            result,
        }
    }

    /// Asks the other exporters of the services for which the first `local` view is active.
    pub(crate) fn begin_startup_check(&mut self, local: &LocalView, view: &FederationView) {
        self.startup = StartupCheck::new(local, view);
    }

    /// See [`EffectiveView::with_peers`].
    pub(crate) fn with_peers(
        &mut self,
        catalog: &Arc<FederationView>,
        overrides: &[TrafficOverride],
        failover: &FailoverContext,
    ) -> Arc<FederationView> {
        let uptime = self.started.elapsed();
        let answers = self.recent_answers();
        let conditions = Conditions {
            overrides,
            answers: &answers,
            servers: self.server_contact(failover),
            now: failover.now,
            uptime,
        };
        let view = self.effective.with_peers(catalog, &conditions);

        self.startup
            .update(|cluster| answers.contains_key(cluster), uptime);

        let wanted = &self.effective.wanted_records() | self.startup.awaited();
        self.records.set_wanted(wanted, Instant::now());
        view
    }

    /// See [`EffectiveView::with_own`]. Also offers the `publication` to other clusters.
    pub(super) fn with_own(
        &mut self,
        view: &Arc<FederationView>,
        publication: Arc<Publication>,
        now: UnixMillis,
    ) -> Arc<FederationView> {
        let input = (publication, self.effective.claims_for_peers());
        let record = self.own.get(input, |(publication, claims)| ClusterRecord {
            registration: publication.registration.clone(),
            exports: publication.exports.clone(),
            claims: claims.clone(),
        });

        let view = self.effective.with_own(view, &record, now);
        self.records.set_own(OwnRecord {
            record,
            operator_state: view.operator_state.clone(),
        });
        self.result.send_if_modified(|last| {
            !Arc::ptr_eq(&std::mem::replace(last, Arc::clone(&view)), &view)
        });
        view
    }

    /// See [`StartupCheck::start_timeout`].
    pub(super) fn start_timeout(&mut self) {
        self.startup.start_timeout(self.started.elapsed());
    }

    pub(super) fn awaits_peers(&self) -> bool {
        self.startup.is_pending()
    }

    /// Whether sidecars and node proxies must wait for their first configuration. Running proxies
    /// keep the configuration that they have.
    pub(super) fn delays_mesh(&self) -> bool {
        self.awaits_peers() && self.started.elapsed() < MAX_MESH_DELAY
    }

    /// Waits for a record, or for the end of a grace period or of the startup check.
    pub(super) async fn changed(&mut self) {
        let uptimes = [
            self.effective.next_grace_end(),
            self.startup.deadline(),
            self.delays_mesh().then_some(MAX_MESH_DELAY),
        ];
        let next = uptimes.into_iter().flatten().min();

        tokio::select! {
            Ok(()) = self.received.changed() => {}
            () = sleep_until(self.started + next.unwrap_or_default()), if next.is_some() => {}
        }
    }

    fn server_contact(&self, failover: &FailoverContext) -> ServerContact {
        if failover.is_disconnected {
            ServerContact::Lost
        } else if self
            .client
            .get()
            .is_some_and(|client| client.watch.borrow().last_message_at.is_some())
        {
            ServerContact::Connected
        } else {
            ServerContact::Pending
        }
    }

    fn recent_answers(&mut self) -> BTreeMap<ClusterId, Answer> {
        let mut received = self.received.borrow_and_update().clone();
        received.retain(|_, record| record.is_recent(Instant::now()));

        let mut answers = BTreeMap::new();
        for (cluster, it) in &received {
            answers.insert(
                cluster.clone(),
                Answer {
                    record: Arc::clone(&it.record),
                    operator_state: None,
                },
            );
        }

        if let Some(client) = self.client.get() {
            let signed = received
                .into_iter()
                .filter_map(|(cluster, it)| Some((cluster, it.operator_state?)));
            let verified = self.verified.update(signed, |_, signed| {
                client.verifier.verify(signed).map(Arc::new)
            });
            for (cluster, state) in verified {
                if let Some(answer) = answers.get_mut(cluster) {
                    answer.operator_state.clone_from(state);
                }
            }
        }
        answers
    }
}
