//! Probes and hooks over the network. Kubelets have no certificate, so they would fail where mTLS
//! is required; and a probe that only connects would reach the sidecar, even if the application is
//! down. Envoy therefore has a listener for each of them, which forwards nothing else.
//!
//! An HTTP request can have effects, such as those of a `preStop` hook. So it needs a secret from
//! the pod's spec. The address of the kubelet cannot replace that: it differs with each CNI, and
//! other clients get it through NAT.

use k8s_openapi::api::core::v1::HTTPGetAction;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use crate::{array, as_object, field};

/// The listeners use this port and the following ones.
pub const FIRST_PORT: u16 = 15_100;
/// Maximum number of listeners. Further probes stay as they are.
pub const MAX_PROBES: u16 = 100;

/// The header with the [`secret`].
pub(crate) const SECRET_HEADER: &str = "isthmus-probe";

/// What Envoy forwards for one or more probes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Probe {
    /// The port of the application.
    pub target: u16,
    /// How it is checked.
    pub check: Check,
}

/// How a probe checks the application.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Check {
    /// A GET request.
    Http {
        /// The path with its query.
        path: String,
        /// Whether the application uses TLS.
        tls: bool,
    },
    /// `grpc.health.v1.Health/Check`.
    Grpc,
    /// A connection.
    Tcp {
        /// The interval of the probe.
        period_seconds: u64,
    },
}

/// The secret of the HTTP probes and hooks, which only a reader of the pod can know.
pub(crate) fn secret(pod: &Value, salt: &str) -> String {
    let hash = Sha256::digest(format!("{salt}{pod}"));
    hex::encode(hash.get(..16).unwrap_or_default())
}

/// Redirects the probes and hooks of all containers to Envoy. The index in the result determines
/// the port.
pub(crate) fn redirect(pod: &mut Value, secret: &str) -> Vec<Probe> {
    let mut probes = Vec::new();
    for list in ["initContainers", "containers"] {
        let containers = pod
            .pointer_mut(&format!("/spec/{list}"))
            .and_then(Value::as_array_mut);

        for container in containers.into_iter().flatten() {
            let ports = field(container, &["ports"]).cloned().unwrap_or_default();
            let handlers = [
                "/livenessProbe",
                "/readinessProbe",
                "/startupProbe",
                "/lifecycle/postStart",
                "/lifecycle/preStop",
            ];

            for handler in handlers {
                if let Some(Value::Object(handler)) = container.pointer_mut(handler) {
                    redirect_one(handler, &ports, secret, &mut probes);
                }
            }
        }
    }

    probes
}

fn redirect_one(
    handler: &mut Map<String, Value>,
    ports: &Value,
    secret: &str,
    probes: &mut Vec<Probe>,
) {
    let kinds = ["httpGet", "tcpSocket", "grpc"];
    let Some((kind, action)) = kinds
        .iter()
        .find_map(|kind| Some((*kind, handler.get(*kind)?.clone())))
    else {
        return;
    };

    // With a host, the probe is for another machine.
    if field(&action, &["host"])
        .and_then(Value::as_str)
        .is_some_and(|host| !host.is_empty())
    {
        return;
    }

    let Some(target) = resolve(field(&action, &["port"]), ports) else {
        return;
    };

    let text = |name| field(&action, &[name]).and_then(Value::as_str);
    let check = match kind {
        "httpGet" => {
            let path = text("path").unwrap_or_default().to_owned();
            Check::Http {
                path,
                tls: text("scheme") == Some("HTTPS"),
            }
        }
        "grpc" => Check::Grpc,
        _ => Check::Tcp {
            period_seconds: handler
                .get("periodSeconds")
                .and_then(Value::as_u64)
                .filter(|period| *period > 0)
                .unwrap_or(10),
        },
    };

    let probe = Probe { target, check };
    let index = probes
        .iter()
        .position(|known| *known == probe)
        .unwrap_or(probes.len());
    let Some(port) = u16::try_from(index)
        .ok()
        .filter(|index| *index < MAX_PROBES)
    else {
        return;
    };

    let port = FIRST_PORT + port;
    if matches!(probe.check, Check::Tcp { .. }) {
        handler.remove(kind);
        handler.insert("httpGet".to_owned(), json!(http_get("/", port)));
    } else if let Some(action) = handler.get_mut(kind).map(as_object) {
        action.insert("port".to_owned(), port.into());
        action.remove("scheme");
        if matches!(probe.check, Check::Http { .. }) {
            array(action, "httpHeaders").push(json!({ "name": SECRET_HEADER, "value": secret }));
        }
    }

    if index == probes.len() {
        probes.push(probe);
    }
}

pub(crate) fn http_get(path: &str, port: u16) -> HTTPGetAction {
    HTTPGetAction {
        path: Some(path.into()),
        port: IntOrString::Int(port.into()),
        ..Default::default()
    }
}

/// A port number, or that of a named port of the container.
fn resolve(port: Option<&Value>, ports: &Value) -> Option<u16> {
    let number = |value: &Value| value.as_u64().and_then(|port| u16::try_from(port).ok());

    match port? {
        Value::String(name) => {
            let has_name =
                |port: &&Value| field(port, &["name"]).and_then(Value::as_str) == Some(name);
            number(field(
                ports.as_array()?.iter().find(has_name)?,
                &["containerPort"],
            )?)
        }
        port => number(port),
    }
}
