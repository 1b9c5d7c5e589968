//! The encoded form of a list, in which endpoints refer to their class by its index.

use std::collections::HashMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{EndpointClass, EndpointId, EndpointList, EndpointState, ListedEndpoint};
use crate::ids::{PortName, Zone};

#[derive(Serialize, Deserialize)]
pub(super) struct Table {
    classes: Vec<Arc<EndpointClass>>,
    endpoints: Vec<Row>,
}

/// A tuple, because field names would take most of the space.
type Row = (
    EndpointId,
    usize,
    EndpointState,
    Option<Zone>,
    Option<PortName>,
);

impl EndpointList {
    /// The distinct classes, and the index of each endpoint's class. Equal lists have equal
    /// results.
    pub fn indexed(&self) -> (Vec<&Arc<EndpointClass>>, Vec<usize>) {
        let mut classes = Vec::new();
        let mut known = HashMap::new();
        let indexes = self.0.values().map(|ListedEndpoint { class, .. }| {
            *known.entry(Arc::as_ptr(class)).or_insert_with(|| {
                classes.push(class);
                classes.len() - 1
            })
        });

        let indexes = indexes.collect();
        (classes, indexes)
    }
}

impl From<EndpointList> for Table {
    fn from(list: EndpointList) -> Self {
        let (classes, indexes) = list.indexed();
        let rows = list.0.iter().zip(indexes);
        Self {
            classes: classes.into_iter().cloned().collect(),
            endpoints: rows
                .map(|((id, it), class)| {
                    (*id, class, it.state, it.zone.clone(), it.hostname.clone())
                })
                .collect(),
        }
    }
}

impl TryFrom<Table> for EndpointList {
    type Error = &'static str;

    fn try_from(Table { classes, endpoints }: Table) -> Result<Self, Self::Error> {
        let endpoints = endpoints
            .into_iter()
            .map(|(id, class, state, zone, hostname)| {
                let class = classes
                    .get(class)
                    .cloned()
                    .ok_or("an endpoint has an unknown class")?;

                Ok((
                    id,
                    ListedEndpoint {
                        state,
                        zone,
                        hostname,
                        class,
                    },
                ))
            });

        endpoints.collect()
    }
}
