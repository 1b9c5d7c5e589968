//! Resources of the Gateway API, and the Secrets and ConfigMaps that they refer to.

use std::num::NonZeroU16;

use federation_testkit::web::Certificate;
use serde_json::{Value, json};

use crate::resources::resource;

/// The Gateway `demo/edge`. Its listeners get their names here.
pub fn edge(listeners: impl IntoIterator<Item = Value>) -> Value {
    let mut listeners = Vec::from_iter(listeners);
    for (index, listener) in listeners.iter_mut().enumerate() {
        listener["name"] = format!("l{index}").into();
    }

    resource(
        "Gateway",
        "edge",
        json!({"gatewayClassName": "isthmus", "listeners": listeners}),
    )
}

/// A listener that terminates TLS with the certificate in a Secret.
pub fn tls_listener(port: NonZeroU16, protocol: &str, host: &str, secret: &str) -> Value {
    json!({"port": port, "protocol": protocol, "hostname": host, "tls": {"certificateRefs": [{"name": secret}]}})
}

pub fn secret(name: &str, Certificate { chain, key }: &Certificate) -> Value {
    json!({"kind": "Secret", "metadata": {"name": name}, "stringData": {"tls.crt": chain, "tls.key": key}})
}

/// A ConfigMap with CA certificates.
pub fn ca_config_map(name: &str, pem: &str) -> Value {
    json!({"kind": "ConfigMap", "metadata": {"name": name}, "data": {"ca.crt": pem}})
}

/// A route of `edge` for one host, or for `*`.
pub fn route(kind: &str, host: &str, rules: Value) -> Value {
    let mut spec = json!({"parentRefs": [{"name": "edge"}], "rules": rules});
    if host != "*" {
        spec["hostnames"] = json!([host]);
    }
    resource(kind, &host.replace('*', "any"), spec)
}

/// HTTPRoutes by host.
pub fn hosts(hosts: &[(&str, Value)]) -> Vec<Value> {
    hosts
        .iter()
        .map(|(host, rules)| route("HTTPRoute", host, rules.clone()))
        .collect()
}
