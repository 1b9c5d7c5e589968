//! What valid resources of the Gateway API do differently than in Istio. The table of fields has
//! only Istio's kinds.

use agent_objects::listener::TerminateMode;
use agent_policy::ENVOY_PORTS;
use serde_json::Value;

use super::{Comparison, Verdict};
use crate::istio::{list, text};

/// Fields of `spec` that are accepted.
const WITHOUT_EFFECT: [&str; 2] = ["defaultScope", "useDefaultGateways"];

pub(super) fn add_differences(object: &Value, comparison: &mut Comparison) {
    let Some(spec) = object.get("spec") else {
        return;
    };

    for field in WITHOUT_EFFECT {
        if spec.get(field).is_some_and(|scope| scope == "All") {
            comparison.add(Verdict::Differs, format!("spec.{field}: has no effect"));
        }
    }

    match text(object, "/kind") {
        "BackendTLSPolicy" => comparison.add(
            Verdict::Differs,
            "spec.targetRefs: only gateways follow it, and only for Services; use a DestinationRule otherwise",
        ),
        "TCPRoute" | "TLSRoute"
            if list(spec, "/parentRefs").iter().any(|parent| text(parent, "/kind") == "Service") =>
        {
            let detail = "spec.parentRefs: sidecars do not follow it for a Service; use a VirtualService";
            comparison.add(Verdict::Differs, detail);
        }
        "Gateway" | "ListenerSet" => gateway(spec, comparison),
        _ => {}
    }
}

fn gateway(spec: &Value, comparison: &mut Comparison) {
    let addresses = list(spec, "/addresses");
    if addresses.len() > 1
        || addresses
            .iter()
            .any(|address| !matches!(text(address, "/type"), "" | "IPAddress"))
    {
        let detail = "spec.addresses: only one IPAddress is supported; for a Deployment of your own, use an Istio Gateway";
        comparison.add(Verdict::Unsupported, detail);
    }

    if spec.pointer("/infrastructure/parametersRef").is_some() {
        let detail = "spec.infrastructure.parametersRef: only replicas, resources, the node selector and settings of the Service are supported";
        comparison.add(Verdict::Differs, detail);
    }

    let is_waypoint = text(spec, "/gatewayClassName").ends_with("-waypoint");

    for (index, listener) in list(spec, "/listeners").iter().enumerate() {
        let mut differs = |detail: &str| {
            comparison.add(Verdict::Differs, format!("spec.listeners[{index}]{detail}"))
        };

        let protocols: &[&str] = if is_waypoint {
            &["HBONE", "isthmus.dev/mesh"]
        } else {
            &["HTTP", "HTTPS", "TLS", "TCP", "UDP"]
        };

        if !protocols.contains(&text(listener, "/protocol")) {
            differs(".protocol: is not supported, so the listener is not accepted");
        }

        if ENVOY_PORTS
            .iter()
            .any(|port| listener.get("port").is_some_and(|own| *own == *port))
        {
            differs(".port: Envoy itself uses it, so the listener is not accepted");
        }

        for (name, value) in listener
            .pointer("/tls/options")
            .and_then(Value::as_object)
            .into_iter()
            .flatten()
        {
            let mode = if name == TerminateMode::OPTION {
                Some(TerminateMode::parse(text(value, "")))
            } else {
                None
            };

            match mode {
                Some(TerminateMode::Unknown) => {
                    differs(&format!(
                        ".tls.options: {name} has an unknown value, so the listener is not accepted"
                    ));
                }
                None | Some(TerminateMode::Simple) if name.contains("istio.io/") => {
                    differs(&format!(".tls.options: {name} has no effect"));
                }
                _ => {}
            }
        }
    }
}
