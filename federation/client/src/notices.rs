//! Ends the old federation after a recovery. The signed state of the new servers stops an old
//! server, which then sends its agents to the new ones.
//!
//! An agent that has missed the recovery gets that state from another cluster. This fails if their
//! gateways no longer trust each other, so the survivors also show it to the old servers.

use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;
use federation_model::history::Lineage;
use federation_model::{FederationView, OperatorState, SignedOperatorState, TrustDomain};
use federation_trust::{SharedBundles, operator_state};
use futures::future::join_all;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval};

use crate::connect::{Connector, call, federation_stub};

/// How often the replaced servers are dialed while a cluster is missing.
const NOTICE_INTERVAL: Duration = Duration::from_secs(10);

/// Verifies that a server of the clusterset has signed an operator state.
#[derive(Debug, Clone)]
pub struct StateVerifier {
    pub(crate) bundles: SharedBundles,
    pub(crate) clusterset: TrustDomain,
}

impl StateVerifier {
    /// Returns the content if the signature is valid.
    pub fn verify(&self, signed: &SignedOperatorState) -> Option<OperatorState> {
        operator_state::verify(signed, &self.bundles.load(), &self.clusterset)
    }
}

#[derive(Debug)]
pub(crate) struct NoticeFollower {
    pub(crate) connector: Connector,
    pub(crate) verifier: StateVerifier,
    pub(crate) view: watch::Receiver<Arc<FederationView>>,
    pub(crate) notices: mpsc::Receiver<Arc<SignedOperatorState>>,
}

impl NoticeFollower {
    pub(crate) async fn run(mut self) {
        let mut ticks = interval(NOTICE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            tokio::select! {
                biased;
                Some(signed) = self.notices.recv() => self.follow(&signed).await,
                _ = ticks.tick() => self.stop_replaced_servers().await,
            }
        }
    }

    async fn follow(&self, signed: &SignedOperatorState) {
        let Some(notice) = self.verifier.verify(signed) else {
            return;
        };
        if !notice.lineage.replaces(&self.own_lineage()) {
            return;
        }

        tracing::warn!(servers = ?notice.servers, "an operator has replaced the federation servers");
        let servers = &self.connector.servers;
        if let Err(error) = servers.add_fallbacks(&notice.servers) {
            tracing::warn!(%error, "cannot use the addresses of the new servers");
            return;
        }

        let new = servers.apply_overrides(&notice.servers);
        let listed = servers.get();
        let old = listed.iter().filter(|server| !new.contains(server));
        join_all(old.map(|server| self.show(server, signed, &notice))).await;
    }

    async fn stop_replaced_servers(&self) {
        let view = Arc::clone(&self.view.borrow());
        let old = self
            .connector
            .servers
            .apply_overrides(&view.replaced_servers);

        if !old.is_empty()
            && let Some(signed) = &view.operator_state
            && let Some(notice) = view.decode_operator_state()
        {
            join_all(old.iter().map(|server| self.show(server, signed, &notice))).await;
        }
    }

    fn own_lineage(&self) -> Lineage {
        let view = self.view.borrow();
        match view.decode_operator_state() {
            Some(stored) => stored.lineage,
            None => Lineage {
                founded: view.incarnation,
                restored: view.incarnation,
            },
        }
    }

    /// Opens a watch at the new incarnation, which an old server answers by stopping.
    async fn show(&self, server: &str, signed: &SignedOperatorState, notice: &OperatorState) {
        let request = wire::WatchRequest {
            position: Some(wire::HistoryPosition {
                incarnation: notice.incarnation.0,
                ..Default::default()
            }),
            saved: Some(wire::SavedState {
                operator_state: Some(signed.into()),
                vips: Vec::new(),
            }),
            ..wire::WatchRequest::default()
        };

        let timing = &self.connector.timing;
        let (channel, activity) = self.connector.channels.connect(timing, server);
        let mut stub = federation_stub(channel);
        if let Err(error) = call(
            server,
            &activity,
            timing.response_timeout,
            stub.watch(request),
        )
        .await
        {
            tracing::debug!(
                error = error.chain(),
                "an old server has answered the notice"
            );
        }
    }
}
