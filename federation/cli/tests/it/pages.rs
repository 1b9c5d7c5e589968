//! Agents serve their pages only inside their pods.

use serde_json::{Value, json};

use crate::fake_cluster::{FakeCluster, forward_to_agent};

const PODS: &str = "*'get pods -l'*) printf 'agent-a True\\nagent-b True\\nagent-c False\\n';;";

fn cluster(port_forward: &str) -> FakeCluster {
    let cluster = FakeCluster::new();
    cluster.program("kubectl", &format!("{PODS}\n{port_forward}"));
    cluster
}

fn agent() -> String {
    let status = json!({"xds": [{"node": "shop/web-1", "rejected": 0}], "kubernetes": {}});
    forward_to_agent(vec![
        ("/status", status.to_string()),
        ("/routes/shop/db", "[]".to_owned()),
    ])
}

#[test]
fn cli_reads_each_ready_replica_through_a_forwarded_port() {
    let output = cluster(&agent()).isthmus(&["proxy", "status", "-o", "json"]);
    assert!(output.status.success(), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let agents = ["/proxies/0/agent", "/proxies/1/agent", "/proxies/2/agent"]
        .map(|at| report.pointer(at)?.as_str());
    assert_eq!(agents, [Some("agent-a"), Some("agent-b"), None]);
}

#[test]
fn cli_forwards_one_port_for_all_pages_of_a_pod() {
    let cluster = cluster(&agent());
    let output = cluster.isthmus(&["explain", "shop/db", "--pod", "shop/web-1"]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("no Service"),
        "{output:?}"
    );

    assert_eq!(
        [
            cluster.calls("get pods"),
            cluster.calls("port-forward pod/agent-a :15014")
        ],
        [1, 1]
    );
}

#[test]
fn cli_explains_a_missing_page() {
    let output = cluster(&agent()).isthmus(&["authz", "matrix"]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("older release, or no sidecars"),
        "{output:?}"
    );
}

#[test]
fn cli_names_the_missing_permission() {
    let denied =
        "*port-forward*) echo 'error: error upgrading connection: Forbidden' >&2; exit 1;;";
    let output = cluster(denied).isthmus(&["proxy", "status"]);
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("create pods/portforward"),
        "{output:?}"
    );
}
