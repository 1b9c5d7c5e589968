//! Adds sidecars to the pods of manifests.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::{NotInjected, ProxyUser, Settings, field, inject};

/// Label of pods and namespaces: `enabled` adds a sidecar, `disabled` prevents it.
const INJECT_LABEL: &str = "isthmus.dev/inject";

/// What happened to one pod or template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Injection {
    /// The object: `Deployment web`.
    pub object: String,
    /// Why there is no sidecar.
    pub result: Result<(), NotInjected>,
}

/// Adds sidecars to all pods that the document describes: a Pod, a workload with a template, or a
/// List of them. Other kinds, and pods that are labeled against sidecars, stay as they are. `users`
/// has the namespaces that prescribe a user.
pub fn inject_manifest(
    document: &mut Value,
    settings: &Settings,
    users: &BTreeMap<String, ProxyUser>,
) -> Vec<Injection> {
    let text = |path: &[&str]| {
        field(document, path)
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };

    let kind = text(&["kind"]);
    let name = text(&["metadata", "name"]);
    let user = users.get(&text(&["metadata", "namespace"])).copied();

    let template = match kind.as_str() {
        "List" => {
            let items = document
                .get_mut("items")
                .and_then(Value::as_array_mut)
                .into_iter()
                .flatten();
            return items
                .flat_map(|item| inject_manifest(item, settings, users))
                .collect();
        }
        "Pod" => Some(document),
        "CronJob" => document.pointer_mut("/spec/jobTemplate/spec/template"),
        "Deployment"
        | "StatefulSet"
        | "DaemonSet"
        | "ReplicaSet"
        | "ReplicationController"
        | "Job" => document.pointer_mut("/spec/template"),
        _ => None,
    };

    let wants = |pod: &&mut Value| {
        field(pod, &["metadata", "labels", INJECT_LABEL]) != Some(&json!("disabled"))
    };
    let result = template
        .filter(wants)
        .map(|pod| inject(pod, &settings.with_user(user)));

    result
        .map(|result| Injection {
            object: format!("{kind} {name}"),
            result,
        })
        .into_iter()
        .collect()
}
