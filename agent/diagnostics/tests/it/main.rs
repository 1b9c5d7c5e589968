//! The page `/routes/NAMESPACE/SERVICE`.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::ExportedPort;
use agent_data_plane::client_rules::ClientRules;
use agent_ir::Clusterset;
use agent_policy::Client;
use agent_testkit::clusterset::{egress, port};
use agent_testkit::gateway_api::{edge, route};
use agent_testkit::resources::{parse, publish, resource};
use agent_testkit::routes_page::RoutesPage;
use agent_xds::MeshSender;
use federation_health::measurements::MAX_RULES;
use federation_model::{AppProtocol, ExportScope};
use federation_testkit::ca::Ca;
use serde_json::{Value, json};

const CLIENT: &str = "10.0.1.9";

fn documents() -> [Value; 2] {
    let subset = |version: &str| json!({"name": version, "labels": {"version": version}});
    let to = |subset: &str, weight: u32| json!({"destination": {"host": "web", "subset": subset}, "weight": weight});
    let rules = json!([
        {"match": [{"headers": {"end-user": {"exact": "jason"}}}], "route": [to("v2", 100)]},
        {"match": [{"uri": {"prefix": "/cart"}, "sourceLabels": {"app": "client"}}], "route": [to("v1", 75), to("v3", 25)]},
        {"match": [{"queryParams": {"id": {"exact": "1"}}, "method": {"exact": "POST"}}], "directResponse": {"status": 418}},
    ]);

    let virtual_service = "VirtualService";
    let destination_rule = "DestinationRule";
    let document = |kind: &str, spec: Value| json!({"apiVersion": "networking.istio.io/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec});

    [
        document(virtual_service, json!({"hosts": ["web"], "http": rules})),
        document(
            destination_rule,
            json!({"host": "web", "subsets": [subset("v1"), subset("v2")]}),
        ),
    ]
}

/// Two pods of the service `demo/web`, with their versions, and a client.
fn cluster(more: &[Value]) -> Vec<Value> {
    [
        &parse(include_str!("routes_page.yaml")),
        &documents()[..],
        more,
    ]
    .concat()
}

fn federation() -> Clusterset {
    agent_testkit::clusterset::config([("east", &Ca::new("east")), ("west", &Ca::new("west"))])
}

async fn page(more: &[Value]) -> RoutesPage {
    RoutesPage::for_resources(&cluster(more), federation()).await
}

fn addresses(targets: &Value) -> Vec<&str> {
    targets
        .as_array()
        .unwrap()
        .iter()
        .map(|target| target["address"].as_str().unwrap())
        .collect()
}

#[tokio::test]
async fn page_lists_endpoints_and_rules_of_each_port() {
    let page = page(&[]).await;
    let ports = page.get("demo/web", &[]).await;
    let http = &ports[0];
    assert_eq!(
        (&http["host"], &http["port"]),
        (&json!("web.demo.svc.cluster.local"), &json!(80))
    );

    assert_eq!(
        addresses(&http["targets"]),
        ["10.0.1.1:8080", "10.0.1.2:8080"]
    );
    assert_eq!(http["request"], Value::Null);

    let rule = json!({
        "source": "VirtualService demo/web, rule 2",
        "clients": "all clients",
        "conditions": "client with label app=client, path starts with /cart",
        "action": "75 % web.demo subset v1, 25 % subset v3",
    });

    assert_eq!(
        (http["rules"].as_array().unwrap().len(), &http["rules"][1]),
        (3, &rule)
    );

    assert_eq!(
        (&ports[1]["port"], &ports[1]["rules"]),
        (&json!(5432), &json!([])),
        "TCP has no requests"
    );
    assert_eq!(page.get("demo/other", &[]).await, json!([]));
}

#[tokio::test]
async fn page_shows_what_happens_to_a_request() {
    let page = page(&[]).await;
    let evaluate = async |parameters: &[(&str, &str)]| {
        page.get("demo/web", parameters).await[0]["request"].clone()
    };

    let cart = evaluate(&[("path", "/cart?id=1"), ("pod", CLIENT)]).await;
    assert_eq!(cart["rule"]["source"], "VirtualService demo/web, rule 2");
    let skipped = json!([{"source": "VirtualService demo/web, rule 1", "reason": "requires: header end-user is jason"}]);
    assert_eq!(cart["skipped"], skipped);
    let [v1, v3] = [&cart["destinations"][0], &cart["destinations"][1]];
    assert_eq!(
        (&v1["share"], &v1["status"], addresses(&v1["targets"])),
        (&json!(750), &Value::Null, vec!["10.0.1.1:8080"])
    );
    assert_eq!(
        (&v3["to"], &v3["status"]),
        (&json!("web.demo subset v3"), &json!(503)),
        "the subset does not exist"
    );

    let labeled = [
        ("path", "/cart"),
        ("namespace", "demo"),
        ("label", "app=client"),
        ("header", "X: 1"),
        ("header", "End-User: jason"),
    ];
    assert_eq!(
        evaluate(&labeled).await["rule"]["source"],
        "VirtualService demo/web, rule 1"
    );
    let tea = evaluate(&[("path", "/?id=1"), ("method", "POST")]).await;
    assert_eq!(
        (&tea["action"], &tea["destinations"]),
        (&json!("respond with status 418"), &json!([]))
    );
    let unmatched = evaluate(&[("path", "/")]).await;
    assert_eq!(
        (&unmatched["rule"], &unmatched["action"]),
        (
            &Value::Null,
            &json!("respond with status 404, because no rule matches")
        )
    );
    let tcp = &page.get("demo/web", &[("path", "/")]).await[1]["request"];
    assert_eq!(
        tcp["destinations"][0]["to"],
        "web.demo.svc.cluster.local:5432"
    );
}

#[tokio::test]
async fn page_shows_no_mtls_where_a_destination_rule_disables_it() {
    let rule = json!({
        "apiVersion": "networking.istio.io/v1", "kind": "DestinationRule", "metadata": {"name": "web"},
        "spec": {"host": "web", "trafficPolicy": {"tls": {"mode": "DISABLE"}}},
    });

    for (rules, has_mtls) in [(&[][..], true), (&[rule], false)] {
        let page = page(rules).await;
        assert_eq!(
            page.get("demo/web", &[]).await[0]["targets"][0]["mtls"].is_string(),
            has_mtls
        );
    }
}

#[tokio::test]
async fn page_rejects_invalid_parameters() {
    let page = page(&[]).await;

    for (name, value) in [
        ("path", "cart"),
        ("header", "x"),
        ("label", "x"),
        ("pod", "10.0.1.3"),
        ("namespace", "A B"),
        ("user", "x"),
    ] {
        let (status, problem) = page.send("demo/web", &[(name, value)]).await;
        assert!(
            status == 400 && problem.contains(name) && problem.contains("use "),
            "{status}: {problem}"
        );
    }
}

#[tokio::test]
async fn page_explains_hosts_outside_of_the_clusterset() {
    let object = |kind: &str, spec: Value| json!({"apiVersion": "networking.istio.io/v1", "kind": kind, "metadata": {"name": "a"}, "spec": spec});
    let port = json!({"number": 80, "name": "http", "protocol": "HTTP", "targetPort": 443});
    let entry = json!({"hosts": ["api.example.com"], "ports": [port], "resolution": "DNS"});
    let rules = json!([
        {"match": [{"uri": {"prefix": "/web"}}], "route": [{"destination": {"host": "web"}}]},
        {"route": [{"destination": {"host": "api.example.com"}}]},
    ]);

    let rules = json!({"hosts": ["api.example.com"], "http": rules});
    let documents = [
        object("ServiceEntry", entry),
        object("VirtualService", rules),
    ];
    let page = page(&documents).await;
    let id = agent_translate::routing::service_entries::host_id("api.example.com")
        .unwrap()
        .to_string();

    for (path, expected) in [
        ("/", &["api.example.com:443"][..]),
        ("/web", &["10.0.1.1:8080", "10.0.1.2:8080"]),
    ] {
        let ports = page.get(&id, &[("path", path)]).await;
        assert_eq!(
            (&ports[0]["host"], &ports[0]["port"]),
            (&json!("api.example.com"), &json!(80))
        );

        let destination = &ports[0]["request"]["destinations"][0];
        assert_eq!(
            (
                addresses(&destination["targets"]).as_slice(),
                &destination["status"]
            ),
            (expected, &Value::Null)
        );
    }
}

#[test]
fn clients_prefer_the_service_entry_of_their_namespace() {
    let entries = [
        ("private", "."),
        ("isthmus-system", "*"),
        ("team", "*"),
        ("shop", "."),
    ]
    .map(|(namespace, export)| {
        let port = json!({"number": 80, "name": "http", "protocol": "HTTP"});
        let mut entry = resource(
            "ServiceEntry",
            "api",
            json!({"hosts": ["api.example.com"], "ports": [port], "exportTo": [export]}),
        );
        entry["metadata"]["namespace"] = namespace.into();
        entry
    });

    let ir = publish(&MeshSender::default(), &entries, federation()).ir;

    for (client, owner) in [
        ("private", "private"),
        ("shop", "shop"),
        ("team", "team"),
        ("demo", "isthmus-system"),
    ] {
        let client = client.parse().unwrap();
        let view = ir.for_client(Client {
            namespace: Some(&client),
            ..Client::UNKNOWN
        });

        let scope = view.egress_scope();
        let port = &view.external_ports()[scope.external[0]];
        assert_eq!(
            (scope.external.len(), port.host.namespace.as_str()),
            (1, owner)
        );

        assert_eq!(
            view.external_port(&port.id.port),
            Some(port),
            "explain agrees"
        );
    }
}

#[test]
fn servers_get_the_first_rules_for_the_clusterset() {
    let listener = |number| {
        (
            port("demo/web", number),
            egress("127.240.0.1", AppProtocol::Http, []),
        )
    };

    let egress = (1..=100).map(listener).collect();
    let translation = publish(
        &MeshSender::default(),
        &cluster(&[]),
        Clusterset {
            imports: egress,
            ..federation()
        },
    );

    let reported = agent_diagnostics::reported(&translation.ir);
    let first = reported.values().next().unwrap();
    assert_eq!(first[1].action, "75 % web.demo subset v1, 25 % subset v3");
    assert_eq!(
        (first.len(), reported.values().flatten().count()),
        (3, MAX_RULES)
    );
}

#[tokio::test]
async fn page_follows_a_request_to_a_gateway() {
    let listeners = [
        json!({"port": 80, "protocol": "HTTP"}),
        json!({"port": 5432, "protocol": "TCP"}),
    ];
    let web = json!({"name": "web", "port": 80});
    let page = page(&[
resource("GatewayClass", "isthmus", json!({"controllerName": agent_objects::GATEWAY_CONTROLLER})),
edge(listeners),
route("HTTPRoute", "*.example.com", json!([{"backendRefs": [web]}, {"matches": [{"path": {"value": "/cart"}}], "backendRefs": [web]}])),
route("TCPRoute", "*", json!([{"backendRefs": [web, {"name": "missing", "port": 80, "weight": 3}]}])),
]).await;

    let to_cart = [
        ("header", "host: shop.example.com"),
        ("label", "app=client"),
        ("path", "/cart"),
    ];
    let (status, text) = page.send_to("gateways/demo/edge", &to_cart).await;
    let ports: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(
        (status, &ports[0]["request"]["rule"]["source"]),
        (200, &json!("HTTPRoute demo/any.example.com, rule 2"))
    );
    let destinations = &ports[1]["request"]["destinations"];
    assert_eq!(
        (
            &destinations[0]["share"],
            addresses(&destinations[0]["targets"]).len()
        ),
        (&json!(250), 2)
    );
    assert_eq!(destinations[1]["status"], 503);

    let (_, text) = page
        .send_to("gateways/demo/edge", &[("header", "host: other.example")])
        .await;
    assert!(text.contains("no route has this host"), "{text}");
    assert_eq!(page.send_to("gateways/demo/edge", &[]).await.0, 400);
    assert_eq!(page.send_to("gateways/demo/other", &to_cart).await.0, 404);
}

#[tokio::test]
async fn page_says_who_may_call_a_service() {
    let policy = json!({
        "apiVersion": "security.istio.io/v1", "kind": "AuthorizationPolicy", "metadata": { "name": "web" },
        "spec": {
            "selector": { "matchLabels": { "version": "v1" } },
            "rules": [{
                "from": [{ "source": { "principals": ["west.lab/ns/shop/sa/web"] } }],
                "to": [{ "operation": { "paths": ["/pay"] } }],
            }],
        },
    });

    let mut imports = federation();
    imports.exports.insert(port("demo/web", 80), exported());

    let page = RoutesPage::for_resources(&cluster(&[policy]), imports).await;
    let check = async |parameters: &[(&str, &str)]| {
        let (status, text) = page.send_to("access/demo/web", parameters).await;
        assert_eq!(status, 200, "{text}");

        let check: Value = serde_json::from_str(&text).unwrap();
        let decisions = check["ports"][0]["decisions"].as_array().unwrap().clone();

        let decision = |decision: &Value| {
            format!(
                "{}: {}",
                decision["pods"][0].as_str().unwrap(),
                decision["verdict"].as_str().unwrap()
            )
        };

        let mut decisions: Vec<String> = decisions.iter().map(decision).collect();
        decisions.sort();
        decisions
    };

    let west = ("client", "west/shop/web");
    assert_eq!(
        check(&[west]).await,
        ["10.0.1.1:8080: depends", "10.0.1.2:8080: allowed"]
    );

    let paid = [west, ("path", "/pay")];
    assert_eq!(
        check(&paid).await,
        ["10.0.1.1:8080: allowed", "10.0.1.2:8080: allowed"]
    );
    assert_eq!(
        check(&[("client", "none")]).await,
        ["10.0.1.1:8080: refused", "10.0.1.2:8080: allowed"]
    );

    let (status, text) = page
        .send_to("access/demo/web", &[("client", "north/a/b")])
        .await;
    assert_eq!((status, text.as_str()), (400, "there is no cluster north"));

    let (_, matrix) = page.send_to("access", &[]).await;
    let matrix: Value = serde_json::from_str(&matrix).unwrap();
    assert_eq!(
        matrix.as_array().unwrap().len(),
        6,
        "two ports, one client with and without mTLS, and the gateway of west"
    );

    for (client, expected) in [("demo/web", "all"), ("west/demo/web", "unknown")] {
        let (_, text) = page.send_to("client", &[("client", client)]).await;
        assert_eq!(text, json!({ "proxies": expected }).to_string());
    }
}

#[test]
fn rules_about_exported_services_are_reported() {
    let policy = json!({
        "apiVersion": "security.istio.io/v1", "kind": "AuthorizationPolicy", "metadata": { "name": "web" },
        "spec": {
            "action": "DENY",
            "rules": [{
                "from": [{ "source": { "serviceAccounts": ["a", "b"], "notIpBlocks": ["10.0.0.0/8"] } }],
                "to": [{ "operation": { "methods": ["POST"], "paths": ["/pay*"] } }, { "operation": { "ports": ["80"] } }],
                "when": [{ "key": "request.auth.claims[group]", "notValues": ["admins"] }],
            }],
        },
    });

    let resources = cluster(&[policy]);
    let reported = |config: &Clusterset| {
        agent_diagnostics::reported_access(
            &publish(&MeshSender::default(), &resources, config.clone()).ir,
        )
    };

    let mut config = federation();
    assert_eq!(
        reported(&config),
        BTreeMap::new(),
        "the service is not exported"
    );

    config.exports.insert(port("demo/web", 80), exported());
    let reported = reported(&config);
    let rules = &reported[&"demo/web".parse().unwrap()];

    let expected = json!([{
        "source": "AuthorizationPolicy demo/web",
        "clients": "client service account demo/a or service account demo/b, address not 10.0.0.0/8",
        "conditions": "method POST, path /pay* or port 80, and claim group not admins",
        "action": "refuse",
    }]);
    assert_eq!(serde_json::to_value(rules).unwrap(), expected);
}

pub(crate) fn exported() -> ExportedPort {
    ExportedPort {
        scope: ExportScope::All,
        end_to_end: true,
        endpoints: Arc::default(),
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: ClientRules::default(),
        proxy_protocol: false,
        traits: Default::default(),
    }
}
