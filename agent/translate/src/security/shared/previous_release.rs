//! Agents publish and decode shared policies as the previous release does.

use federation_model::testing::{export, parse};
use federation_testkit::fixtures;

use super::*;

/// Specs with each action and each field that a shared policy can have.
fn specs() -> Vec<Value> {
    let source = json!({
        "principals": ["cluster.local/ns/shop/sa/web", "west.lab/*"], "notPrincipals": ["*/sa/test"],
        "namespaces": ["shop"], "notNamespaces": ["test-*"],
        "serviceAccounts": ["web", "demo/db"], "notServiceAccounts": ["test"],
        "requestPrincipals": ["*"], "notRequestPrincipals": ["https://issuer.example/guest"],
        "ipBlocks": ["10.0.0.0/8"], "notIpBlocks": ["10.0.0.1"],
        "remoteIpBlocks": ["2001:db8::/32"], "notRemoteIpBlocks": ["192.0.2.0/24"],
    });

    let operation = json!({
        "hosts": ["*.example"], "notHosts": ["admin.example"], "ports": ["80"], "notPorts": ["81"],
        "methods": ["GET"], "notMethods": ["POST"], "paths": ["/a/{*}/b/{**}"], "notPaths": ["/admin*"],
    });

    let when = [
        ("source.ip", "10.0.0.1"),
        ("remote.ip", "192.0.2.0/24"),
        ("destination.ip", "10.1.0.0/16"),
        ("destination.port", "80"),
        ("source.principal", "cluster.local/ns/shop/sa/web"),
        ("source.namespace", "shop"),
        ("source.serviceAccount", "shop/web"),
        ("connection.sni", "*.example"),
        ("request.auth.principal", "https://issuer.example/*"),
        ("request.auth.audiences", "shop"),
        ("request.auth.presenter", "web"),
        ("request.auth.claims[realm][roles]", "\"café\""),
        ("request.headers[X-User]", "a*"),
    ];

    let when = when.map(|(key, value)| json!({ "key": key, "values": [value] }));
    let rule = json!({ "from": [{ "source": source }], "to": [{ "operation": operation }] });
    let negated = json!({ "when": [{ "key": "source.namespace", "notValues": ["shop"] }] });

    vec![
        Value::Null,
        json!({ "selector": { "matchLabels": { "version": "v1" } }, "rules": [rule, { "when": when }] }),
        json!({ "action": "DENY", "rules": [rule, negated] }),
        json!({ "action": "AUDIT", "rules": [{}] }),
    ]
}

/// One line for each policy: the text that `east` publishes, and the policy that other clusters
/// decode from the text.
fn record() -> String {
    let id: ServiceId = parse("shop/web");
    let mut objects = LocalObjects::default();
    let kind = agent_objects::KINDS
        .iter()
        .find(|kind| kind.resource.kind == "AuthorizationPolicy")
        .unwrap();

    for (index, spec) in specs().into_iter().enumerate() {
        let labels = json!({ "isthmus.dev/share": "clusterset" });
        let metadata =
            json!({ "namespace": "shop", "name": format!("p{index}"), "labels": labels });
        let resource = json!({ "metadata": metadata, "spec": spec });
        let document = Document::from_value(&resource).unwrap();
        (kind.decode)(&document)
            .unwrap()
            .store(document.key(), &mut objects);
    }

    let exports = [(
        id.clone(),
        Arc::new(LocalExport::new(export("east", "shop/web"))),
    )]
    .into();

    let mut view = LocalView {
        exports,
        ..LocalView::default()
    };
    share_policies(&mut view, &objects);

    let line = |SharedPolicy { name, spec }: &SharedPolicy| {
        let decoded = decode(&id, name, spec, &parse("east.lab")).unwrap();
        json!({ "name": name, "published": spec, "decoded": decoded }).to_string() + "\n"
    };
    view.exports[&id].export.policies.iter().map(line).collect()
}

#[test]
fn shared_policies_keep_their_text_and_meaning() {
    let written = record();
    assert_eq!(written.lines().count(), specs().len());
    fixtures::assert_unchanged("shared-policies.jsonl", written);
}
