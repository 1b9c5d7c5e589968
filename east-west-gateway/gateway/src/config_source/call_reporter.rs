//! Reports the calls of local clients to the agent.

use std::sync::Arc;
use std::time::Duration;

use agent_api::gateway as wire;
use federation_api::convert::edge::edges_to_wire;
use federation_api::convert::measurements::calls_to_wire;
use tokio::time::{Interval, MissedTickBehavior, interval, timeout};
use tonic::Code;

use super::{AgentClient, CALL_TIMEOUT};
use crate::proxy_state::ProxyState;

/// Report interval while there are calls.
const INTERVAL: Duration = Duration::from_secs(1);

/// Sends call statistics during one session with the agent.
#[derive(Debug)]
pub(super) struct CallReporter {
    proxy: Arc<ProxyState>,
    ticks: Interval,
    /// Whether the agent runs a version that does not collect them.
    unsupported: bool,
}

impl CallReporter {
    pub(super) fn new(proxy: &Arc<ProxyState>) -> Self {
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { proxy: Arc::clone(proxy), ticks, unsupported: false }
    }

    /// Waits for the next report.
    pub(super) async fn due(&mut self) {
        self.ticks.tick().await;
    }

    /// Sends the calls since the last report, if there were any. They are lost if the agent does not respond.
    pub(super) async fn report(&mut self, agent: &mut AgentClient) {
        let (calls, edges) =
            self.proxy.calls.take(self.proxy.current().as_ref().map(|applied| &applied.config.cluster));
        if calls.is_empty() || self.unsupported {
            return;
        }
        let request = wire::CalledRequest {
            calls: calls.iter().map(calls_to_wire).collect(),
            edges: edges_to_wire(&edges),
        };
        if let Ok(Err(status)) = timeout(CALL_TIMEOUT, agent.called(request)).await {
            self.unsupported = status.code() == Code::Unimplemented;
            tracing::debug!(%status, "the agent did not accept the traffic statistics");
        }
    }
}
