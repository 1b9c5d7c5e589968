//! The Envoys of pods have the same node as in the previous release. `agent-xds` parses the same
//! fixture.

use federation_testkit::fixtures;
use serde_json::{Value, json};

use crate::gateway::GatewayPods;
use crate::tests::settings;
use crate::{Settings, inject};

/// The `node` in the bootstrap of an Envoy container.
fn node(container: &Value) -> Value {
    let mut args = container["args"].as_array().unwrap().iter();
    let bootstrap = args
        .find(|arg| *arg == "--config-yaml")
        .and_then(|_| args.next()?.as_str())
        .unwrap();
    serde_json::from_str::<Value>(bootstrap).unwrap()["node"].take()
}

/// The nodes of a sidecar and of the Envoy of a Gateway, which is an ingress gateway or a waypoint.
fn record() -> String {
    let nodes = |telemetry| {
        let settings = Settings {
            telemetry,
            capture_image: None,
            ..settings()
        };

        let mut pod = json!({ "spec": { "containers": [{ "name": "app" }] } });
        inject(&mut pod, &settings).unwrap();

        let gateway = |port: &str| {
            let pods = GatewayPods {
                ports: vec![(port.parse().unwrap(), false)],
                ..GatewayPods::default()
            };
            let deployment = pods
                .objects(&settings)
                .into_iter()
                .find(|object| object["kind"] == "Deployment");
            node(&deployment.unwrap()["spec"]["template"]["spec"]["containers"][0])
        };

        let sidecar = node(&pod["spec"]["initContainers"][0]);
        json!({ "sidecar": sidecar, "ingress gateway": gateway("80"), "waypoint": gateway("15008") })
    };

    format!(
        "{:#}\n",
        json!({ "without telemetry": nodes(false), "with telemetry": nodes(true) })
    )
}

#[test]
fn pods_keep_their_node_metadata() {
    fixtures::assert_unchanged("envoy-pod-nodes.json", record());
}
