//! Errors of calls to the federation servers.

use std::error::Error;
use std::time::Duration;

use federation_api::convert::ConvertError;
use federation_api::{NEEDS_SAVED_STATE, REASON, SUCCESSORS};
use federation_trust::TrustError;
use federation_trust::peer_error::explain_tls;
use tonic::{Code, Status};

use crate::servers::InvalidServers;

/// A call or stream failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// No server responded.
    #[error("no server responded (tried {})", tried.join(", "))]
    Unreachable {
        /// The tried addresses.
        tried: Vec<String>,
        /// The error of the last one, unless another server lacks the call.
        #[source]
        last: Box<Self>,
    },
    /// The server cannot be reached, or cannot serve requests at the moment.
    #[error("{server} is unavailable: {}", status.message())]
    Unavailable {
        /// Address of the server.
        server: String,
        /// Status from the transport or the server.
        status: Box<Status>,
    },
    /// The server rejected the request. Other servers would do the same.
    #[error("{server} rejected the request: {}", status.message())]
    Refused {
        /// Address of the server.
        server: String,
        /// The server's status.
        status: Box<Status>,
    },
    /// The server did not respond in time.
    #[error("{server} did not respond within {limit:?}")]
    Timeout {
        /// Address of the server.
        server: String,
        /// The timeout.
        limit: Duration,
    },
    /// The server ended a stream that should stay open.
    #[error("{server} ended the stream")]
    StreamEnded {
        /// Address of the server.
        server: String,
    },
    /// The server responds, but has lost its leader and receives no changes.
    #[error("{server} has had no contact with the leader for {limit:?}")]
    LeaderStalled {
        /// Address of the server.
        server: String,
        /// The timeout.
        limit: Duration,
    },
    /// The view has moved to another incarnation, which lacks what this stream has sent.
    #[error("the catalog of {server} has a new incarnation")]
    NewIncarnation {
        /// Address of the server.
        server: String,
    },
    /// The server rejected the cluster's registration, and would reject everything that follows.
    #[error("{server} rejected the registration: {message}")]
    RegistrationRefused {
        /// Address of the server.
        server: String,
        /// Reason code, see `Rejection::reason`.
        reason: String,
        /// Human-readable message.
        message: String,
    },
    /// The response has an invalid field.
    #[error("{server} sent an invalid response: {error}")]
    InvalidResponse {
        /// Address of the server.
        server: String,
        /// The invalid field.
        error: ConvertError,
    },
    /// The response violates the protocol.
    #[error("{server} violated the protocol: {problem}")]
    Protocol {
        /// Address of the server.
        server: String,
        /// The violation.
        problem: &'static str,
    },
    /// The server issued a certificate that is not trusted or has another identity.
    #[error("{server} issued an invalid certificate: {problem}")]
    InvalidCertificate {
        /// Address of the server.
        server: String,
        /// What is wrong.
        problem: String,
    },
    /// The list of servers is invalid.
    #[error(transparent)]
    Servers(#[from] InvalidServers),
    /// The client's own key or certificate is invalid.
    #[error(transparent)]
    Trust(#[from] TrustError),
}

impl ClientError {
    /// Converts a status. Codes that may differ between servers, such as `Unimplemented` during an
    /// upgrade, become [`ClientError::Unavailable`].
    pub(crate) fn from_status(server: &str, status: Status) -> Self {
        let server = server.to_owned();

        let status = Box::new(status);
        match status.code() {
            Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::FailedPrecondition
            | Code::OutOfRange => Self::Refused { server, status },
            _ => Self::Unavailable { server, status },
        }
    }

    /// Whether all servers would give the same result.
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Refused { .. } | Self::Trust(_) | Self::Servers(_)
        )
    }

    /// Whether the call failed because a server is too old to have it.
    pub fn is_unimplemented(&self) -> bool {
        match self {
            Self::Unreachable { last, .. } => last.is_unimplemented(),
            Self::Unavailable { status, .. } => status.code() == Code::Unimplemented,
            _ => false,
        }
    }

    /// The gRPC code of a rejection.
    pub fn refusal(&self) -> Option<Code> {
        match self {
            Self::Refused { status, .. } => Some(status.code()),
            _ => None,
        }
    }

    /// Whether another publish stream or agent holds the cluster's lease. Reconnecting at once
    /// would interrupt it.
    pub(crate) fn is_displaced(&self) -> bool {
        matches!(self.reason(), Some("fenced" | "held_by_another"))
    }

    /// Whether the server accepts a watch only with the agent's saved state.
    pub(crate) fn needs_saved_state(&self) -> bool {
        let Self::Unavailable { status, .. } = self else {
            return false;
        };
        status
            .metadata()
            .get(REASON)
            .is_some_and(|reason| reason == NEEDS_SAVED_STATE)
    }

    /// The addresses of the servers that have replaced this server.
    pub(crate) fn successors(&self) -> Option<Vec<String>> {
        let Self::Unavailable { status, .. } = self else {
            return None;
        };
        let addresses = status.metadata().get(SUCCESSORS)?.to_str().ok()?;
        Some(addresses.split(',').map(str::to_owned).collect())
    }

    /// The server's reason code for a rejection.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Refused { status, .. } => status.metadata().get(REASON)?.to_str().ok(),
            _ => None,
        }
    }

    /// The error and its causes in one line. Of a failed handshake, only what an operator can do
    /// about it.
    pub fn chain(&self) -> String {
        if let Self::Unavailable { server, status } = self
            && let Some(explained) = explain(status.source())
        {
            return format!("{server} is unavailable: {explained}");
        }

        let mut text = self.to_string();
        let mut cause = match self {
            Self::Unreachable { last, .. } => return format!("{text}: {}", last.chain()),
            // The message of a transport error is "transport error"; the details are in its
            // sources.
            Self::Unavailable { status, .. } | Self::Refused { status, .. } => status.source(),
            other => other.source(),
        };

        while let Some(error) = cause {
            let message = error.to_string();
            // Many errors repeat the text of their cause, and "transport error" says nothing.
            if !text.contains(&message) && message != "transport error" {
                text.push_str(": ");
                text.push_str(&message);
            }
            cause = error.source();
        }

        text
    }
}

/// Explains the TLS error among these causes. An I/O error contains it, but skips it as its
/// `source`.
fn explain(mut cause: Option<&(dyn Error + 'static)>) -> Option<String> {
    while let Some(error) = cause {
        let inner = error
            .downcast_ref::<std::io::Error>()
            .and_then(|error| error.get_ref());
        if let Some(tls) = error.downcast_ref().or_else(|| inner?.downcast_ref()) {
            return explain_tls(tls);
        }
        cause = error.source();
    }

    None
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rustls::CertificateError;
    use rustls_pki_types::UnixTime;

    use super::*;

    #[test]
    fn handshake_that_failed_because_of_a_clock_shows_both_times() {
        let time = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let error = CertificateError::NotValidYetContext {
            time: time(1_000_000),
            not_before: time(1_000_120),
        };

        let io = std::io::Error::other(rustls::Error::InvalidCertificate(error));
        let error = ClientError::from_status("east:7400", Status::from_error(Box::new(io)));
        assert_eq!(
            error.chain(),
            "east:7400 is unavailable: peer's certificate is valid from 1970-01-12T13:48:40Z; this machine's clock \
             shows 1970-01-12T13:46:40Z; check the clocks of both machines"
        );
    }
}
