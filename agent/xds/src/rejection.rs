//! What an Envoy rejects, and the Kubernetes resources that it comes from.

mod registry;
mod sources;

use std::fmt;

use crate::resource::ResourceType;

pub use self::registry::{ByResource, RejectedResources, Reporter};
pub(crate) use self::sources::explain;

/// An xDS resource that an Envoy rejects, or a part that is left out of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rejection {
    /// The type of the resource.
    pub kind: ResourceType,
    pub name: String,
    /// The source of the left-out routes, or the name of the left-out filter chain.
    pub part: Option<String>,
    /// Envoy's error.
    pub error: String,
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            kind,
            name,
            part,
            error,
        } = self;

        match (kind, part) {
            (ResourceType::Listener, Some(chain)) => {
                write!(f, "refuses connections to {chain}: {error}")
            }
            (_, Some(_)) => write!(f, "runs without these routes: {error}"),
            (ResourceType::Extension, None) if crate::security::is_check(name) => {
                write!(
                    f,
                    "rejects the filter {name}, and denies all clients until their policies change: {error}"
                )
            }
            (_, None) => write!(f, "rejects {name} ({}): {error}", kind.short_name()),
        }
    }
}
