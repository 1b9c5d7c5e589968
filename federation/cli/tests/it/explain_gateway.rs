//! `explain --gateway` with a sample of the agent's page.

use federation_cli::output::Report;
use federation_cli::verbs::explain_gateway::GatewayExplanation;
use serde_json::{Value, json};

#[test]
fn explanation_follows_the_request_on_each_port() {
    let port = |port: u16, protocol: &str, request: Value| {
        json!({
            "host": "shop.example.com", "port": port, "addresses": [], "protocol": protocol, "targets": [], "rules": [],
            "request": request,
        })
    };

    let rule = json!({
        "source": "HTTPRoute shop/web, rule 1", "clients": "all clients", "conditions": "path starts with /cart",
        "action": "web.shop",
    });

    let target = json!({"priority": 0, "address": "10.0.1.1:8080", "weight": 1, "cluster": "east", "mtls": null});
    let forwarded = json!({
        "rule": rule, "skipped": [], "action": "web.shop",
        "destinations": [{"to": "web.shop", "share": 1000, "status": null, "targets": [target]}],
    });
    let refused = json!({"rule": null, "skipped": [], "action": "respond with status 404", "destinations": []});
    let ports = json!([port(80, "HTTP", refused), port(443, "HTTPS", forwarded)]);

    let explanation = |ports| GatewayExplanation {
        gateway: "shop/edge".to_owned(),
        host: "shop.example.com".to_owned(),
        ports: serde_json::from_value(ports).unwrap(),
    };

    insta::assert_snapshot!(explanation(ports).to_text());
    assert!(
        explanation(json!([]))
            .to_text()
            .contains("accepts no connections")
    );
}
