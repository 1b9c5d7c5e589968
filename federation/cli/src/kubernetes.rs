//! The fields of Kubernetes objects that the CLI reads. A missing field is empty, as the API server
//! omits empty fields. Objects that the CLI copies stay JSON, so that they lose no field.

mod network;
mod workloads;

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

pub(crate) use self::network::{
    EndpointSlice, LoadBalancerIngress, NetworkPolicy, Service, ServiceImport, ServicePort,
};
pub(crate) use self::workloads::{ContainerStatus, Node, Pod, Workload};
use crate::failure::{Failure, Kind};
use crate::json::{decode, decode_lossy};

/// An object of any kind. Without parameters, only its kind and metadata are decoded.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Object<Spec = IgnoredAny, Status = IgnoredAny> {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) metadata: Metadata,
    pub(crate) spec: Spec,
    pub(crate) status: Status,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) uid: String,
    pub(crate) generation: u64,
    pub(crate) creation_timestamp: String,
    pub(crate) deletion_timestamp: Option<String>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
    pub(crate) finalizers: Vec<String>,
    pub(crate) owner_references: Vec<IgnoredAny>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct List {
    pub(crate) items: Vec<Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Reference {
    pub(crate) kind: String,
    pub(crate) name: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Condition {
    pub(crate) r#type: String,
    pub(crate) status: String,
    pub(crate) reason: String,
    pub(crate) message: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct Conditions(Vec<Condition>);

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ConfigMap {
    pub(crate) metadata: Metadata,
    pub(crate) data: BTreeMap<String, String>,
}

/// A Secret, whose `data` is in Base64.
pub(crate) type Secret = ConfigMap;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Event {
    pub(crate) r#type: String,
    pub(crate) message: String,
    pub(crate) involved_object: Reference,
}

impl<Spec, Status> Object<Spec, Status> {
    pub(crate) fn name(&self) -> &str {
        &self.metadata.name
    }

    pub(crate) fn namespace(&self) -> &str {
        &self.metadata.namespace
    }

    /// `namespace/name`.
    pub(crate) fn key(&self) -> String {
        format!("{}/{}", self.namespace(), self.name())
    }

    pub(crate) fn has_label(&self, name: &str) -> bool {
        self.metadata.labels.contains_key(name)
    }

    pub(crate) fn label(&self, name: &str) -> &str {
        self.metadata.labels.get(name).map_or("", String::as_str)
    }

    pub(crate) fn annotation(&self, name: &str) -> &str {
        self.metadata.annotation(name)
    }

    pub(crate) fn is_terminating(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }
}

impl Metadata {
    pub(crate) fn annotation(&self, name: &str) -> &str {
        self.annotations.get(name).map_or("", String::as_str)
    }
}

impl Conditions {
    pub(crate) fn find(&self, kind: &str, status: &str) -> Option<&Condition> {
        self.0
            .iter()
            .find(|it| it.r#type == kind && it.status == status)
    }

    pub(crate) fn is_true(&self, kind: &str) -> bool {
        self.find(kind, "True").is_some()
    }
}

impl ConfigMap {
    /// The content of a key; empty if the key is missing.
    pub(crate) fn file(&self, key: &str) -> &str {
        self.data.get(key).map_or("", String::as_str)
    }
}

pub(crate) fn kind_of(object: &Value) -> &str {
    object
        .get("kind")
        .and_then(Value::as_str)
        .unwrap_or_default()
}

pub(crate) fn api_version_of(object: &Value) -> &str {
    object
        .get("apiVersion")
        .and_then(Value::as_str)
        .unwrap_or_default()
}

/// Decodes an object, which need not state its kind. The error names the object and the field.
pub(crate) fn decode_object<T: DeserializeOwned>(object: &Value) -> Result<T, Failure> {
    decode(object).map_err(|cause| undecodable(object, &cause))
}

pub(crate) fn decode_all<T: DeserializeOwned>(objects: &[Value]) -> Result<Vec<T>, Failure> {
    objects.iter().map(decode_object).collect()
}

/// Decodes the objects of one kind.
pub(crate) fn of_kind<T: DeserializeOwned>(
    objects: &[Value],
    kind: &str,
) -> Result<Vec<T>, Failure> {
    objects
        .iter()
        .filter(|object| kind_of(object) == kind)
        .map(decode_object)
        .collect()
}

pub(crate) fn undecodable(object: &Value, cause: &str) -> Failure {
    let object: Object = decode_lossy(object);
    let subject = format!("{} {}", object.kind, object.key().trim_start_matches('/'));
    let cause = format!("cannot decode {}: {cause}", subject.trim());
    Failure::new(Kind::Refused, cause).hint("correct this field, or the chart value that sets it")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn object_needs_no_kind_and_may_have_nulls() {
        let ports = json!([{"targetPort": "http"}, {"targetPort": 80, "nodePort": null}]);
        let service = json!({"metadata": {"labels": null}, "spec": {"ports": ports}});
        let service: Service = decode_object(&service).unwrap();
        assert_eq!(service.spec.ports.len(), 2);
    }

    #[test]
    fn field_of_another_type_is_an_error_that_names_the_object() {
        let metadata = json!({"namespace": "shop", "name": "web"});
        let pod = json!({"kind": "Pod", "metadata": metadata, "spec": {"hostNetwork": "yes"}});
        assert_eq!(decode_lossy::<Pod>(&pod).key(), "shop/web");

        let failure = of_kind::<Pod>(&[pod], "Pod").unwrap_err();
        let expected = "cannot decode Pod shop/web: spec.hostNetwork: ";
        assert!(failure.cause().starts_with(expected), "{failure}");
    }
}
