//! What the bootstrap needs of Envoy's release.

use std::process::Command;

use agent_harness::LocalApiServer;
use agent_inject::bootstrap::{Pod, render};
use agent_testkit::clusterset::config;
use agent_testkit::envoy::binary;
use agent_xds::bootstrap::XdsProtocol;
use federation_testkit::ca::Ca;
use serde_json::{Value, json};

use crate::support::workload;

/// Envoy starts with an unknown guard, and only logs it.
fn has_removed_guard(runtime: &Value) -> bool {
    let bootstrap = json!({"layered_runtime": runtime}).to_string();
    let output = Command::new(binary())
        .args(["--mode", "validate", "--config-yaml", &bootstrap])
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{log}");
    log.contains("removed guard")
}

#[tokio::test]
async fn tested_envoy_has_the_runtime_guards_of_both_bootstraps() {
    let unknown =
        json!({"name": "test", "static_layer": {"envoy.reloadable_features.unknown": true}});
    assert!(has_removed_guard(&json!({"layers": [unknown]})));

    let settings = json!({
        "cluster": "east", "trust_domain": "east.lab", "agent": "127.0.0.1:1", "ca_config_map": "", "proxy_image": "",
        "telemetry": true, "istio_semantics": true,
    });
    let of_pod: Value = render(&serde_json::from_value(settings).unwrap(), &Pod::default())
        .parse()
        .unwrap();
    assert!(
        of_pod["layered_runtime"]
            .to_string()
            .contains("http_reject_path_with_fragment")
    );
    assert!(!has_removed_guard(&of_pod["layered_runtime"]));

    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    agent.config.set(config([("east", &east)]));
    let check = |bootstrap: &mut Value| assert!(!has_removed_guard(&bootstrap["layered_runtime"]));
    let _envoy = agent
        .start_envoy_with(check, "web", XdsProtocol::Delta, workload(), &["cds"])
        .await;
    assert!(agent_xds::release::untested(&agent.status.nodes()).is_empty());

    let version = json!({"version": {"major_number": 1, "minor_number": 99}});
    let edit = |bootstrap: &mut Value| bootstrap["node"]["user_agent_build_version"] = version;
    let _later = agent
        .start_envoy_with(edit, "later", XdsProtocol::Delta, workload(), &["cds"])
        .await;
    assert!(
        agent_xds::release::untested(&agent.status.nodes())
            .concat()
            .contains("later run Envoy 1.99.0")
    );
}
