//! The outcome of a write, by the response of the API server.

use std::error::Error as _;
use std::time::Duration;

use http::StatusCode;
use serde::Deserialize;

use super::target::Part;
use crate::call::{CallError, Response, truncate};

/// The outcome of a write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The API server has the object.
    Done(Written),
    /// 409: the object was changed, replaced or created meanwhile.
    Conflict,
    /// 403 by RBAC.
    Forbidden {
        /// The missing verb, as the API server names it.
        verb: String,
    },
    /// The content is rejected: by the schema (422), an admission webhook or a quota.
    Rejected {
        /// The message of the API server.
        message: String,
        /// Whether the same content may be accepted later.
        later: bool,
    },
    /// The object or its namespace is deleted or being deleted.
    Gone,
    /// The kind is not served.
    NoSuchKind,
    /// 429 or 503, with the requested delay.
    Overloaded(Option<Duration>),
    /// Another 5xx, or no response.
    Failed(String),
}

/// Metadata of the object after the write.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Written {
    pub(super) uid: String,
    pub(super) resource_version: String,
    pub(super) generation: i64,
}

#[derive(Deserialize)]
struct Object {
    metadata: Written,
}

/// The outcome of a write of `part`.
pub(super) fn classify(part: Part, response: Result<Response, CallError>) -> Outcome {
    let response = match response {
        Ok(response) => response,
        Err(error @ CallError::Path(_)) => {
            return Outcome::Rejected {
                message: chain(&error),
                later: false,
            };
        }
        Err(error) => return Outcome::Failed(chain(&error)),
    };

    match response.status {
        // The body of a deletion is the object or a Status; both mean success.
        status if status.is_success() && part == Part::deletion => {
            Outcome::Done(Written::default())
        }
        status if status.is_success() => match response.object::<Object>() {
            Ok(object) => Outcome::Done(object.metadata),
            Err(error) => Outcome::Failed(chain(&error)),
        },
        StatusCode::NOT_FOUND => not_found(part, &response),
        StatusCode::CONFLICT => Outcome::Conflict,
        StatusCode::FORBIDDEN => forbidden(&response),
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => {
            Outcome::Overloaded(response.retry_after())
        }
        // The credentials are being replaced, or the API server is starting.
        StatusCode::UNAUTHORIZED | StatusCode::REQUEST_TIMEOUT => {
            Outcome::Failed(response.error_status().message)
        }
        status if status.is_client_error() => Outcome::Rejected {
            message: response.error_status().message,
            later: false,
        },
        _ => Outcome::Failed(response.error_status().message),
    }
}

fn not_found(part: Part, response: &Response) -> Outcome {
    let error = response.error_status();
    if error.is_about_namespace() {
        return Outcome::Gone;
    }

    match (part, error.is_about_object()) {
        (Part::deletion, _) => Outcome::Done(Written::default()),
        (_, true) => Outcome::Gone,
        (_, false) => Outcome::NoSuchKind,
    }
}

/// 403 has three causes: RBAC, a terminating namespace, and admission (quotas, webhooks).
fn forbidden(response: &Response) -> Outcome {
    let error = response.error_status();
    if error.namespace_terminating() {
        return Outcome::Gone;
    }

    let verb = error
        .message
        .split_once(" cannot ")
        .and_then(|(_, rest)| rest.split_once(" resource "));

    match verb {
        Some((verb, _)) => {
            let mut verb = verb.to_owned();
            truncate(&mut verb, 32);
            Outcome::Forbidden { verb }
        }
        None => Outcome::Rejected {
            message: error.message,
            later: true,
        },
    }
}

fn chain(error: &CallError) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(inner) = source {
        text = format!("{text}: {inner}");
        source = inner.source();
    }
    truncate(&mut text, 512);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(part: Part, status: u16, body: &str) -> Outcome {
        let body = body.as_bytes().to_vec().into();
        classify(
            part,
            Ok(Response {
                status: StatusCode::from_u16(status).unwrap(),
                retry_after_header: None,
                body,
            }),
        )
    }

    #[test]
    fn errors_of_a_real_api_server_are_distinguished() {
        let rbac = r#"{"message":"services \"x\" is forbidden: User \"a\" cannot patch resource \"services\" in API group \"\" in the namespace \"n\"","reason":"Forbidden"}"#;
        assert_eq!(
            outcome(Part::object, 403, rbac),
            Outcome::Forbidden {
                verb: "patch".into()
            }
        );

        let terminating = r#"{"message":"forbidden: unable to create new content in namespace n because it is being terminated","details":{"causes":[{"reason":"NamespaceTerminating"}]}}"#;
        assert_eq!(outcome(Part::object, 403, terminating), Outcome::Gone);

        let quota = r#"{"message":"services \"x\" is forbidden: exceeded quota: q"}"#;
        assert!(matches!(
            outcome(Part::object, 403, quota),
            Outcome::Rejected { later: true, .. }
        ));
        assert_eq!(
            outcome(Part::object, 404, "404 page not found\n"),
            Outcome::NoSuchKind
        );

        let gone = r#"{"message":"serviceimports.multicluster.x-k8s.io \"x\" not found","details":{"name":"x","kind":"serviceimports"}}"#;
        assert_eq!(outcome(Part::status, 404, gone), Outcome::Gone);
        assert_eq!(
            outcome(Part::deletion, 404, gone),
            Outcome::Done(Written::default())
        );

        let invalid =
            r#"{"message":"ServiceImport is invalid: spec.ports: Required","reason":"Invalid"}"#;
        assert!(matches!(
            outcome(Part::object, 422, invalid),
            Outcome::Rejected { later: false, .. }
        ));

        let slow = r#"{"details":{"retryAfterSeconds":3}}"#;
        assert_eq!(
            outcome(Part::object, 429, slow),
            Outcome::Overloaded(Some(Duration::from_secs(3)))
        );
        assert!(matches!(
            outcome(Part::object, 500, "oops"),
            Outcome::Failed(_)
        ));
    }

    #[test]
    fn successful_write_returns_the_metadata() {
        let body =
            r#"{"metadata":{"uid":"u","resourceVersion":"7","generation":2,"managedFields":[]}}"#;

        let written = Written {
            uid: "u".into(),
            resource_version: "7".into(),
            generation: 2,
        };

        assert_eq!(outcome(Part::object, 201, body), Outcome::Done(written));
        assert!(matches!(
            outcome(Part::object, 200, "{"),
            Outcome::Failed(_)
        ));
    }
}
