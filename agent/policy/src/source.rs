//! Where a part of the configuration comes from.

use std::fmt;
use std::sync::Arc;

/// A Kubernetes resource. Written as `VirtualService shop/reviews`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source {
    /// The kind of the resource.
    pub kind: &'static str,
    /// `namespace/name`.
    pub key: Arc<str>,
}

impl Source {
    /// The resource of a kind with the key `namespace/name`.
    pub fn new(kind: &'static str, key: impl fmt::Display) -> Self {
        Self {
            kind,
            key: key.to_string().into(),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.key)
    }
}
