//! `/view` and `/view/stored`: what the CLI reads while it reaches no server.

use std::sync::Arc;

use federation_model::view::AgentView;
use federation_model::{FailoverInputs, FederationView, UnixMillis};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::StatusPage;
use crate::peer_health::{ClustersetClock, DISCONNECTED_AFTER};

impl StatusPage {
    /// The view that the plan uses.
    pub fn render_view(&self) -> Value {
        let view = Arc::clone(&self.view.borrow());
        self.render_with(&view)
    }

    /// The view without overrides, records and provisional VIPs.
    pub fn render_stored_view(&self) -> Value {
        let view = Arc::clone(&self.stored_view.borrow());
        self.render_with(&view)
    }

    pub(super) fn now(&self) -> UnixMillis {
        ClustersetClock(Arc::clone(&self.client)).now()
    }

    fn render_with(&self, view: &FederationView) -> Value {
        let watch = self
            .client
            .get()
            .map(|client| client.watch.borrow().clone())
            .unwrap_or_default();
        let is_connected = watch
            .last_message_at
            .is_some_and(|at| at.elapsed() < DISCONNECTED_AFTER)
            && watch.is_connected();

        let page = AgentView {
            cluster: self.plan.cluster.clone(),
            view: view.clone(),
            inputs: FailoverInputs::clone(&self.failover_inputs.borrow()),
            overrides: self.source.borrow().objects.overrides(),
            answering: self.records.answering(Instant::now()),
            is_outdated: !is_connected || !watch.has_quorum(),
            catalog_age_ms: watch.now().map(|now| now.since(watch.leader_time)),
            now: self.now(),
        };

        serde_json::to_value(page).unwrap_or_else(|error| json!({"error": error.to_string()}))
    }
}
