use agent_exports::local::LocalEndpoint;
use agent_objects::Document;
use federation_model::{ServiceId, SpiffeId, TrustDomain, testing};
use serde_json::{Value, json};

use super::*;
use crate::security::security_policies;

const WEB: &str = "spiffe://west.lab/ns/shop/sa/web";
const OTHER: &str = "spiffe://west.lab/ns/shop/sa/other";
const GATEWAY: &str = "spiffe://west.lab/isthmus/gateway";

/// Whether `WEB`, `OTHER` and `GATEWAY` may call a Service with the selector `app=web`, and the
/// warning about the export. Gateways forward mTLS to the endpoints of the one with UDP, but
/// decrypt its datagrams.
fn access(specs: &[Value], protocol: Protocol) -> ([bool; 3], Option<String>) {
    let mut objects = LocalObjects::default();
    let mut add = |kind: &str, api: &str, name: &str, spec: &Value| {
        let metadata = json!({ "namespace": "demo", "name": name });
        let object = json!({ "apiVersion": api, "kind": kind, "metadata": metadata, "spec": spec });
        let document = Document::from_value(&object).unwrap();
        let kind = agent_objects::KINDS
            .iter()
            .find(|known| known.resource.kind == kind)
            .unwrap();

        (kind.decode)(&document)
            .unwrap()
            .store(document.key(), &mut objects);
    };

    add(
        "Service",
        "v1",
        "web",
        &json!({ "selector": { "app": "web" }, "ports": [{ "port": 80 }] }),
    );

    for (index, spec) in specs.iter().enumerate() {
        add(
            "AuthorizationPolicy",
            "security.istio.io/v1",
            &format!("p{index}"),
            spec,
        );
    }

    let address = "10.1.0.1:8080".parse().unwrap();
    let mut export = testing::export("east", "demo/web");
    export.ports[0].protocol = protocol;

    let [tcp, udp] = [Protocol::Tcp, Protocol::Udp].map(|of| {
        let backend = LocalEndpoint::new(80.try_into().unwrap(), address);
        Vec::from_iter((of == protocol).then_some(backend))
    });

    let own = LocalExport {
        backends: tcp,
        gateways_forward: protocol == Protocol::Udp,
        udp_backends: udp,
        ..LocalExport::new(export)
    };

    let id: ServiceId = "demo/web".parse().unwrap();
    let mut view = LocalView {
        exports: [(id.clone(), Arc::new(own))].into(),
        ..LocalView::default()
    };

    add_gateway_access(
        &mut view,
        &objects,
        &security_policies(&objects, &"isthmus-system".parse().unwrap()),
        &Workloads::default(),
    );

    let own: TrustDomain = "east.lab".parse().unwrap();
    let rules = view.exports[&id]
        .clients
        .values()
        .next()
        .cloned()
        .unwrap_or_default();

    let allowed = [WEB, OTHER, GATEWAY].map(|client| {
        let client: SpiffeId = client.parse().unwrap();
        rules.allow(&client, &own)
    });
    (allowed, view.warnings.remove(&id))
}

#[test]
fn gateways_check_identities_and_ports_and_deny_what_only_sidecars_can_check() {
    let from = |principal: &str| json!([{ "source": { "principals": [principal] } }]);
    let to = |operation: Value| json!([{ "operation": operation }]);
    let web = from("west.lab/ns/shop/sa/web");

    let [with_path, wrong_port, right_port] = [
        json!({ "paths": ["/a"] }),
        json!({ "ports": ["80"] }),
        json!({ "ports": ["8080"] }),
    ]
    .map(to);

    let app = |name: &str| json!({ "matchLabels": { "app": name } });
    let version = json!({ "matchLabels": { "version": "v1" } });

    for (specs, expected, is_warned) in [
        (vec![], [true; 3], false),
        (
            vec![json!({ "rules": [{ "from": web }] })],
            [true, false, false],
            false,
        ),
        (
            vec![json!({ "action": "DENY", "rules": [{ "from": web }] })],
            [false, true, false],
            false,
        ),
        (
            vec![json!({ "rules": [{ "from": web, "to": with_path }] })],
            [false; 3],
            true,
        ),
        (
            vec![json!({ "action": "DENY", "rules": [{ "from": web, "to": with_path }] })],
            [false, true, false],
            true,
        ),
        (
            vec![json!({ "rules": [{ "from": web, "to": wrong_port }] })],
            [false; 3],
            false,
        ),
        (
            vec![json!({ "rules": [{ "from": web, "to": right_port }] })],
            [true, false, false],
            false,
        ),
        (
            vec![json!({ "selector": app("other"), "action": "DENY", "rules": [{}] })],
            [true; 3],
            false,
        ),
        (
            vec![json!({ "selector": app("web"), "rules": [{ "from": web }] })],
            [true, false, false],
            false,
        ),
        (
            vec![json!({ "selector": { "matchLabels": { "istio": "ingressgateway" } } })],
            [true; 3],
            false,
        ),
        // The pods can have this label, or not.
        (
            vec![json!({ "selector": version, "rules": [{ "from": web }] })],
            [true, false, false],
            false,
        ),
        (
            vec![
                json!({ "selector": version, "rules": [{ "from": web }] }),
                json!({ "rules": [{ "from": from("west.lab/ns/shop/sa/other") }] }),
            ],
            [false, true, false],
            false,
        ),
        (
            vec![json!({ "action": "AUDIT", "rules": [{}] })],
            [true; 3],
            false,
        ),
        (
            vec![json!({ "action": "CUSTOM", "provider": { "name": "opa" }, "rules": [{}] })],
            [false; 3],
            true,
        ),
    ] {
        for protocol in [Protocol::Tcp, Protocol::Udp] {
            let (allowed, warning) = access(&specs, protocol);
            assert_eq!(
                (allowed, warning.is_some()),
                (expected, is_warned),
                "{protocol:?} {specs:?}"
            );
        }
    }
}

#[test]
fn target_port_of_a_member_stands_for_the_port_of_its_service() {
    let export = |ports: &[u16]| {
        let backend = |port: &u16| {
            LocalEndpoint::new(
                (*port).try_into().unwrap(),
                "10.1.0.1:8080".parse().unwrap(),
            )
        };
        LocalExport {
            backends: ports.iter().map(backend).collect(),
            ..LocalExport::new(testing::export("east", "demo/web"))
        }
    };

    let member = export(&[80, 8080]);
    let of_target =
        |service: &[u16]| service_ports(&member, &export(service), 8080.try_into().unwrap());
    assert_eq!(of_target(&[80]), [80].into());
    assert_eq!(of_target(&[80, 8080]), [8080].into());
}
