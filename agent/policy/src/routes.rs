//! HTTP routes for a service, and the resource that contains them.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::num::NonZeroU16;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use crate::{Action, HttpMatch, Path, ServiceRef, Text};

/// What one resource says about HTTP requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpRoutes {
    /// The services whose requests follow the rules.
    pub parents: Vec<Parent>,
    /// The clients to which the rules apply.
    pub clients: Clients,
    pub rules: Vec<HttpRule>,
    /// Which rule applies if several match.
    pub order: Order,
    /// When the resource was created, in RFC 3339. Older ones take precedence.
    pub created: String,
}

/// A service whose requests follow rules.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parent {
    pub service: ServiceRef,
    /// `None`: all ports.
    pub port: Option<NonZeroU16>,
}

/// The clients to which rules apply.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Clients {
    #[default]
    All,
    /// Those in these namespaces.
    In(BTreeSet<Namespace>),
}

impl Clients {
    /// The namespaces that it lists; none for [`Self::All`].
    pub fn listed(&self) -> impl Iterator<Item = &Namespace> {
        let listed = if let Self::In(namespaces) = self {
            Some(namespaces)
        } else {
            None
        };
        listed.into_iter().flatten()
    }

    /// Those of them that are in a namespace. `None`: in any.
    #[must_use]
    pub fn within(self, namespace: Option<&Namespace>) -> Self {
        match namespace {
            None => self,
            Some(only) if self.includes(Some(only.as_str())) => Self::In([only.clone()].into()),
            Some(_) => Self::In(BTreeSet::new()),
        }
    }

    /// Whether it includes a client in `namespace`. A client without a namespace is only in
    /// [`Self::All`].
    pub fn includes(&self, namespace: Option<&str>) -> bool {
        match self {
            Self::All => true,
            Self::In(namespaces) => namespaces.iter().any(|one| Some(one.as_str()) == namespace),
        }
    }
}

/// Which rule of a resource applies if several match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// The first one.
    AsWritten,
    /// The most specific one, as the Gateway API defines it.
    MostSpecific,
}

/// An HTTP route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpRule {
    /// The name that the resource gives it.
    pub name: Option<String>,
    /// It applies if one of them matches. Empty: to all requests.
    pub matches: Vec<HttpMatch>,
    /// What happens then.
    pub action: Action,
}

/// Sorts rules by the precedence of the Gateway API: the smallest first.
pub type Precedence = (
    Reverse<(u8, usize)>,
    Reverse<bool>,
    Reverse<usize>,
    Reverse<usize>,
);

impl HttpMatch {
    /// The precedence of the Gateway API: an exact path, the longest prefix, a method, more
    /// headers, more query parameters. It leaves open where regular expressions are.
    pub fn precedence(&self) -> Precedence {
        let path = match &self.path {
            Some(Path::Text(Text::Exact(path))) => (2, path.len()),
            Some(Path::Text(Text::Regex(path))) => (1, path.as_str().len()),
            Some(Path::Text(Text::Prefix(path)) | Path::Segments(path)) => {
                (0, path.trim_end_matches('/').len())
            }
            None => (0, 0),
        };

        (
            Reverse(path),
            Reverse(self.method.is_some()),
            Reverse(self.headers.len()),
            Reverse(self.query.len()),
        )
    }
}
