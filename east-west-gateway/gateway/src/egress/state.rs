//! State of the egress listeners, for the status page and reports.

use std::net::SocketAddr;

use agent_data_plane::ServicePortId;

use crate::transport::Transport;

/// State of all egress listeners.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EgressState {
    /// Version of the configuration; `None` before the first one.
    pub version: Option<String>,
    /// All desired listeners.
    pub listeners: Vec<ListenerStatus>,
}

/// State of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerStatus {
    /// Its protocol.
    pub transport: Transport,
    /// Listen address.
    pub listen: SocketAddr,
    /// The imported service port.
    pub target: ServicePortId,
    /// Whether it works.
    pub state: ListenerState,
}

/// Whether a listener works.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListenerState {
    /// It accepts connections.
    Listening,
    /// It is closed, because the port has no working target. The kernel refuses connections.
    Refusing,
    /// It failed with this error and will be retried.
    Failed(String),
}

impl ListenerState {
    /// All results of [`Self::name`].
    pub const NAMES: [&str; 3] = ["listening", "refusing", "failed"];

    /// The name in metrics and on the status page.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Listening => "listening",
            Self::Refusing => "refusing",
            Self::Failed(_) => "failed",
        }
    }
}

/// Maximum number of problems in a report, as the agent keeps no more.
const MAX_PROBLEMS: usize = 48;

impl EgressState {
    /// Number of listeners whose state has this name.
    pub fn count(&self, name: &str) -> usize {
        self.listeners
            .iter()
            .filter(|listener| listener.state.name() == name)
            .count()
    }

    /// The failed listeners for the report to the agent, one per line, at most [`MAX_PROBLEMS`] and
    /// a summary.
    pub fn problems(&self) -> Vec<String> {
        let failed = |listener: &ListenerStatus| match &listener.state {
            ListenerState::Listening | ListenerState::Refusing => None,
            ListenerState::Failed(error) => {
                let udp = if listener.transport == Transport::Udp {
                    "/UDP"
                } else {
                    ""
                };
                Some(format!("egress {}{udp}: {error}", listener.target))
            }
        };

        let mut failures = self.listeners.iter().filter_map(failed);
        let mut problems: Vec<String> = failures.by_ref().take(MAX_PROBLEMS).collect();
        let more = failures.count();

        if more > 0 {
            problems.push(format!(
                "egress: {more} more listeners failed, see /status of the gateway"
            ));
        }

        problems
    }
}
