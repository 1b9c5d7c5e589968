//! From the bytes of a file to documents that remember their positions, within bounds.

mod rewrite;
mod text;
mod tree;

use agent_objects::FieldPath;
use agent_objects::source_state::{Problem, Reason, Severity};
use serde_saphyr::{DuplicateKeyPolicy, Error, Options};

use crate::limits;

pub use rewrite::{rewrite, to_text};
pub use tree::Node;
pub(crate) use tree::Position;

/// Something wrong in a file, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diagnostic {
    pub(crate) reason: Reason,
    pub(crate) position: Option<Position>,
    pub(crate) field: Option<FieldPath>,
    pub(crate) message: String,
}

impl Diagnostic {
    /// In a field of a document.
    pub fn at(document: &Node, path: &FieldPath, message: impl ToString) -> Self {
        Self {
            reason: Reason::Field,
            position: Some(document.position_of(path)),
            field: (!path.steps().is_empty()).then(|| path.clone()),
            message: message.to_string(),
        }
    }

    /// In the file as a whole.
    pub fn whole(reason: Reason, message: impl ToString) -> Self {
        Self {
            reason,
            position: None,
            field: None,
            message: message.to_string(),
        }
    }

    /// The problem of this file.
    pub fn into_problem(self, severity: Severity, file: &str) -> Problem {
        Problem {
            severity,
            reason: self.reason,
            file: file.to_owned(),
            object: None,
            line: self.position.map(|position| position.line),
            column: self.position.map(|position| position.column),
            field: self.field,
            message: self.message,
        }
    }
}

/// The documents of a file, in order and without empty ones. Scalars have the types of YAML 1.1, as
/// for kubectl. Duplicate keys, deep nesting, too many nodes and anchors that expand too far are
/// errors.
pub fn documents(bytes: &[u8]) -> Result<Vec<Node>, Diagnostic> {
    let text = text::decode(bytes)?;

    let mut documents = Vec::new();
    for (first_line, part) in text::json_objects(&text).unwrap_or_else(|| vec![(0, &text)]) {
        let parsed: Result<Vec<Node>, Error> =
            serde_saphyr::from_multiple_with_options(part, options());
        let moved = |position: Position| Position {
            line: position.line + first_line,
            ..position
        };

        let parsed = parsed.map_err(|error| {
            let diagnostic = diagnostic(&error);
            Diagnostic {
                position: diagnostic.position.map(moved),
                ..diagnostic
            }
        })?;

        documents.extend(
            parsed
                .into_iter()
                .filter(|document| !document.is_null())
                .map(|document| document.below(first_line)),
        );
    }

    Ok(documents)
}

fn options() -> Options {
    serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_documents: limits::MAX_DOCUMENTS,
            max_nodes: limits::MAX_NODES,
            // A list or a map is one node and two events.
            max_events: 2 * limits::MAX_NODES,
            max_total_scalar_bytes: usize::try_from(limits::MAX_FILE_BYTES).unwrap_or(usize::MAX),
            max_depth: limits::MAX_DEPTH,
            flow_nesting_limit: limits::MAX_DEPTH,
            max_anchors: limits::MAX_ANCHORS,
            max_aliases: limits::MAX_ANCHORS,
            max_merge_keys: limits::MAX_ANCHORS,
            // Users refer to one anchor in each of many objects.
            enforce_alias_anchor_ratio: false,
            max_recorded_anchor_events: limits::MAX_REPLAYED,
        },
        alias_limits: serde_saphyr::alias_limits! {
            max_total_replayed_events: limits::MAX_REPLAYED,
        },
        duplicate_keys: DuplicateKeyPolicy::Error,
        legacy_octal_numbers: true,
        // Otherwise, the parser rejects more than 32 lines of comments after a key.
        emit_comments: false,
        with_snippet: false,
    }
}

fn diagnostic(error: &Error) -> Diagnostic {
    let position = error.location().map(|at| Position {
        line: at.line(),
        column: at.column(),
    });

    // An error inside an alias is reported without the alias around it.
    let mut inner = error.without_snippet();
    while let Error::AliasError { error, .. } = inner {
        inner = error.without_snippet();
    }

    let mut message = inner
        .to_string()
        .lines()
        .next()
        .unwrap_or_default()
        .to_owned();

    // The position is a field of its own.
    if let Some(at) = message.find(" at line ") {
        message.truncate(at);
    }

    match inner {
        Error::Budget { .. }
        | Error::AliasReplayLimitExceeded { .. }
        | Error::AliasExpansionLimitExceeded { .. } => {
            let message = format!("too complex, or anchors that multiply: {message}");
            Diagnostic {
                reason: Reason::TooComplex,
                position,
                field: None,
                message,
            }
        }
        _ => Diagnostic {
            reason: Reason::Syntax,
            position,
            field: None,
            message,
        },
    }
}

#[cfg(test)]
mod tests;
