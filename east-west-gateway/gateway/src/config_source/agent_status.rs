//! Connection status and errors of the agent session.

use std::error::Error;

use east_west_gateway_data_path::agent::AgentConnectionError;
use federation_kit::exit::chain;

/// State of the connection to the agent.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentStatus {
    /// Whether the gateway is connected.
    pub connected: bool,
    /// The last error since the gateway was connected.
    pub problem: Option<String>,
}

/// Why a session with the agent ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    /// The connection could not be set up.
    #[error(transparent)]
    Connection(#[from] AgentConnectionError),
    #[error("cannot watch the agent for configurations {}", describe(.0))]
    Watch(tonic::Status),
    #[error("the agent closed the configuration stream")]
    StreamClosed,
    #[error("the agent rejected the status report {}", describe(.0))]
    Report(tonic::Status),
    #[error("the agent sent a patch of a configuration that was rejected")]
    UnknownBase,
    #[error("the agent's CA was replaced")]
    CaReplaced,
}

/// Formats a status without repetition: its code, its message and the root cause.
fn describe(status: &tonic::Status) -> String {
    let mut root_cause: Option<&dyn Error> = status.source();
    while let Some(cause) = root_cause.and_then(Error::source) {
        root_cause = Some(cause);
    }

    let message = status.message();
    match root_cause
        .map(ToString::to_string)
        .filter(|cause| !message.contains(cause.as_str()))
    {
        Some(cause) => format!("({}): {message}: {cause}", status.code()),
        None => format!("({}): {message}", status.code()),
    }
}

impl SessionError {
    /// The error with its causes on one line.
    pub(super) fn text(&self) -> String {
        chain(self).to_string()
    }
}
