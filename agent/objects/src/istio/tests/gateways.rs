//! Istio Gateways, and VirtualServices for them.

use agent_policy::{ClientCertificateMode, Clients, TlsVersion};
use serde_json::{Value, json};

use super::decode;
use crate::{IstioGateway, ObjectKey, Server, ServerKind, ServerTls, VirtualService};

fn server(fields: &Value) -> Result<Server, String> {
    let mut server =
        json!({ "port": { "number": 443, "name": "a", "protocol": "HTTPS" }, "hosts": ["*"] });
    server
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());

    let gateway = decode::<IstioGateway>(
        &json!({ "selector": { "istio": "ingressgateway" }, "servers": [server] }),
    );
    gateway.map(|mut gateway| gateway.servers.remove(0))
}

fn port(protocol: &str) -> Value {
    json!({ "number": 8080, "protocol": protocol })
}

#[test]
fn protocol_and_tls_mode_decide_what_a_server_does() {
    let tls = |clients: Option<ClientCertificateMode>| ServerTls {
        credentials: vec!["a".to_owned()],
        clients: clients.map(|mode| ("a".to_owned(), mode)),
        options: Default::default(),
    };

    let with = |mode: &str| json!({ "mode": mode, "credentialName": "a" });
    for (fields, expected) in [
        (
            json!({ "port": port("HTTP") }),
            ServerKind::Http { redirect: false },
        ),
        (
            json!({ "port": port("grpc"), "tls": { "httpsRedirect": true } }),
            ServerKind::Http { redirect: true },
        ),
        (
            json!({ "tls": with("SIMPLE") }),
            ServerKind::Https(tls(None)),
        ),
        (
            json!({ "tls": with("MUTUAL") }),
            ServerKind::Https(tls(Some(ClientCertificateMode::Required))),
        ),
        (
            json!({ "port": port("TLS"), "tls": with("OPTIONAL_MUTUAL") }),
            ServerKind::Tls(tls(Some(ClientCertificateMode::Optional))),
        ),
        (
            json!({ "tls": { "mode": "PASSTHROUGH" } }),
            ServerKind::Passthrough,
        ),
        (json!({ "port": port("MONGO") }), ServerKind::Tcp),
    ] {
        assert_eq!(server(&fields).unwrap().kind, expected, "{fields}");
    }

    let names = json!({ "mode": "MUTUAL", "credentialNames": ["a", "b"], "caCertCredentialName": "c", "minProtocolVersion": "TLSV1_3" });
    let ServerKind::Https(tls) = server(&json!({ "tls": names })).unwrap().kind else {
        panic!("no HTTPS")
    };

    assert_eq!(
        (
            tls.credentials.len(),
            tls.clients.unwrap().0,
            tls.options.min_version
        ),
        (2, "c".to_owned(), TlsVersion::V1_3)
    );
}

#[test]
fn hosts_can_be_for_a_namespace() {
    let tls = json!({ "mode": "PASSTHROUGH" });
    let hosts = ["*.example.com", "*/a.com", "./b.com", "other/c.com"];
    let hosts = server(&json!({ "tls": tls, "hosts": hosts }))
        .unwrap()
        .hosts;

    let only = |namespace: &str| Clients::In([namespace.parse().unwrap()].into());
    let hosts: Vec<_> = hosts
        .into_iter()
        .map(|host| (host.name.to_string(), host.namespaces))
        .collect();

    let expected = [
        ("*.example.com", Clients::All),
        ("a.com", Clients::All),
        ("b.com", only("shop")),
        ("c.com", only("other")),
    ];

    assert_eq!(
        hosts,
        expected.map(|(name, namespaces)| (name.to_owned(), namespaces))
    );
}

#[test]
fn errors_in_gateways_name_the_field() {
    let simple = |field: &str, value: Value| json!({ "tls": { "mode": "SIMPLE", "credentialName": "a", field: value } });
    for (fields, expected) in [
        (
            json!({ "port": port("UDP") }),
            ".port.protocol: \"UDP\" is not HTTP",
        ),
        (
            json!({ "port": { "number": 15021, "protocol": "HTTP" } }),
            ".port.number: Envoy itself uses",
        ),
        (json!({}), ".tls: is missing"),
        (json!({ "hosts": [] }), ".hosts: is missing or empty"),
        (
            json!({ "hosts": ["shop/a b"] }),
            ".hosts[0]: is not a host name",
        ),
        (json!({ "bind": "127.0.0.1" }), ".bind: is not supported"),
        (
            json!({ "tls": { "mode": "SIMPLE" } }),
            ".tls.credentialName: is missing",
        ),
        (
            json!({ "port": port("HTTP"), "tls": { "mode": "SIMPLE" } }),
            ".tls.mode: needs the protocol HTTPS",
        ),
        (
            json!({ "tls": { "mode": "SIMPLE", "serverCertificate": "/etc/a" } }),
            ".tls.credentialName: is missing",
        ),
        (
            simple("minProtocolVersion", json!("SSLV3")),
            ".tls.minProtocolVersion: ",
        ),
        (
            simple("credentialName", json!("a/b")),
            ".tls.credentialName: \"a/b\" is not the name",
        ),
    ] {
        let error = server(&fields).unwrap_err();
        assert!(
            error.starts_with(&format!("spec.servers[0]{expected}")),
            "{error}\n{expected}"
        );
    }

    assert!(
        decode::<IstioGateway>(&json!({}))
            .unwrap_err()
            .starts_with("spec.servers: is missing or empty")
    );
}

/// The names of the rules that apply to sidecars and to each gateway.
#[test]
fn rules_apply_to_the_gateways_that_they_name() {
    let rule = |name: &str, gateways: &[&str]| {
        let conditions: Vec<_> = gateways
            .iter()
            .map(|gateway| json!({ "gateways": [gateway] }))
            .collect();
        json!({ "name": name, "match": conditions, "route": [{ "destination": { "host": "web" } }] })
    };

    let spec = json!({
        "hosts": ["www.example.com", "web"],
        "gateways": ["mesh", "public", "./own", "infra/shared", "old.infra.svc.cluster.local"],
        "http": [rule("all", &[]), rule("mesh", &["mesh"]), rule("some", &["public", "infra/shared"])],
        "tcp": [{ "match": [{ "port": 81, "gateways": ["shop/own"] }], "route": [{ "destination": { "host": "a" } }] }],
    });

    let service = decode::<VirtualService>(&spec).unwrap();
    let names = |service: &VirtualService| -> Vec<String> {
        service
            .routes
            .rules
            .iter()
            .filter_map(|rule| rule.name.clone())
            .collect()
    };

    assert_eq!(
        (
            names(&service),
            service.positions.clone(),
            service.tcp.len()
        ),
        (vec!["all".to_owned(), "mesh".to_owned()], vec![0, 1], 0)
    );

    for (gateway, expected, tcp) in [
        ("shop/public", Some(&["all", "some"][..]), 0),
        ("shop/own", Some(&["all"]), 1),
        ("infra/shared", Some(&["all", "some"]), 0),
        ("infra/old", Some(&["all"]), 0),
        ("shop/other", None, 0),
    ] {
        let found = service.at(&ObjectKey::from(gateway.to_owned()));
        assert_eq!(
            found.as_ref().map(names).as_deref(),
            expected
                .map(|names| names.iter().map(ToString::to_string).collect::<Vec<_>>())
                .as_deref(),
            "{gateway}"
        );

        assert_eq!(
            found.map_or(0, |service| service.tcp.len()),
            tcp,
            "{gateway}"
        );
    }

    assert!(!service.is_delegate());
}
