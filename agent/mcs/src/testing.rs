//! The objects of the fake API server: server-side apply with several field managers, generations,
//! watch events, and garbage collection by owner. `agent-testkit` serves them over HTTP.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "only tests use this module"
)]

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::observed::{Capabilities, McsVersion, ObservedObjects};
use crate::parse;

#[derive(Debug, Clone)]
pub struct Store {
    /// The caller chooses the keys: paths over HTTP, otherwise kind and name as in
    /// `ServiceImport demo/echo`.
    pub objects: BTreeMap<String, Value>,
    pub capabilities: Capabilities,
    pub complete: bool,
    /// Whether objects are deleted with their owner.
    pub collects_garbage: bool,
    /// The key, type and object of each change. The length is the last `resourceVersion`.
    pub events: Vec<(String, &'static str, Value)>,
    /// The last applied bodies, by key, field manager, and whether they are for the status.
    applied: BTreeMap<(String, String, bool), Value>,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            objects: BTreeMap::new(),
            capabilities: Capabilities {
                exports: Some(McsVersion::V1Beta1),
                imports: Some(McsVersion::V1Beta1),
                import_slices_field: true,
                import_lacks: [].into(),
                properties: true,
            },
            complete: true,
            collects_garbage: true,
            events: Vec::new(),
            applied: BTreeMap::new(),
        }
    }
}

impl Store {
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.objects.get(key)
    }

    /// Creates or replaces an object. It gets a uid and a generation unless it has them.
    pub fn insert(&mut self, key: &str, mut value: Value) {
        let metadata = value["metadata"].as_object_mut().unwrap();
        metadata
            .entry("uid")
            .or_insert_with(|| format!("uid-{}", self.events.len() + 1).into());
        metadata.entry("generation").or_insert_with(|| 1.into());

        let event = if self.objects.contains_key(key) {
            "MODIFIED"
        } else {
            "ADDED"
        };

        self.record(key, event, &mut value);
        self.objects.insert(key.to_owned(), value);
    }

    /// Changes an object, if it exists. It gets a new generation if more than status and metadata
    /// changed.
    pub fn change(&mut self, key: &str, change: impl FnOnce(&mut Value)) {
        let Some(live) = self.objects.get(key) else {
            return;
        };

        let mut value = live.clone();
        change(&mut value);
        if differ(live, &value, &["apiVersion", "metadata", "status"]) {
            value["metadata"]["generation"] =
                json!(live["metadata"]["generation"].as_i64().unwrap() + 1);
        }

        if differ(live, &value, &["metadata"])
            || differ(&live["metadata"], &value["metadata"], &["managedFields"])
        {
            self.insert(key, value);
        }
    }

    /// Server-side apply of an object, or of its status.
    pub fn apply(&mut self, key: &str, manager: &str, status: bool, mut body: Value) {
        let last = self
            .applied
            .insert((key.to_owned(), manager.to_owned(), status), body.clone());
        let is_service = body["kind"] == "Service";

        if !self.objects.contains_key(key) {
            assert!(!status, "status of {key}, which does not exist");
            if is_service {
                if body["spec"]["clusterIP"].is_null() {
                    body["spec"]["clusterIP"] = json!("10.96.0.9");
                }
                body["spec"]["ipFamilies"] = json!(["IPv4"]);
            }
            return self.insert(key, body);
        }

        self.change(key, |value| {
            merge(value, &last.unwrap_or_default(), &body, "", is_service);
            let mut fields = value["metadata"]["managedFields"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            fields.retain(|field| field["manager"] != manager);
            fields.push(json!({"manager": manager, "time": "2026-01-01T00:00:00Z"}));
            value["metadata"]["managedFields"] = fields.into();
        });
    }

    /// Deletes an object, but not those that it owns.
    pub fn remove(&mut self, key: &str) {
        let Some(mut value) = self.objects.remove(key) else {
            return;
        };
        self.applied.retain(|(applied, ..), _| applied != key);
        self.record(key, "DELETED", &mut value);
    }

    /// Deletes an object and those that it owns.
    pub fn delete(&mut self, key: &str) {
        let Some(deleted) = self.objects.get(key) else {
            return;
        };

        let owned = self.objects.iter().filter(|(_, value)| {
            let mut owners = value["metadata"]["ownerReferences"]
                .as_array()
                .into_iter()
                .flatten();
            self.collects_garbage && owners.any(|owner| owner["uid"] == deleted["metadata"]["uid"])
        });

        let owned: Vec<String> = owned.map(|(key, _)| key.clone()).collect();
        self.remove(key);
        owned.iter().for_each(|key| self.remove(key));
    }

    fn record(&mut self, key: &str, event: &'static str, value: &mut Value) {
        value["metadata"]["resourceVersion"] = (self.events.len() + 1).to_string().into();
        self.events.push((key.to_owned(), event, value.clone()));
    }

    /// The objects as the watches deliver them.
    pub fn observe(&self) -> ObservedObjects {
        let mut observed = ObservedObjects {
            complete: self.complete,
            capabilities: self.capabilities.clone(),
            ..ObservedObjects::default()
        };

        for value in self.objects.values() {
            match value["kind"].as_str().unwrap_or_default() {
                "Namespace" if value["metadata"]["deletionTimestamp"].is_null() => {
                    observed
                        .namespaces
                        .insert(value["metadata"]["name"].as_str().unwrap().parse().unwrap());
                }
                "ServiceExport" => observed.exports.extend(parse::export(&decode(value))),
                "ServiceImport" => observed.imports.extend(parse::import(&decode(value))),
                "Service" => observed.derived.extend(parse::derived(&decode(value))),
                "EndpointSlice" => observed.slices.extend(parse::slice(&decode(value))),
                "ClusterProperty" => observed.properties.extend(parse::property(&decode(value))),
                _ => {}
            }
        }

        observed
    }
}

