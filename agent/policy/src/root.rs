//! The namespaces whose resources apply to the whole mesh.

use std::str::FromStr;

use federation_model::Namespace;
use federation_model::ids::InvalidId;

/// The system namespace, and those that an operator adds, such as `istio-system`. Where only one
/// resource can apply, an earlier namespace takes precedence.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RootNamespaces(Vec<Namespace>);

impl RootNamespaces {
    /// Whether it is a root namespace.
    pub fn contains(&self, namespace: &str) -> bool {
        self.iter().any(|root| root.as_str() == namespace)
    }

    /// All of them, by precedence.
    pub fn iter(&self) -> impl Iterator<Item = &Namespace> {
        self.0.iter()
    }

    /// The namespaces whose policies apply to the workloads of `namespace`, each once.
    pub fn with<'a>(&'a self, namespace: &'a Namespace) -> impl Iterator<Item = &'a str> {
        self.iter()
            .filter(move |root| *root != namespace)
            .chain([namespace])
            .map(Namespace::as_str)
    }
}

impl FromIterator<Namespace> for RootNamespaces {
    fn from_iter<I: IntoIterator<Item = Namespace>>(namespaces: I) -> Self {
        let mut roots = Vec::new();
        for namespace in namespaces {
            if !roots.contains(&namespace) {
                roots.push(namespace);
            }
        }
        Self(roots)
    }
}

impl FromStr for RootNamespaces {
    type Err = InvalidId;

    /// Parses names that are separated by commas.
    fn from_str(text: &str) -> Result<Self, InvalidId> {
        text.split(',').map(str::parse).collect()
    }
}
