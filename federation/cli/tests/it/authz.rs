//! `authz` with samples of the agent's pages.

use federation_cli::output::Report;
use federation_cli::verbs::authz::{Check, Matrix};
use serde_json::{Value, json};

use crate::fake_cluster::{FakeCluster, forward_to_agent};

fn decision(verdict: &str, reason: &str, pods: &[&str]) -> Value {
    let enforced_by = if reason.contains("no sidecar") {
        None
    } else {
        Some("sidecar")
    };
    json!({ "verdict": verdict, "reason": reason, "enforced_by": enforced_by, "pods": pods })
}

#[test]
fn check_fails_if_some_pods_refuse() {
    let refused = decision(
        "refused",
        "AuthorizationPolicy shop/pay, rule 1",
        &["10.0.1.1:8080"],
    );

    let open = decision(
        "allowed",
        "the pod has no sidecar, so no policy applies",
        &["10.0.1.2:8080"],
    );

    let check = |decisions: &[Value]| -> Check {
        let ports = json!([{ "port": 80, "protocol": "HTTP/1.1", "decisions": decisions }]);
        let client = "spiffe://west.lab/ns/web/sa/frontend";
        let host = "pay.shop.svc.cluster.local";
        serde_json::from_value(json!({ "host": host, "client": client, "ports": ports })).unwrap()
    };

    let both = check(&[refused, open.clone()]);
    insta::assert_snapshot!(both.to_text());
    assert!(both.to_result().is_err() && check(&[open]).to_result().is_ok());
}

#[test]
fn matrix_lists_clients_by_result() {
    let pair = |client: Option<&str>, verdict: &str| {
        let decisions = [decision(verdict, "a rule", &["10.0.1.1:8080"])];
        json!({ "service": "shop/pay:80", "client": client, "decisions": decisions })
    };

    let [web, cart] = [
        "spiffe://east.lab/ns/shop/sa/web",
        "spiffe://east.lab/ns/shop/sa/cart",
    ]
    .map(Some);

    let pairs = json!([
        pair(web, "allowed"),
        pair(cart, "depends"),
        pair(None, "refused")
    ]);

    let matrix: Matrix = serde_json::from_value(pairs).unwrap();
    insta::assert_snapshot!(matrix.to_text());
}

fn check_page(verdict: &str) -> Value {
    let decisions = [decision(verdict, "a rule", &["10.0.1.1:8080"])];
    let ports = json!([{ "port": 80, "protocol": "HTTP/1.1", "decisions": decisions }]);
    json!({ "host": "pay.shop.svc.cluster.local", "client": null, "ports": ports })
}

#[test]
fn result_depends_on_a_proxy_that_the_client_may_lack() {
    let verdict = |own, without_proxy| {
        let [own, without_proxy]: [Check; 2] =
            [own, without_proxy].map(|it| serde_json::from_value(check_page(it)).unwrap());
        own.or_without_proxy(&without_proxy).ports[0].decisions[0]
            .verdict
            .clone()
    };

    assert_eq!(verdict("allowed", "refused"), "depends");
    assert_eq!(verdict("refused", "refused"), "refused");
}

#[test]
fn client_without_a_proxy_is_checked_as_the_gateway_of_its_cluster() {
    let agent = |proxies: &str| {
        forward_to_agent(vec![
            ("/client", json!({ "proxies": proxies }).to_string()),
            ("/access/shop/pay", check_page("refused").to_string()),
        ])
    };
    let east = agent("none").replace("*port-forward*", "*kind-east*port-forward*");
    let pods = "*'get pods -l'*) echo 'agent True';;\n*config*) echo '{}';;";

    let cluster = FakeCluster::new();
    cluster.program("kubectl", &format!("{pods}\n{east}\n{}", agent("unknown")));
    let saved = json!({ "context": "kind-east", "kubeconfig": [], "namespace": "isthmus-system" });
    cluster.write(
        "clusterset.json",
        &json!({ "clusters": { "east": saved } }).to_string(),
    );

    let output = cluster.isthmus(&["authz", "check", "--from=east/shop/front", "--to=pay.shop"]);
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(notes.contains("policies see it as east/none"), "{output:?}");
    assert_eq!(output.status.code(), Some(1));
}
