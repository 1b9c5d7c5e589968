//! Errors of the API server: the body (`meta/v1 Status`) and the header `Retry-After`.

use std::time::Duration;

use http::{HeaderMap, header};
use serde::Deserialize;

/// The longest delay that a server may request.
pub(crate) const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// The used fields of a `meta/v1 Status`. All are empty if the body is something else.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct ErrorStatus {
    /// The HTTP status.
    pub(crate) code: u16,
    pub(crate) message: String,
    /// The reason, such as `Conflict`, `AlreadyExists` or `Forbidden`.
    pub(crate) reason: String,
    details: Option<Details>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Details {
    name: String,
    kind: String,
    retry_after_seconds: u64,
    causes: Option<Vec<Cause>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
struct Cause {
    reason: String,
}

impl ErrorStatus {
    /// Parses the body of an error response.
    pub(crate) fn parse(body: &[u8]) -> Self {
        serde_json::from_slice(body).unwrap_or_default()
    }

    /// Whether the namespace is terminating, so that nothing can be created in it.
    pub(crate) fn namespace_terminating(&self) -> bool {
        let causes = self
            .details
            .iter()
            .flat_map(|details| details.causes.iter().flatten());
        causes
            .into_iter()
            .any(|cause| cause.reason == "NamespaceTerminating")
    }

    /// For 404: whether the namespace is missing.
    pub(crate) fn is_about_namespace(&self) -> bool {
        self.details
            .as_ref()
            .is_some_and(|details| details.kind == "namespaces")
    }

    /// For 404: whether an object is missing. Otherwise the kind is not served.
    pub(crate) fn is_about_object(&self) -> bool {
        self.details
            .as_ref()
            .is_some_and(|details| !details.name.is_empty())
    }

    /// The delay that the body requests.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        let seconds = self.details.as_ref()?.retry_after_seconds;
        if seconds > 0 {
            Some(Duration::from_secs(seconds).min(MAX_RETRY_AFTER))
        } else {
            None
        }
    }
}

/// The delay in the header `Retry-After`. The API server sends seconds, never a date.
pub(crate) fn retry_after_header(headers: &HeaderMap) -> Option<Duration> {
    let seconds = headers
        .get(header::RETRY_AFTER)?
        .to_str()
        .ok()?
        .trim()
        .parse()
        .ok()?;
    Some(Duration::from_secs(seconds).min(MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_bounded() {
        let status = ErrorStatus::parse(br#"{"details":{"retryAfterSeconds":99999}}"#);
        assert_eq!(status.retry_after(), Some(MAX_RETRY_AFTER));

        let headers =
            HeaderMap::from_iter([(header::RETRY_AFTER, http::HeaderValue::from(99_999))]);
        assert_eq!(retry_after_header(&headers), Some(MAX_RETRY_AFTER));
        assert_eq!(
            ErrorStatus::parse(b"404 page not found").retry_after(),
            None
        );
    }
}
