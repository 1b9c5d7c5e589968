//! `ReferenceGrant`: which objects of other namespaces can refer to those of its own.

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::resource;
use crate::list::vec;
use crate::{Document, Finding, Kind, Resource};

/// A ReferenceGrant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReferenceGrant {
    #[serde(deserialize_with = "vec::<_, _, 16>")]
    from: Vec<From>,
    #[serde(deserialize_with = "vec::<_, _, 16>")]
    to: Vec<To>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct From {
    group: String,
    kind: String,
    namespace: Namespace,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct To {
    group: String,
    kind: String,
    name: Option<String>,
}

impl ReferenceGrant {
    /// Whether objects of the kind `from`, which is a group and a kind, can refer from `namespace`
    /// to the object `to` of the kind `to_kind` in the namespace of the grant.
    pub fn allows(
        &self,
        from: (&str, &str),
        namespace: &Namespace,
        to_kind: (&str, &str),
        to: &str,
    ) -> bool {
        self.from.iter().any(|one| {
            (one.group.as_str(), one.kind.as_str()) == from && one.namespace == *namespace
        }) && self.to.iter().any(|one| {
            let is_named = one
                .name
                .as_deref()
                .is_none_or(|name| name.is_empty() || name == to);
            (one.group.as_str(), one.kind.as_str()) == to_kind && is_named
        })
    }
}

impl Kind for ReferenceGrant {
    const RESOURCE: Resource = resource("ReferenceGrant", "ReferenceGrants", &["v1", "v1beta1"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        document.spec()
    }
}
