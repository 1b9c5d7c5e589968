//! Paths of objects, and requests for a single object.

use axum::http::Method;
use serde_json::{Map, Value, json};

use super::{Call, Store};

/// The path of an object, such as `key("serviceimports", "demo/echo")`.
pub fn key(resource: &str, name: &str) -> String {
    let group = match resource {
        "serviceimports" | "serviceexports" => "/apis/multicluster.x-k8s.io/v1beta1",
        "endpointslices" => "/apis/discovery.k8s.io/v1",
        "clusterproperties" => "/apis/about.k8s.io/v1beta1",
        "httproutes" | "grpcroutes" => "/apis/gateway.networking.k8s.io/v1",
        "deployments" => "/apis/apps/v1",
        "virtualservices" => "/apis/networking.istio.io/v1",
        _ => "/api/v1",
    };

    let (namespace, name) = name.split_once('/').unwrap_or(("", name));
    object_path(&format!("{group}/{resource}"), namespace, name)
}

/// The path of an object in a collection. `namespace` is empty for a cluster-scoped object.
pub(super) fn object_path(collection: &str, namespace: &str, name: &str) -> String {
    let (group, resource) = collection.rsplit_once('/').unwrap();
    match namespace {
        "" => format!("{collection}/{name}"),
        _ => format!("{group}/namespaces/{namespace}/{resource}/{name}"),
    }
}

/// The inverse of [`object_path`].
pub(super) fn split_path(path: &str) -> (String, &str, &str) {
    let (rest, name) = path.rsplit_once('/').unwrap();
    let Some((group, rest)) = rest.split_once("/namespaces/") else {
        return (rest.to_owned(), "", name);
    };
    let (namespace, resource) = rest.split_once('/').unwrap();
    (format!("{group}/{resource}"), namespace, name)
}

/// Creates or replaces an object. The path gives its name, its namespace, and the kinds that
/// `observe` needs.
pub fn put(store: &mut Store, path: &str, mut value: Value) {
    let (collection, namespace, name) = split_path(path);
    value["metadata"]["name"] = name.into();
    if !namespace.is_empty() {
        value["metadata"]["namespace"] = namespace.into();
    }

    value["kind"] = json!(match collection.rsplit('/').next().unwrap() {
        "namespaces" => "Namespace",
        "services" => "Service",
        "endpointslices" => "EndpointSlice",
        "serviceexports" => "ServiceExport",
        "serviceimports" => "ServiceImport",
        "clusterproperties" => "ClusterProperty",
        _ => return store.insert(path, value),
    });

    store.insert(path, value);
}

pub(super) fn serve(store: &mut Store, call: &Call) -> (u16, Value) {
    let path = call.path.trim_end_matches("/status");
    let status = call.path.ends_with("/status");
    let live = store.get(path);
    let mut body = call.json();
    let code = if live.is_some() { 200 } else { 201 };
    let has =
        |field: &str, value: &Value| live.is_some_and(|live| live["metadata"][field] == *value);

    match call.method {
        Method::POST => return post(store, path, body),
        Method::PATCH if call.parameter("force") == Some("true") => {
            let uid = body["metadata"].as_object_mut().unwrap().remove("uid");
            if uid.is_some_and(|uid| !has("uid", &uid)) {
                return conflict("uid");
            }
            if status && live.is_none() {
                return not_found(path);
            }
            store.apply(path, call.parameter("fieldManager").unwrap(), status, body);
        }
        _ if live.is_none() => return not_found(path),
        Method::GET => {}
        Method::DELETE if !has("uid", &body["preconditions"]["uid"]) => return conflict("uid"),
        Method::DELETE => {
            store.delete(path);
            return (200, json!({"kind": "Status", "status": "Success"}));
        }
        _ => {
            let version = &body["metadata"]["resourceVersion"];
            if !version.is_null() && !has("resourceVersion", version) {
                return conflict("resource version");
            }
            store.change(path, |value| merge(value, &body));
        }
    }

    (code, store.objects[path].clone())
}

fn post(store: &mut Store, path: &str, value: Value) -> (u16, Value) {
    if path.ends_with("/tokenreviews") {
        let good = value["spec"]["token"]
            .as_str()
            .is_some_and(|token| !token.contains("bad"));
        let user = value["spec"]["token"]
            .as_str()
            .unwrap_or_default()
            .contains("user");

        let name = if user {
            "jane"
        } else {
            "system:serviceaccount:mesh:gateway"
        };

        let audiences = json!(["isthmus-agent"]);
        let status =
            json!({"authenticated": good, "user": {"username": name}, "audiences": audiences});
        return (201, json!({"status": status}));
    }

    let path = format!("{path}/{}", value["metadata"]["name"].as_str().unwrap());
    put(store, &path, value);
    (201, store.objects[&path].clone())
}

/// A JSON merge patch (RFC 7396).
fn merge(live: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else {
        *live = patch.clone();
        return;
    };

    if !live.is_object() {
        *live = Value::Object(Map::new());
    }

    for (key, value) in patch {
        if value.is_null() {
            live.as_object_mut().unwrap().remove(key);
        } else {
            merge(&mut live[key.as_str()], value);
        }
    }
}

fn conflict(field: &str) -> (u16, Value) {
    (
        409,
        json!({"reason": "Conflict", "message": format!("the {field} is different")}),
    )
}

fn not_found(path: &str) -> (u16, Value) {
    let name = path.rsplit('/').next().unwrap_or_default();
    let message = format!("{name:?} not found");
    (
        404,
        json!({"reason": "NotFound", "message": message, "details": {"name": name, "kind": "x"}}),
    )
}
