//! Command failures: exit code, cause and next step.

use std::fmt;

use federation_model::printable;
use tokio::signal::ctrl_c;
use tokio::signal::unix::{SignalKind, signal};

use crate::kubectl::ToolError;
use crate::manual;

/// Kind of failure. The value is the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The request was rejected, or the reported state is not healthy.
    Refused = 1,
    /// The arguments, or a file that they name, are invalid.
    Usage = 2,
    /// No server could be reached.
    Unreachable = 3,
    /// The servers rejected the operator's certificate.
    NotAuthorized = 4,
    /// The requested object does not exist.
    NotFound = 5,
}

/// A failed command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    kind: Kind,
    cause: String,
    hint: Option<String>,
    reason: Option<String>,
    tool_error: Option<ToolError>,
}

impl Failure {
    /// Creates a failure. `cause` is a phrase without a full stop.
    pub fn new(kind: Kind, cause: impl Into<String>) -> Self {
        Self {
            kind,
            cause: cause.into(),
            hint: None,
            reason: None,
            tool_error: None,
        }
    }

    /// Adds what to do next, as a phrase without a full stop.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(manual::with_links(hint.into()));
        self
    }

    /// Adds a machine-readable reason code, as sent by the servers.
    #[must_use]
    pub fn with_reason(mut self, reason: impl Into<String>) -> Self {
        self.reason = Some(reason.into());
        self
    }

    /// The machine-readable reason code, if there is one.
    pub fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }

    #[must_use]
    pub(crate) fn with_tool_error(mut self, error: ToolError) -> Self {
        self.tool_error = Some(error);
        self
    }

    /// Whether `kubectl` or Helm has failed with this error.
    pub(crate) fn is(&self, error: ToolError) -> bool {
        self.tool_error == Some(error)
    }

    /// The exit code of the process.
    pub fn exit_code(&self) -> u8 {
        self.kind as u8
    }

    /// The kind of failure.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Changes the kind, and with it the exit code.
    #[must_use]
    pub fn with_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// The cause as text.
    pub fn cause(&self) -> &str {
        &self.cause
    }

    /// What to do next, if it is known.
    pub fn next_step(&self) -> Option<&str> {
        self.hint.as_deref()
    }

    /// A local I/O failure.
    pub fn from_io(error: std::io::Error) -> Self {
        Self::new(Kind::Refused, error.to_string())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "error: {}", printable::lines(&self.cause))?;
        match &self.hint {
            Some(hint) => writeln!(f, "hint: {}", printable::lines(hint)),
            None => Ok(()),
        }
    }
}

impl std::error::Error for Failure {}

/// Completes at Ctrl-C or SIGTERM, so that a command can remove what it has started.
pub(crate) async fn interrupted() {
    let terminated = async { signal(SignalKind::terminate()).ok()?.recv().await };
    tokio::select! {
        Ok(()) = ctrl_c() => {}
        Some(()) = terminated => {}
        else => std::future::pending().await,
    }
}
