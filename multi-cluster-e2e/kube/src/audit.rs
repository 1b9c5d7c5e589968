//! Reads the audit log of an API server: one JSON object per line.

use std::path::Path;

use anyhow::Context;
use serde::Deserialize;

/// A position in an audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuditMark {
    bytes: usize,
}

impl AuditMark {
    /// The beginning of the log.
    pub const BEGINNING: Self = Self { bytes: 0 };
}

/// An answered request (`audit.k8s.io/v1`, level Metadata).
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AuditEvent {
    /// `get`, `list`, `watch`, `create`, `update`, `patch`, `delete`, `deletecollection`.
    pub verb: String,
    /// The path and the query.
    #[serde(default, rename = "requestURI")]
    pub request_uri: String,
    /// The user that sent the request.
    pub user: AuditUser,
    /// The client's User-Agent.
    #[serde(default)]
    pub user_agent: String,
    /// The requested object. Absent for requests such as `/readyz`.
    #[serde(default)]
    pub object_ref: Option<ObjectRef>,
    #[serde(default)]
    pub response_status: Option<ResponseStatus>,
}

/// The user of a request.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct AuditUser {
    /// The user name.
    pub username: String,
}

/// The requested object.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ObjectRef {
    /// The resource, such as `serviceimports`.
    pub resource: String,
    /// The subresource, such as `status`.
    pub subresource: String,
    /// The namespace. Empty for cluster-scoped objects.
    pub namespace: String,
    /// The object name. Empty for lists and for generated names.
    pub name: String,
}

/// The response to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub struct ResponseStatus {
    /// The HTTP status.
    #[serde(default)]
    pub code: u16,
}

impl AuditEvent {
    /// Whether the request changes objects.
    pub fn is_write(&self) -> bool {
        ["create", "update", "patch", "delete", "deletecollection"].contains(&self.verb.as_str())
            && !self.is_review()
    }

    /// Reviews of tokens and of access are created, but not stored.
    fn is_review(&self) -> bool {
        self.object_ref
            .as_ref()
            .is_some_and(|object| object.resource.ends_with("reviews"))
    }

    /// One line, such as `patch serviceimports/status demo/echo 200`.
    pub fn brief(&self) -> String {
        let object = self.object_ref.clone().unwrap_or_default();
        let slash = if object.subresource.is_empty() {
            ""
        } else {
            "/"
        };

        let code = self.response_status.map_or(0, |status| status.code);
        format!(
            "{} {}{slash}{} {}/{} {code}",
            self.verb, object.resource, object.subresource, object.namespace, object.name
        )
    }
}

/// The present end of the log.
pub(crate) fn mark(log: &Path) -> anyhow::Result<AuditMark> {
    let text = std::fs::read(log).with_context(|| {
        format!(
            "cannot read the audit log {}: start the API server with `audit: true`",
            log.display()
        )
    })?;

    // A partial last line belongs to the events after the mark.
    let bytes = text
        .iter()
        .rposition(|byte| *byte == b'\n')
        .map_or(0, |last| last + 1);
    Ok(AuditMark { bytes })
}

/// The events after `since`, without a partial last line.
pub(crate) fn since(log: &Path, since: &AuditMark) -> anyhow::Result<Vec<AuditEvent>> {
    let text = std::fs::read(log).with_context(|| {
        format!(
            "cannot read the audit log {}: start the API server with `audit: true`",
            log.display()
        )
    })?;

    let text = text
        .get(since.bytes..)
        .context("the audit log is shorter than the mark")?;
    events(&String::from_utf8_lossy(text))
}

fn events(text: &str) -> anyhow::Result<Vec<AuditEvent>> {
    let whole = text
        .rfind('\n')
        .and_then(|last| text.get(..last))
        .unwrap_or_default();
    let parse = |line: &str| {
        serde_json::from_str(line).with_context(|| format!("cannot parse the audit event: {line}"))
    };
    whole.lines().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATCH: &str = r#"{"verb":"patch","user":{"username":"agent"},"objectRef":{"resource":"serviceimports","subresource":"status","namespace":"demo","name":"echo"},"responseStatus":{"code":200}}"#;

    #[test]
    fn partial_last_line_is_ignored() {
        let found = events(&format!("{PATCH}\n{{\"verb\":\"ge")).unwrap();
        assert_eq!(
            found.iter().map(AuditEvent::brief).collect::<Vec<_>>(),
            ["patch serviceimports/status demo/echo 200"]
        );
        assert_eq!(events("").unwrap(), []);
    }

    #[test]
    fn only_stored_changes_are_writes() {
        let is_write = |verb: &str, resource: &str| {
            let line = PATCH
                .replace("\"patch\"", &format!("\"{verb}\""))
                .replace("serviceimports", resource);
            events(&format!("{line}\n")).unwrap().remove(0).is_write()
        };

        assert!(
            is_write("patch", "services")
                && is_write("create", "events")
                && is_write("delete", "serviceimports")
        );
        assert!(!is_write("watch", "services") && !is_write("create", "tokenreviews"));
    }
}
