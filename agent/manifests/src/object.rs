//! From the documents of a file to objects, validated as the API server would.

mod object_type;
mod unreadable;

use std::fmt;

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{
    AnyKind, AnyObject, Document, FieldPath, Finding, ObjectKey, Step, Verdict, fail_closed,
    fails_closed, fields,
};
use agent_policy::ClusterDomain;
use agent_translate::analysis::unapplied;
use serde_json::Value;

use self::object_type::{Type, type_of};
use crate::limits;
use crate::yaml::{self, Diagnostic, Node, Position};

/// One object of a file.
#[derive(Debug, Clone)]
pub struct Found {
    pub(crate) position: Position,
    pub(crate) id: ObjectId,
    pub(crate) object: AnyObject,
    /// Whether it can set a limit, and so applies although its file is invalid.
    pub fails_closed: bool,
    /// The document, if other objects can show errors in its fields.
    pub(crate) document: Option<Node>,
}

/// Kind, namespace and name: unique in a cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObjectId {
    pub(crate) kind: &'static str,
    pub(crate) key: ObjectKey,
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.key)
    }
}

/// All documents of a file.
#[derive(Debug, Default)]
pub struct Contents {
    /// The valid ones.
    pub objects: Vec<Found>,
    /// For each invalid or unsupported security policy or limit, one that fails closed.
    pub replacements: Vec<Found>,
    /// If there are any, the file is invalid.
    pub errors: Vec<Diagnostic>,
    /// Objects and fields that the agent does not use, although they can be valid.
    pub warnings: Vec<Diagnostic>,
}

impl Contents {
    /// Reads every document of a file.
    pub fn of(documents: &[Node], cluster_domain: &ClusterDomain) -> Self {
        let mut contents = Self::default();
        for document in documents {
            contents.add(document, document, &FieldPath::default(), cluster_domain);
        }
        contents.errors.truncate(limits::MAX_PROBLEMS_PER_FILE);
        contents.warnings.truncate(limits::MAX_PROBLEMS_PER_FILE);
        contents
    }

    /// Reads a file.
    pub fn parse(bytes: &[u8], cluster_domain: &ClusterDomain) -> Self {
        match yaml::documents(bytes) {
            Ok(documents) => Self::of(&documents, cluster_domain),
            // Without its zero bytes, UTF-16 is readable enough.
            Err(error) => Self {
                replacements: unreadable::deny_all(
                    &String::from_utf8_lossy(bytes).replace('\0', ""),
                ),
                ..error.into()
            },
        }
    }

    /// The objects and replacements.
    pub fn into_objects(self) -> Vec<Found> {
        [self.objects, self.replacements].concat()
    }

    /// The objects, and all problems of the file `name`.
    pub fn into_parts(self, name: &str) -> (Vec<Found>, Vec<Problem>) {
        let problems = |errors: Vec<Diagnostic>, severity| {
            errors
                .into_iter()
                .map(move |error| error.into_problem(severity, name))
        };

        let errors = problems(self.errors, Severity::Error);
        (
            self.objects,
            errors
                .chain(problems(self.warnings, Severity::Warning))
                .collect(),
        )
    }

    /// Reads `node`: a whole document, or an item of a List at `base`.
    fn add(
        &mut self,
        document: &Node,
        node: &Node,
        base: &FieldPath,
        cluster_domain: &ClusterDomain,
    ) {
        for Finding { field, message, .. } in unapplied::check_metadata(&as_stored(node)) {
            self.warnings.push(Diagnostic {
                reason: Reason::MetadataIgnored,
                ..Diagnostic::at(document, &base.clone().join(field), message)
            });
        }

        let read = match type_of(node) {
            Ok(Type::Object(kind)) => {
                let value = as_stored(node);
                let ignored = fields::ignored(&value)
                    .into_iter()
                    .map(|finding| Diagnostic {
                        reason: Reason::FieldIgnored,
                        ..Diagnostic::at(
                            document,
                            &base.clone().join(finding.field),
                            finding.message,
                        )
                    });

                read(kind, node, value, cluster_domain)
                    .inspect(|_| self.warnings.extend(ignored))
                    .inspect_err(|finding| {
                        if finding.verdict != Verdict::Unused {
                            let replacement = fail_closed(&kind.resource, &as_stored(node));
                            self.replacements
                                .extend(replacement.and_then(|value| {
                                    read(kind, node, value, cluster_domain).ok()
                                }));
                        }
                    })
            }
            Ok(Type::List(items)) => {
                for (index, item) in items.iter().enumerate() {
                    self.add(
                        document,
                        item,
                        &base.clone().key("items").index(index),
                        cluster_domain,
                    );
                }
                return;
            }
            Ok(Type::Unused(reason, message)) => {
                // A misspelled kind or API must not end the limits of a FailoverPolicy.
                if reason == Reason::NotSupported {
                    self.replacements
                        .extend(unreadable::keep_local(&node.to_json().to_string()));
                }

                let kind = base.clone().key("kind");
                self.warnings.push(Diagnostic {
                    reason,
                    ..Diagnostic::at(document, &kind, message)
                });
                return;
            }
            Err(finding) => {
                self.replacements
                    .extend(unreadable::deny_all(&node.to_json().to_string()));
                Err(finding)
            }
        };

        match read {
            Ok(found) => self.objects.push(found),
            Err(Finding {
                field,
                message,
                verdict,
            }) => {
                let error = Diagnostic::at(document, &base.clone().join(field), message);

                match verdict {
                    Verdict::Invalid => self.errors.push(error),
                    // Users expect an effect of each Istio resource.
                    _ if node
                        .get("apiVersion")
                        .and_then(Node::text)
                        .is_some_and(|api| api.contains(".istio.io/")) =>
                    {
                        self.warnings.push(Diagnostic {
                            reason: Reason::NotSupported,
                            ..error
                        })
                    }
                    Verdict::Unsupported => self.warnings.push(error),
                    Verdict::Unused => self.warnings.push(Diagnostic {
                        reason: Reason::NotRead,
                        ..error
                    }),
                }
            }
        }
    }
}

