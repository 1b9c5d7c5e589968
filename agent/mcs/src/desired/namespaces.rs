//! The namespaces that the agent may create for imports.

use agent_objects::service_labels::is_reserved;
use federation_model::Namespace;
use serde::Deserialize;

/// The name of a namespace, or the beginning of names followed by `*`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum NamespacePattern {
    Name(Namespace),
    Prefix(String),
}

impl NamespacePattern {
    /// A prefix never matches the namespaces of the platform.
    pub(super) fn matches(&self, namespace: &Namespace) -> bool {
        match self {
            Self::Name(name) => name == namespace,
            Self::Prefix(prefix) => {
                namespace.as_str().starts_with(prefix) && !is_reserved(namespace)
            }
        }
    }
}

impl TryFrom<String> for NamespacePattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let pattern = match text.strip_suffix('*') {
            Some(prefix) => format!("{prefix}x")
                .parse::<Namespace>()
                .map(|_| Self::Prefix(prefix.to_owned())),
            None => text.parse().map(Self::Name),
        };

        pattern.map_err(|_| format!("{text:?} is neither a namespace nor a prefix such as team-*"))
    }
}
