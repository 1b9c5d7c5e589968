//! Follows a recovery that this agent has missed. Another cluster passes on the signed state of the
//! new servers; the agent then stops the old servers with it, and dials the new ones.

use std::sync::Arc;

use federation_api::federation as wire;
use federation_model::history::Lineage;
use federation_model::{FederationView, OperatorState, SignedOperatorState, TrustDomain};
use federation_trust::{SharedBundles, operator_state};
use futures::future::join_all;
use tokio::sync::{mpsc, watch};

use crate::connect::{Connector, call, federation_stub};

#[derive(Debug)]
pub(crate) struct NoticeFollower {
    pub(crate) connector: Connector,
    pub(crate) bundles: SharedBundles,
    pub(crate) clusterset: TrustDomain,
    pub(crate) view: watch::Receiver<Arc<FederationView>>,
    pub(crate) notices: mpsc::Receiver<Arc<SignedOperatorState>>,
}

impl NoticeFollower {
    pub(crate) async fn run(mut self) {
        while let Some(signed) = self.notices.recv().await {
            let Some(notice) =
                operator_state::verify(&signed, &self.bundles.load(), &self.clusterset)
            else {
                continue;
            };
            if !notice.lineage.replaces(&self.own_lineage()) {
                continue;
            }

            tracing::warn!(servers = ?notice.servers, "an operator has replaced the federation servers");
            let servers = &self.connector.servers;
            if let Err(error) = servers.add_fallbacks(&notice.servers) {
                tracing::warn!(%error, "cannot use the addresses of the new servers");
                continue;
            }

            let new = servers.apply_overrides(&notice.servers);
            let listed = servers.get();
            let old = listed.iter().filter(|server| !new.contains(server));
            join_all(old.map(|server| self.show(server, &signed, &notice))).await;
        }
    }

    fn own_lineage(&self) -> Lineage {
        let view = self.view.borrow();
        let stored = view
            .operator_state
            .as_ref()
            .and_then(|own| OperatorState::from_bytes(&own.payload));
        match stored {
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