fn decode<T: DeserializeOwned>(value: &Value) -> T {
    T::deserialize(value).unwrap()
}

fn differ(one: &Value, other: &Value, ignored: &[&str]) -> bool {
    let mut keys = [one, other]
        .into_iter()
        .flat_map(|value| value.as_object().unwrap().keys());
    keys.any(|key| !ignored.contains(&key.as_str()) && one.get(key) != other.get(key))
}

/// Server-side apply: removes what is in `last` but not in `new`, sets what is in `new`, and keeps
/// the rest.
fn merge(live: &mut Value, last: &Value, new: &Value, field: &str, service: bool) {
    match (&mut *live, new) {
        (Value::Object(map), Value::Object(new)) => {
            for (key, last) in last
                .as_object()
                .into_iter()
                .flatten()
                .filter(|(key, _)| !new.contains_key(*key))
            {
                // Fields of other managers keep an object alive.
                let Some(mut rest) = map.remove(key) else {
                    continue;
                };
                merge(&mut rest, last, &json!({}), key, service);
                if rest != json!({}) {
                    map.insert(key.clone(), rest);
                }
            }

            for (key, value) in new {
                let live = map.entry(key).or_insert(Value::Null);
                merge(live, &last[key], value, key, service);
            }
        }
        (Value::Array(items), Value::Array(new)) if !list_keys(field, service).is_empty() => {
            let keys = list_keys(field, service);
            let key =
                |item: &Value| -> Vec<Value> { keys.iter().map(|key| item[key].clone()).collect() };
            let find = |items: &[Value], item: &Value| {
                items.iter().position(|other| key(other) == key(item))
            };

            for removed in last
                .as_array()
                .into_iter()
                .flatten()
                .filter(|item| find(new, item).is_none())
            {
                if let Some(at) = find(items, removed) {
                    items.remove(at);
                }
            }

            for item in new {
                match find(items, item) {
                    Some(at) => {
                        let last = last.as_array().and_then(|last| last.get(find(last, item)?));
                        merge(
                            &mut items[at],
                            last.unwrap_or(&Value::Null),
                            item,
                            "",
                            service,
                        );
                    }
                    None => items.push(item.clone()),
                }
            }
        }
        _ => *live = new.clone(),
    }
}

/// The keys of the items of a list; empty for an atomic list. Ports are a map by protocol and
/// number in a Service, and atomic in imports and slices.
fn list_keys(field: &str, service: bool) -> &'static [&'static str] {
    match field {
        "conditions" => &["type"],
        "clusters" => &["cluster"],
        "ownerReferences" => &["uid"],
        "ports" if service => &["port", "protocol"],
        _ => &[],
    }
}
