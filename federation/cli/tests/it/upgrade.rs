//! `upgrade` checks the resources of a cluster before its first change.

use std::process::Output;

use serde_json::{Value, json};

use crate::fake_cluster::{FakeCluster, forward_to_agent};

const HELM: &str = r#"
version*) echo v3.19.0;;
*--show-only*) echo '{"kind": "ConfigMap", "data": {"agent.toml": "[sidecars]"}}';;
template*) echo 'values: {}';;
*'get metadata isthmus-server'*) echo 'release: not found' >&2; exit 1;;
*'get metadata'*) echo '{"version": "0.5.0"}';;
*'get values'*) echo '{"cluster": "east", "sidecars": {"enabled": true}}';;
*--dry-run=server*) echo '{"manifest": "kind: Deployment"}';;"#;

const KUBECTL: &str = r#"
*'--raw /version'*) echo '{"gitVersion": "v1.34.0"}';;
*' create '*) ;;
*deployment/isthmus-agent|*statefulset/isthmus-server) ;;
*'get customresourcedefinitions --no-headers') echo 'virtualservices.networking.istio.io 2026-01-01';;
*'get secrets'*) ;;
*'endpointslices,virtualservices.networking.istio.io --all-namespaces') cat objects.json;;
*'name=isthmus-agent') echo '{"metadata": {"name": "agent-a"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}';;"#;

/// Printed before the first change. The fake cluster then fails.
const FIRST_CHANGE: &str = "upgrading the CRDs and agents";

/// Upgrades a cluster with one route, whose running agent reports these problems.
fn upgrade(regex: &str, reported: Value, arguments: &[&str]) -> (Output, String) {
    let rule =
        json!({"match": [{"uri": {"regex": regex}}], "route": [{"destination": {"host": "web"}}]});
    let route = json!({
        "apiVersion": "networking.istio.io/v1",
        "kind": "VirtualService",
        "metadata": {"name": "web", "namespace": "shop"},
        "spec": {"hosts": ["web"], "http": [rule]},
    });

    upgrade_objects(&[route], reported, arguments)
}

fn upgrade_objects(objects: &[Value], reported: Value, arguments: &[&str]) -> (Output, String) {
    let cluster = FakeCluster::new();
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    cluster.write("objects.json", &list.to_string());

    let agent = forward_to_agent(vec![(
        "/status",
        json!({"source": {"problems": reported}}).to_string(),
    )]);
    cluster.program("helm", HELM);
    cluster.program(
        "kubectl",
        &format!("{KUBECTL}\n{agent}\n*'get --ignore-not-found'*) ;;"),
    );

    let output = cluster.isthmus(&[&["upgrade", "--context=east"], arguments].concat());
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    (output, errors)
}

const BEYOND_RE2: &str = "/[a-z]{1,1024}";

#[test]
fn upgrade_stops_before_it_breaks_a_resource() {
    let (output, errors) = upgrade(BEYOND_RE2, json!([]), &["-o", "json"]);
    assert!(
        errors.contains("VirtualService shop/web  yes") && errors.contains("add --force"),
        "{errors}"
    );
    assert!(
        output.status.code() == Some(1) && !errors.contains(FIRST_CHANGE),
        "{errors}"
    );

    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let field = |name: &str| {
        report
            .pointer(&format!("/affected_resources/0/{name}"))
            .cloned()
            .unwrap()
    };

    assert_eq!(
        Value::from(["context", "object", "reason", "new"].map(field).to_vec()),
        json!(["east", "VirtualService shop/web", "field", true])
    );
}

#[test]
fn dry_run_lists_the_resources_beside_the_manifests() {
    let (output, errors) = upgrade(BEYOND_RE2, json!([]), &["--dry-run"]);
    assert!(
        output.status.success() && errors.contains("VirtualService shop/web"),
        "{errors}"
    );
    assert_eq!(output.stdout, b"kind: Deployment");
}

#[test]
fn upgrade_continues_with_force_or_without_a_new_problem() {
    let reported = json!([{"object": "VirtualService shop/web", "reason": "field"}]);
    for (regex, reported, arguments, is_listed) in [
        (BEYOND_RE2, json!([]), ["--force"].as_slice(), true),
        (BEYOND_RE2, reported, &[], true),
        ("/[a-z]+", json!([]), &[], false),
    ] {
        let (_, errors) = upgrade(regex, reported, arguments);
        assert!(errors.contains(FIRST_CHANGE), "{errors}");
        assert_eq!(
            errors.contains("VirtualService shop/web"),
            is_listed,
            "{errors}"
        );
    }
}

#[test]
fn upgrade_stops_only_if_a_service_loses_a_failover_in_progress() {
    let labels = json!({"isthmus.dev/cluster-local": "failover"});
    let metadata = json!({"name": "shop", "labels": labels});
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
    let service = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "db", "namespace": "shop"},
        "spec": {"selector": {"app": "db"}, "ports": [{"port": 5432}]},
    });
    let labels = json!({
        "endpointslice.kubernetes.io/managed-by": "isthmus.dev",
        "isthmus.dev/failover-endpoints": "true",
        "kubernetes.io/service-name": "db",
    });

    let gateways = json!([{"addresses": ["10.1.0.9"]}]);
    for (endpoints, arguments, continues) in [
        (json!([]), [].as_slice(), true),
        (gateways.clone(), &[], false),
        (gateways, &["--force"], true),
    ] {
        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": "db-failover", "namespace": "shop", "labels": labels},
            "endpoints": endpoints,
        });

        let objects = [namespace.clone(), service.clone(), slice];
        let (_, errors) = upgrade_objects(&objects, json!([]), arguments);
        assert!(errors.contains("it no longer fails over"), "{errors}");
        assert_eq!(errors.contains(FIRST_CHANGE), continues, "{errors}");
    }
}
