//! Why a list or a watch ended.

use std::time::Duration;

use crate::connect::ApiServerError;

/// A failed list or watch. The end of a stream is not a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The server does not have the version, or the page.
    Expired,
    /// The server does not support streaming lists.
    NoStreaming,
    /// Another error, with the delay that the server requests.
    Error {
        error: ApiServerError,
        retry_after: Option<Duration>,
    },
}

impl From<ApiServerError> for Failure {
    fn from(error: ApiServerError) -> Self {
        Self::Error {
            error,
            retry_after: None,
        }
    }
}

impl Failure {
    /// Converts the status of a response or of an event of type ERROR.
    pub(super) fn from_status(code: u16, message: &str, retry_after: Option<Duration>) -> Self {
        match code {
            410 => Self::Expired,
            // The server is behind the version, for example after etcd was restored from a backup.
            504 if message.contains("Too large resource version") => Self::Expired,
            _ => Self::Error {
                error: ApiServerError::from_status(code, message),
                retry_after,
            },
        }
    }

    /// A response that is not one of the Kubernetes API.
    pub(super) fn invalid(detail: impl Into<String>) -> Self {
        ApiServerError::InvalidResponse {
            detail: detail.into(),
        }
        .into()
    }
}
