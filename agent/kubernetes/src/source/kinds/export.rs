//! ServiceExports: what users export, and the status that the controller writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_mcs::{crd, parse};
use agent_objects::service_labels::KnownExport;
use agent_objects::{Document, Finding, Kind, ObjectKey, Resource, ServiceExport, decode};

use super::put;
use super::{Insert, WatchedKind};
use crate::source::index::{Index, Touched};

pub(in crate::source) struct ServiceExports;

impl WatchedKind for ServiceExports {
    fn resource(&self) -> &Resource {
        &ServiceExport::RESOURCE
    }

    fn decode(&self, document: &Document<'_>) -> Result<Insert, Finding> {
        let export = Arc::new(decode::<ServiceExport>(document)?);
        let observed = parse::export(&document.parse_fast::<crd::ServiceExport>()?);

        Ok(Box::new(move |index| {
            let Some((id, object)) = observed else {
                return Touched::default();
            };

            // An export ends when its deletion is requested, whatever its finalizers wait for.
            let local = if object.deleting {
                index.labels.inventory.set_export(&id, None);
                index.local.remove_export(&id)
            } else {
                let known = KnownExport {
                    export: Arc::clone(&export),
                    is_generated: object.managed,
                };
                index.labels.inventory.set_export(&id, Some(known));
                index.local.set_export(id.clone(), export)
            };

            Touched {
                local,
                observed: put(&mut index.observed.exports, id, object),
                ..Touched::default()
            }
        }))
    }

    fn remove(&self, key: &ObjectKey, index: &mut Index) -> Touched {
        let Some(id) = key.service_id() else {
            return Touched::default();
        };

        index.labels.inventory.set_export(&id, None);
        let observed = index.observed.exports.remove(&id).is_some();
        Touched {
            local: index.local.remove_export(&id),
            observed,
            ..Touched::default()
        }
    }

    fn keys(&self, index: &Index) -> BTreeSet<ObjectKey> {
        let ids = index
            .local
            .objects()
            .exports
            .keys()
            .chain(index.observed.exports.keys());
        ids.map(ObjectKey::from).collect()
    }

    fn count(&self, index: &Index) -> usize {
        index.observed.exports.len()
    }
}
