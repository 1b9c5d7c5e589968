//! `authz` with samples of the agent's pages.

use federation_cli::output::Report;
use federation_cli::verbs::authz::{Check, Matrix};
use serde_json::{Value, json};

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