/// The object as the API server stores it: a label or an annotation without a value is empty.
fn as_stored(node: &Node) -> Value {
    let mut object = node.to_json();
    for pointer in ["/metadata/annotations", "/metadata/labels"] {
        let entries = object
            .pointer_mut(pointer)
            .and_then(Value::as_object_mut)
            .into_iter()
            .flatten();
        for (_, value) in entries.filter(|(_, value)| value.is_null()) {
            *value = Value::from("");
        }
    }

    object
}

/// The kinds in which other objects can show an error.
const COMPARED_KINDS: [&str; 17] = [
    "Gateway",
    "ServiceExport",
    "FailoverPolicy",
    "TrafficOverride",
    "RateLimitPolicy",
    "EnvoyFilter",
    "PeerAuthentication",
    "VirtualService",
    "DestinationRule",
    "HTTPRoute",
    "GRPCRoute",
    "ServiceEntry",
    "Istio Gateway",
    "AuthorizationPolicy",
    "RequestAuthentication",
    "Telemetry",
    "Service",
];

fn read(
    kind: &AnyKind,
    node: &Node,
    mut value: Value,
    cluster_domain: &ClusterDomain,
) -> Result<Found, Finding> {
    let fails_closed = fails_closed(&kind.resource);

    loop {
        match decode(kind, &value, cluster_domain) {
            Ok((key, object)) => {
                let kind = kind.resource.title();
                let document = if COMPARED_KINDS.contains(&kind) {
                    Some(node.clone())
                } else {
                    None
                };

                return Ok(Found {
                    position: node.position,
                    id: ObjectId { kind, key },
                    object,
                    fails_closed,
                    document,
                });
            }
            Err(finding) if finding.message.ends_with("expected a boolean") => {
                if !convert_booleans(&mut value, finding.field.steps()) {
                    return Err(finding);
                }
            }
            Err(finding) => return Err(finding),
        }
    }
}

fn decode(
    kind: &AnyKind,
    value: &Value,
    cluster_domain: &ClusterDomain,
) -> Result<(ObjectKey, AnyObject), Finding> {
    let mut document = Document::from_value(value)?.with_cluster_domain(cluster_domain);
    if kind.resource.namespaced {
        document = document.with_default_namespace();
    }
    let object = (kind.decode)(&document)?;
    Ok((document.key().clone(), object))
}

/// Converts the words that YAML 1.1 has for booleans, such as `yes`, at `path` and at the same
/// place in all other items of the lists on the way. `kubectl` accepts them. Returns whether there
/// was one.
fn convert_booleans(value: &mut Value, path: &[Step]) -> bool {
    match path.split_first() {
        None => {
            let boolean = match value.as_str().map(str::to_lowercase).as_deref() {
                Some("yes" | "y" | "on") => true,
                Some("no" | "n" | "off") => false,
                _ => return false,
            };
            *value = Value::Bool(boolean);
            true
        }
        Some((Step::Key(key), rest)) => value
            .get_mut(key)
            .is_some_and(|value| convert_booleans(value, rest)),
        Some((Step::Index(_), rest)) => {
            let mut is_converted = false;
            for item in value.as_array_mut().into_iter().flatten() {
                is_converted |= convert_booleans(item, rest);
            }
            is_converted
        }
    }
}

impl From<Diagnostic> for Contents {
    /// A file that cannot be read.
    fn from(error: Diagnostic) -> Self {
        Self {
            errors: vec![error],
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests;
