//! The state of a source of objects: what it has read, and what is wrong with it.

mod reason;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use federation_model::printable;
use serde::{Serialize, Serializer};

pub use self::reason::Reason;
use crate::{FieldPath, LocalObjects, ObjectKey, Resource};

/// The last valid objects and the current problems.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SourceState {
    /// The objects in use. While a file is invalid, the objects of its last valid version stay.
    pub objects: LocalObjects,
    /// Current problems, by file and line, or by object.
    pub problems: Vec<Problem>,
    /// Whether the source has been read since the start. Until then, empty `objects` mean
    /// "unknown".
    pub loaded: bool,
    /// The versions of all resources of Isthmus and Istio, also of invalid ones.
    pub generations: Arc<Generations>,
}

/// Resources by kind and key. Empty for files.
pub type Generations = BTreeMap<(&'static Resource, ObjectKey), Generation>;

/// The version of a resource that its conditions describe.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(default)]
pub struct Generation {
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.generation`.
    pub generation: i64,
}

impl SourceState {
    /// Whether the source was read and has no errors. Warnings are allowed.
    pub fn ok(&self) -> bool {
        self.loaded
            && self
                .problems
                .iter()
                .all(|problem| problem.severity == Severity::Warning)
    }
}

/// A problem and its location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// Whether the input is rejected or ignored.
    pub severity: Severity,
    /// The category.
    pub reason: Reason,
    /// File name in the directory, or the directory itself. Empty if the source is an API server.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub file: String,
    /// What it is about, if the source is an API server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<Subject>,
    /// Line in the file, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// Column in characters, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<u64>,
    /// Path of the field: `spec.ports[0].port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<FieldPath>,
    /// What is wrong.
    pub message: String,
}

/// What a problem in an API server is about. As text, `ServiceExport demo/echo` or `Nodes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// One object.
    Object(&'static Resource, ObjectKey),
    /// For example all objects of a kind.
    Other(String),
}

/// How severe a problem is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The input is invalid and its last valid state stays in use, or requests fail because of it.
    Error,
    /// The input is ignored on purpose, or the problem has no effect yet.
    Warning,
}

impl Problem {
    /// A label or an annotation that has no effect.
    pub fn ignored_metadata(
        kind: &'static Resource,
        key: ObjectKey,
        finding: crate::Finding,
    ) -> Self {
        Self::in_field(
            Severity::Warning,
            Reason::MetadataIgnored,
            kind,
            key,
            finding.field,
            finding.message,
        )
    }

    /// Whether a security policy is not enforced as written.
    pub fn concerns_security(&self) -> bool {
        matches!(&self.object, Some(Subject::Object(kind, _)) if crate::is_security_policy(kind))
            && (self.severity == Severity::Error
                || matches!(
                    self.reason,
                    Reason::NotRootNamespace | Reason::UdpUnprotected
                ))
    }

    /// Whether a resource or a file does not apply as it is written.
    pub fn means_ignored(&self) -> bool {
        // Istio's policies often select workloads that are scaled to zero, or run elsewhere.
        let selects_nothing = self.reason == Reason::SelectsNothing
            && self
                .resource()
                .is_some_and(|(kind, _)| kind.is_of_isthmus());
        let is_ignored = self.severity == Severity::Error
            || Reason::OF_IGNORED.contains(&self.reason)
            || selects_nothing;

        is_ignored && !matches!(self.object, Some(Subject::Other(_)))
    }

    /// The field, if it is known, and the message.
    pub fn cause(&self) -> String {
        match &self.field {
            Some(field) => format!("{field}: {}", self.message),
            None => self.message.clone(),
        }
    }

    /// Those of `current` that are not in `last`.
    pub fn added<'a>(
        current: &'a [Self],
        last: &[Self],
    ) -> impl Iterator<Item = &'a Self> + use<'a> {
        let known: BTreeSet<String> = last.iter().map(Self::to_string).collect();
        current
            .iter()
            .filter(move |problem| !known.contains(&problem.to_string()))
    }

    /// A problem in a field of a resource.
    pub fn in_field(
        severity: Severity,
        reason: Reason,
        kind: &'static Resource,
        key: ObjectKey,
        field: FieldPath,
        message: String,
    ) -> Self {
        Self {
            field: Some(field),
            ..Self::of_object(severity, reason, Subject::Object(kind, key), message)
        }
    }

    /// The kind and key of its resource. `None` for a problem of a file or of a whole kind.
    pub fn resource(&self) -> Option<(&'static Resource, &ObjectKey)> {
        match self.object.as_ref()? {
            Subject::Object(kind, key) => Some((kind, key)),
            Subject::Other(_) => None,
        }
    }

    /// A problem of an object or a whole kind in an API server.
    pub fn of_object(
        severity: Severity,
        reason: Reason,
        object: impl Into<Subject>,
        message: impl Into<String>,
    ) -> Self {
        Self {
            severity,
            reason,
            file: String::new(),
            object: Some(object.into()),
            line: None,
            column: None,
            field: None,
            message: message.into(),
        }
    }
}

impl From<&str> for Subject {
    fn from(text: &str) -> Self {
        Self::Other(text.to_owned())
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Object(kind, key) => write!(f, "{} {key}", kind.title()),
            Self::Other(text) => f.write_str(text),
        }
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl fmt::Display for Problem {
    /// `demo.yaml:12:9: spec.ports[0].port: 0 is not a port number`, or the object in place of file
    /// and line. It is always one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.object {
            Some(object) => f.write_str(&printable::line(&object.to_string()))?,
            None => f.write_str(&printable::line(&self.file))?,
        }

        for position in [self.line, self.column].into_iter().flatten() {
            write!(f, ":{position}")?;
        }

        write!(f, ": {}", printable::line(&self.cause()))
    }
}
