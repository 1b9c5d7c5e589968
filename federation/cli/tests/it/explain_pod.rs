//! `explain --pod` with samples of the agent's page.

use clap::Parser;
use federation_cli::arguments::Arguments;
use federation_cli::failure::{Failure, Kind};
use federation_cli::output::Report;
use federation_cli::verbs;
use federation_cli::verbs::explain_pod::{PodExplanation, parse};
use serde_json::{Value, json};

fn target(address: &str) -> Value {
    json!({"priority": 0, "address": address, "weight": 1, "cluster": "east", "mtls": "spiffe://east.lab/ns/shop/sa/web"})
}

fn page(rules: &Value, request: &Value) -> String {
    let port = json!({
        "host": "web.shop.svc.cluster.local", "port": 80, "addresses": ["10.96.0.7"], "protocol": "HTTP/1.1",
        "targets": [target("10.0.1.1:8080"), target("10.0.1.2:8080")], "rules": rules, "request": request,
    });
    json!([port]).to_string()
}

fn rule(number: u8, conditions: &str, action: &str) -> Value {
    let source = format!("VirtualService shop/web, rule {number}");
    json!({"source": source, "clients": "all clients", "conditions": conditions, "action": action})
}

#[test]
fn explanation_lists_rules_or_follows_a_request() {
    let split = "75 % web.shop subset v1, 25 % subset v3";
    let rules = json!([
        rule(1, "header end-user is jason", "web.shop subset v2"),
        rule(2, "path starts with /cart", split),
    ]);

    let evaluation = json!({
        "rule": rules[1], "action": split,
        "skipped": [{"source": "VirtualService shop/web, rule 1", "reason": "requires: header end-user is jason"}],
        "destinations": [
            {"to": "web.shop subset v1", "share": 750, "status": null, "targets": [target("10.0.1.1:8080")]},
            {"to": "web.shop subset v3", "share": 250, "status": 503, "targets": []},
        ],
    });

    let mut all = String::new();

    for (evaluation, sidecar) in [
        (&Value::Null, true),
        (&evaluation, true),
        (&evaluation, false),
    ] {
        let routes = parse(&page(&rules, evaluation)).unwrap();
        let report = PodExplanation {
            pod: "shop/client".to_owned(),
            sidecar,
            ambient: false,
            routes,
        };

        all.push_str(&format!("{}\n", report.to_text()));
        if evaluation.is_null() {
            all.push_str(&format!(
                "{}\n\n",
                serde_json::to_string_pretty(&report).unwrap()
            ));
        }
    }

    insta::assert_snapshot!("explain_pod", all);
}

async fn run(arguments: &[&str]) -> Failure {
    let arguments = ["isthmus", "explain", "shop/web"].iter().chain(arguments);
    // Without optimization, copies of this future would fill the stack of a test.
    Box::pin(verbs::run(Arguments::try_parse_from(arguments).unwrap()))
        .await
        .unwrap_err()
}

#[tokio::test]
async fn request_needs_a_pod() {
    for client in [&[][..], &["--from", "east"]] {
        for request in [["--method", "GET"], ["--path", "/"], ["--header", "a: b"]] {
            let failure = run(&[client, &request].concat()).await;
            assert_eq!(failure.kind(), Kind::Usage);
            assert!(
                failure.to_string().contains("--pod NAMESPACE/POD"),
                "{failure}"
            );
        }
    }
}
