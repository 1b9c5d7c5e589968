//! Clients that a PeerAuthentication would refuse, with a sample of the agent's page.

use agent_manifests::analysis::analyze;
use federation_cli::output::Report;
use federation_cli::verbs::plain_text::PlainText;
use serde_json::json;

#[test]
fn clients_with_plain_text_are_listed_before_mtls_is_required() {
    let connection = |client: &str, port: u16, app: &str| {
        json!({
            "client": client, "pod": "10.0.1.1", "port": port, "namespace": "shop", "labels": { "app": app }, "seconds": 75,
        })
    };

    let page = json!([
        connection("10.0.9.9", 8080, "web"),
        connection("10.0.9.9", 9090, "web"),
        connection("10.0.9.8", 8080, "db")
    ]);

    let clients: PlainText = serde_json::from_value(page).unwrap();
    insta::assert_snapshot!(clients.to_text());

    let policy = "{apiVersion: security.istio.io/v1, kind: PeerAuthentication, metadata: {name: a, namespace: shop}, spec: \
                  {selector: {matchLabels: {app: web}}, mtls: {mode: STRICT}, portLevelMtls: {9090: {mode: PERMISSIVE}}}}";
    let refused = clients.refused_by(&analyze(
        &[("a.yaml".to_owned(), policy.into())],
        Default::default(),
    ));
    let refused: Vec<String> = refused.iter().map(ToString::to_string).collect();
    insta::assert_snapshot!(refused.join("\n"));
}
