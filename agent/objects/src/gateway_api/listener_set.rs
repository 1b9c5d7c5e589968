//! `ListenerSet`: listeners that are added to a Gateway.

use serde::{Deserialize, Serialize};

use super::ParentRef;
use super::listener::Listener;
use super::resource;
use crate::list::vec;
use crate::{Document, Finding, Kind, ObjectState, Resource};

/// A ListenerSet.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ListenerSet {
    /// What its author wants.
    pub spec: ListenerSetSpec,
    /// For its status.
    pub state: ObjectState,
}

/// `ListenerSetSpec`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ListenerSetSpec {
    /// The Gateway.
    pub parent_ref: ParentRef,
    #[serde(deserialize_with = "vec::<_, _, 64>")]
    pub listeners: Vec<Listener>,
}

impl Kind for ListenerSet {
    const RESOURCE: Resource = resource("ListenerSet", "ListenerSets", &["v1"]);

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        Ok(Self {
            spec: document.spec()?,
            state: ObjectState::read(document)?,
        })
    }
}
