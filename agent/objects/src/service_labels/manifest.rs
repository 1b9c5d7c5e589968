//! Fills an inventory from manifests, from the output of `kubectl get`, or from an admission review.

use std::sync::Arc;

use federation_model::{Namespace, ServiceId};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;
use serde_json::Value;

use super::evidence::{self, Evidence};
use super::{KnownExport, LabelInventory, Labels, is_applied_by_user};
use crate::{Document, Finding, Kind, Resource, ServiceExport};

/// The label and the value of the objects that the agent writes.
const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "isthmus");

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Header {
    api_version: String,
    kind: String,
    metadata: ObjectMeta,
}

impl Header {
    fn is(&self, resource: &Resource) -> bool {
        let (group, _version) = self.api_version.split_once('/').unwrap_or_default();
        (group, self.kind.as_str()) == (resource.group, resource.kind)
    }

    fn is_written_by_agent(&self) -> bool {
        let mut labels = self.metadata.labels.iter().flatten();
        labels.any(|(key, value)| (key.as_str(), value.as_str()) == MANAGED_BY)
    }
}

impl LabelInventory {
    /// Adds an object, or replaces the one of the same name. Returns the Services whose labels it
    /// sets: itself, or those of a namespace. Other kinds and invalid objects are ignored.
    pub fn add_object(&mut self, object: &Value) -> Vec<ServiceId> {
        self.try_add_object(object).unwrap_or_default()
    }

    fn try_add_object(&mut self, object: &Value) -> Result<Vec<ServiceId>, Finding> {
        let mut document = Document::from_value(object)?;
        let header: Header = document.parse()?;

        if header.is(&Namespace::RESOURCE) {
            let name = Namespace::decode(&document)?;
            let labels = Labels::read(&header.metadata.labels.unwrap_or_default());
            self.set_namespace(&name, labels);
            return Ok(self.services_in(name.as_str()).cloned().collect());
        }

        if let Some(kind) = evidence::KINDS.into_iter().find(|kind| header.is(kind)) {
            if kind.namespaced {
                document = document.with_default_namespace();
            }
            self.set_evidence(kind, document.key(), Evidence::decode(kind, &document)?);
            return Ok(Vec::new());
        }

        let document = document.with_default_namespace();
        if header.is(&Service::RESOURCE) && !header.is_written_by_agent() {
            let id = document.service_id()?;
            self.set_service(&id, Some(Arc::new(Service::decode(&document)?)));
            return Ok(vec![id]);
        }

        if header.is(&ServiceExport::RESOURCE) {
            let export = KnownExport {
                export: Arc::new(ServiceExport::decode(&document)?),
                is_generated: header.is_written_by_agent() && !is_applied_by_user(&header.metadata),
            };
            self.set_export(&document.service_id()?, Some(export));
        }
        Ok(Vec::new())
    }
}
