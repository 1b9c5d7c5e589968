//! Sends single requests to the API server.
//!
//! kube's typed calls drop `Retry-After`, and log a body that they cannot parse, which may contain
//! a secret. This module returns status, `Retry-After` and body as they are, with a limit for the
//! size of the body and for the time.

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use kube::Client;
use kube::client::Body;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error_status::{ErrorStatus, retry_after_header};

/// Maximum duration of a request with its response. The API server itself gives up after 60 s.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a response. An object in etcd has at most 1.5 MiB, and somewhat more as JSON.
const MAX_RESPONSE: usize = 8 << 20;
/// Maximum length of a server's message that is kept.
const MAX_MESSAGE: usize = 1024;

/// Media type of a server-side apply.
pub(crate) const APPLY: &str = "application/apply-patch+yaml";
/// Media type of a JSON merge patch (RFC 7396).
pub(crate) const MERGE: &str = "application/merge-patch+json";
/// Media type of a patch that merges lists by the keys of their entries.
pub(crate) const STRATEGIC: &str = "application/strategic-merge-patch+json";
/// Media type of other bodies.
pub(crate) const JSON: &str = "application/json";

/// Why there is no complete response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The request could not be sent, or the connection failed.
    #[error("no response from the API server")]
    Transport(#[source] Box<kube::Error>),
    /// The request timed out.
    #[error("no response from the API server within {} s", TIMEOUT.as_secs())]
    Timeout,
    /// The response is too large.
    #[error("the response of the API server is larger than {} MiB", MAX_RESPONSE >> 20)]
    TooLarge,
    /// The connection failed before the end of the response.
    #[error("the response of the API server is incomplete")]
    Cut(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The path is not a valid URI, because a name has invalid characters.
    #[error("invalid API path")]
    Path(#[source] http::Error),
    /// The body does not have the expected schema.
    #[error("cannot parse the response of the API server")]
    Unreadable(#[source] serde_json::Error),
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The API server rejected the request.
    #[error("the API server rejected the request ({status}): {message}")]
    Rejected {
        /// HTTP status.
        status: u16,
        /// The message of the API server.
        message: String,
    },
    /// There is no usable response.
    #[error("cannot access the API server")]
    Unreachable(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl From<CallError> for RequestError {
    fn from(error: CallError) -> Self {
        Self::Unreachable(Box::new(error))
    }
}

/// A response of the API server.
#[derive(Debug)]
pub(crate) struct Response {
    /// The HTTP status.
    pub(crate) status: StatusCode,
    /// The delay from the header `Retry-After`, at most a minute.
    pub(crate) retry_after_header: Option<Duration>,
    /// The body. It must not be logged, because it may contain a Secret.
    pub(crate) body: Bytes,
}

impl Response {
    /// Fails unless the status is 2xx.
    pub(crate) fn require_success(self) -> Result<Self, RequestError> {
        if self.status.is_success() {
            return Ok(self);
        }
        Err(RequestError::Rejected {
            status: self.status.as_u16(),
            message: self.error_status().message,
        })
    }

    /// The error in the body. If there is none, its message is that of the HTTP status.
    pub(crate) fn error_status(&self) -> ErrorStatus {
        let mut error = ErrorStatus::parse(&self.body);
        if error.message.is_empty() {
            self.status
                .canonical_reason()
                .unwrap_or("no reason given")
                .clone_into(&mut error.message);
        }

        truncate(&mut error.message, MAX_MESSAGE);
        error
    }

    /// The delay that the server requests, in the header or in the body.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        self.retry_after_header
            .or_else(|| ErrorStatus::parse(&self.body).retry_after())
    }

    /// Parses the object in the body.
    pub(crate) fn object<T: DeserializeOwned>(&self) -> Result<T, CallError> {
        serde_json::from_slice(&self.body).map_err(CallError::Unreadable)
    }
}

/// Sends a request. `path` starts with `/api` or `/apis`; `body` has the media type `content_type`.
pub(crate) async fn call(
    client: &Client,
    method: Method,
    path: &str,
    content_type: &'static str,
    accept: &'static str,
    body: impl Into<Body>,
) -> Result<Response, CallError> {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::CONTENT_TYPE, content_type)
        .header(header::ACCEPT, accept)
        .body(body.into())
        .map_err(CallError::Path)?;

    tokio::time::timeout(TIMEOUT, send(client, request))
        .await
        .unwrap_or(Err(CallError::Timeout))
}

/// Sends a GET request.
pub(crate) async fn get(client: &Client, path: &str) -> Result<Response, CallError> {
    call(client, Method::GET, path, JSON, JSON, Body::empty()).await
}

/// Sends a PATCH request.
pub(crate) async fn patch(
    client: &Client,
    path: &str,
    content_type: &'static str,
    body: &Value,
) -> Result<Response, CallError> {
    call(
        client,
        Method::PATCH,
        path,
        content_type,
        JSON,
        body.to_string().into_bytes(),
    )
    .await
}

async fn send(client: &Client, request: Request<Body>) -> Result<Response, CallError> {
    let response = client
        .send(request)
        .await
        .map_err(|error| CallError::Transport(Box::new(error)))?;

    let status = response.status();
    let retry_after_header = retry_after_header(response.headers());
    let body = Limited::new(response.into_body(), MAX_RESPONSE)
        .collect()
        .await;
    let body = body.map_err(|error| match error.downcast::<LengthLimitError>() {
        Ok(_) => CallError::TooLarge,
        Err(error) => CallError::Cut(error),
    })?;

    Ok(Response {
        status,
        retry_after_header,
        body: body.to_bytes(),
    })
}

/// Shortens `text` to at most `max` bytes, at a character boundary.
pub(crate) fn truncate(text: &mut String, max: usize) {
    text.truncate(text.floor_char_boundary(max));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(status: u16, body: &str) -> Response {
        let body = Bytes::copy_from_slice(body.as_bytes());
        Response {
            status: StatusCode::from_u16(status).unwrap(),
            retry_after_header: None,
            body,
        }
    }

    #[test]
    fn error_status_comes_from_the_body_or_the_http_status() {
        let body = r#"{"kind":"Status","message":"no","reason":"Forbidden","details":{"causes":[{"reason":"NamespaceTerminating"}]}}"#;
        let error = response(403, body).error_status();
        assert_eq!(
            (error.message.as_str(), error.namespace_terminating()),
            ("no", true)
        );

        assert_eq!(
            response(404, "404 page not found").error_status().message,
            "Not Found"
        );

        let body = r#"{"message":"x","details":{"kind":"namespaces","causes":null}}"#;
        assert!(response(404, body).error_status().is_about_namespace());
    }

    #[test]
    fn text_is_truncated_at_a_character_boundary() {
        let mut text = "aé".repeat(10);
        truncate(&mut text, 2);
        assert_eq!(text, "a");
    }
}
