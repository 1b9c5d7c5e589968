//! An invalid FailoverPolicy keeps its readable fields. If a limit is unreadable, or may be
//! misspelled, requests stay in the local cluster.

use serde_json::{Value, json};

use super::{Fields, Policy};
use crate::failover_policy::OBJECT_FIELDS;
use crate::{LIMIT_FIELDS, NO_REGION};

/// The fields of `spec` that cannot hide a limit.
const OTHER_FIELDS: [&str; 8] = [
    "services",
    "order",
    "clusters",
    "weights",
    "threshold",
    "maxShare",
    "minClusters",
    "return",
];

/// `None` if the policy certainly sets no limit, so that a less specific policy sets the order.
pub(super) fn replacement(policy: &Policy, object: &Value) -> Option<Value> {
    let (mut spec, unreadable): (Fields, Fields) = policy
        .spec
        .clone()
        .into_iter()
        .partition(|(name, value)| policy.accepts(json!({ name: value })));

    let may_be_limit = |(name, value): (&String, &Value)| {
        !OTHER_FIELDS.contains(&name.as_str()) && (is_limit(name) || !value.is_number())
    };
    if unreadable.iter().any(may_be_limit) || has_misplaced_fields(object) {
        spec.insert("allowedRegions".to_owned(), json!([NO_REGION]));
    }
    if !spec.keys().any(|name| is_limit(name)) {
        return None;
    }

    // Fields that are valid alone can exclude each other.
    if !policy.accepts(spec.clone().into()) {
        spec.retain(|name, _| is_limit(name) || name == "services");
    }

    let mut metadata = object.get("metadata")?.as_object()?.clone();
    metadata.retain(|name, _| name == "name" || name == "namespace");
    Some(json!({ "metadata": metadata, "spec": spec }))
}

fn is_limit(name: &str) -> bool {
    LIMIT_FIELDS.contains(&name)
}

/// Whether `spec` is misspelled or no map, or a field has the wrong indentation.
fn has_misplaced_fields(object: &Value) -> bool {
    let names = |pointer: &str| {
        let fields = object.pointer(pointer).and_then(Value::as_object);
        fields.into_iter().flat_map(Fields::keys)
    };
    let nested = ["/metadata", "/spec/return", "/spec/weights"];

    names("").any(|name| !OBJECT_FIELDS.contains(&name.as_str()))
        || nested
            .into_iter()
            .flat_map(names)
            .any(|name| is_limit(name) || name == "spec")
        || object
            .get("spec")
            .is_some_and(|spec| !spec.is_object() && !spec.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Document, FailoverPolicyResource, Kind, decode, fail_closed};

    fn object(spec: &Value) -> Value {
        json!({ "metadata": { "namespace": "shop", "name": "policy" }, "spec": spec })
    }

    fn read(object: &Value) -> Option<FailoverPolicyResource> {
        decode(&Document::from_value(object).unwrap()).ok()
    }

    fn replace(invalid: &Value) -> Option<FailoverPolicyResource> {
        assert_eq!(read(invalid), None, "{invalid}");
        let replacement = fail_closed(&FailoverPolicyResource::RESOURCE, invalid)?;
        Some(read(&replacement).unwrap())
    }

    #[test]
    fn invalid_failover_policy_keeps_its_readable_limits() {
        let eu = json!({"allowedRegions": ["eu"]});
        for (invalid, expected) in [
            (json!({"allowedRegions": ["eu"], "treshold": 50}), &eu),
            (json!({"allowedRegions": ["eu"], "services": "web"}), &eu),
            (
                json!({"allowedRegions": ["eu"], "order": "Latency", "clusters": ["a"]}),
                &eu,
            ),
            (
                json!({"services": ["web"], "excludedClusters": ["a"], "threshold": 0}),
                &json!({"services": ["web"], "excludedClusters": ["a"]}),
            ),
        ] {
            assert_eq!(replace(&object(&invalid)), read(&object(expected)));
        }

        assert_eq!(replace(&object(&json!({"threshold": 0}))), None);
    }

    #[test]
    fn unreadable_limit_allows_no_other_cluster() {
        let mut indented = object(&Value::Null);
        indented["allowedRegions"] = json!(["eu"]);

        let specs = [
            json!({"allowedRegion": ["eu"]}),
            json!({"allowedRegions": "eu"}),
            json!({"allowedRegions": []}),
            json!({"excludedClusters": ["a b"]}),
            json!({"return": {"excludedClusters": ["a"]}}),
            json!([{"allowedRegions": ["eu"]}]),
        ];
        for invalid in specs.iter().map(object).chain([indented]) {
            let policy = replace(&invalid).unwrap().policy;
            assert_eq!(policy.allowed_regions, Some([].into()), "{invalid}");
        }
    }
}
