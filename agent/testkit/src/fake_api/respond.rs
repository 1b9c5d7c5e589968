//! Requests and responses of the fake API server: faults, discovery, lists and watches.

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Method, Request, Response};
use futures::stream;
use serde_json::{Value, json};

use super::objects::{self, split_path};
use super::{FakeApi, NAMESPACES, NODES, PODS, SERVICES, SLICES};

/// A received request.
#[derive(Debug, Clone)]
pub struct Call {
    pub method: Method,
    /// Without the query.
    pub path: String,
    pub query: String,
    pub body: Vec<u8>,
    pub at: tokio::time::Instant,
}

impl Call {
    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.query
            .split('&')
            .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// What the API server does instead of handling a request.
#[derive(Debug, Clone)]
pub enum Fault {
    /// Responds with this status, body and `Retry-After`.
    Respond(u16, String, Option<u64>),
    /// Does not respond.
    Hang,
}

impl Fault {
    /// An error status, with `Retry-After` in seconds.
    pub fn status(code: u16, retry_after: Option<u64>) -> Self {
        Self::Respond(code, status_body(code), retry_after)
    }

    /// A body that is sent as it is.
    pub fn stream(body: String) -> Self {
        Self::Respond(200, body, None)
    }
}

impl FakeApi {
    /// Records a request, and takes the first fault that matches it.
    pub async fn receive(&self, request: Request<Body>) -> (Call, Option<Fault>) {
        let (parts, body) = request.into_parts();
        let body = to_bytes(body, usize::MAX)
            .await
            .unwrap_or_default()
            .to_vec();
        let path = parts.uri.path().to_owned();
        let query = parts.uri.query().unwrap_or_default().to_owned();

        let call = Call {
            method: parts.method,
            path,
            query,
            body,
            at: tokio::time::Instant::now(),
        };

        let mut shared = self.lock();
        shared.calls.push(call.clone());

        let injected = shared
            .faults
            .iter_mut()
            .find(|(path, times, _)| *times > 0 && call.path.contains(path));
        let fault = injected.map(|(_, times, fault)| {
            *times -= 1;
            fault.clone()
        });
        (call, fault)
    }

    pub async fn respond(&self, call: &Call, fault: Option<Fault>) -> Response<Body> {
        match fault {
            Some(Fault::Hang) => std::future::pending().await,
            Some(Fault::Respond(code, body, retry_after)) => response(code, body, retry_after),
            None => {
                let response = serve(self, call);
                if call.method != Method::GET {
                    self.deliver();
                }
                response
            }
        }
    }
}

/// The other kinds that each API server has, and that each agent watches.
const BUILT_IN: [&str; 6] = [
    "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations",
    "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations",
    "/apis/apiregistration.k8s.io/v1/apiservices",
    "/apis/apps/v1/deployments",
    "/apis/apps/v1/statefulsets",
    "/apis/networking.k8s.io/v1/networkpolicies",
];

fn serve(api: &FakeApi, call: &Call) -> Response<Body> {
    let mut shared = api.lock();

    let path = call.path.as_str();
    if let Some(group) = path
        .strip_prefix("/apis/")
        .filter(|rest| rest.matches('/').count() == 1)
    {
        let prefix = format!("/apis/{group}/");
        let names = shared
            .served
            .iter()
            .filter_map(|served| served.strip_prefix(&prefix));
        let resources: Vec<Value> = names.map(|name| json!({"name": name})).collect();
        if resources.is_empty() {
            return status(404);
        }

        return Response::new(Body::from(json!({"resources": resources}).to_string()));
    }

    let fixed =
        [NAMESPACES, SERVICES, SLICES, NODES, PODS].contains(&path) || BUILT_IN.contains(&path);
    if !(fixed || shared.served.contains(&path)) {
        if !shared.serves_objects {
            return status(404);
        }
        let (code, body) = objects::serve(&mut shared.store, call);
        return response(code, body.to_string(), None);
    }

    let all = shared
        .store
        .objects
        .iter()
        .filter(|(key, _)| split_path(key).0 == path);

    let all: Vec<&Value> = all.map(|(_, object)| object).collect();
    let latest = shared.store.events.len();

    if call.parameter("watch").is_none() {
        let from: usize = call
            .parameter("continue")
            .filter(|token| !token.is_empty())
            .map_or(0, |token| token.parse().unwrap());
        let limit = call
            .parameter("limit")
            .map_or(usize::MAX, |limit| limit.parse().unwrap())
            .min(shared.page);
        let more = all.len() > from.saturating_add(limit);

        let token = if more {
            (from + limit).to_string()
        } else {
            String::new()
        };

        let items: Vec<&Value> = all.into_iter().skip(from).take(limit).collect();
        let version = latest.to_string();
        let list =
            json!({"metadata": {"resourceVersion": version, "continue": token}, "items": items});
        return Response::new(Body::from(list.to_string()));
    }

    let initial = call.parameter("sendInitialEvents").is_some();
    if initial && !shared.streaming {
        return status(422);
    }

    let mut lines = Vec::new();
    let version = if initial {
        lines.extend(all.iter().map(|object| line("ADDED", object)));
        let end = json!({"metadata": {"resourceVersion": latest.to_string(),
                                      "annotations": {"k8s.io/initial-events-end": "true"}}});
        lines.push(line("BOOKMARK", &end));
        latest
    } else {
        let version = call
            .parameter("resourceVersion")
            .map_or(0, |version| version.parse().unwrap());
        if version < shared.oldest {
            return status(410);
        }
        version
    };

    watch(api.clone(), path.to_owned(), lines, version)
}

/// A stream of events that ends when all watches are closed.
fn watch(api: FakeApi, path: String, first: Vec<String>, version: usize) -> Response<Body> {
    let changes = api.changed.subscribe();
    let cut = *changes.borrow();

    let lines = stream::unfold(
        (api, path, first, version, changes),
        move |state| async move {
            let (api, path, mut lines, mut version, mut changes) = state;
            while lines.is_empty() {
                if *changes.borrow_and_update() != cut {
                    return None;
                }

                for (key, event, object) in api.lock().store.events.iter().skip(version) {
                    version += 1;
                    if split_path(key).0 == path {
                        lines.push(line(event, object));
                    }
                }

                if lines.is_empty() {
                    changes.changed().await.ok()?;
                }
            }

            let text = lines.concat();
            Some((
                Ok::<_, std::io::Error>(Bytes::from(text)),
                (api, path, Vec::new(), version, changes),
            ))
        },
    );

    Response::new(Body::from_stream(lines))
}

fn line(event: &str, object: &Value) -> String {
    format!("{}\n", json!({"type": event, "object": object}))
}

fn status(code: u16) -> Response<Body> {
    response(code, status_body(code), None)
}

fn status_body(code: u16) -> String {
    json!({"kind": "Status", "code": code, "message": format!("injected {code}")}).to_string()
}

fn response(code: u16, body: String, retry_after: Option<u64>) -> Response<Body> {
    let mut response = Response::builder().status(code);
    if let Some(seconds) = retry_after {
        response = response.header("retry-after", seconds);
    }
    response.body(body.into()).unwrap()
}
