#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

use agent_objects::{Document, KINDS};
use agent_policy::{Action, Certificate, Client, Request, Targets};
use serde_json::{Value, json};

use super::*;
use crate::ingress::contents::Reference;

/// Plans resources, which are in `shop` unless their name says more. The valid Secrets are
/// `isthmus-system/tls` and `shop/own`, and `isthmus-system/tls-cacert` has CA certificates. Only
/// `shop` has a ReferenceGrant for those of `isthmus-system`.
fn planned(documents: &[Value]) -> IstioGateways {
    let mut objects = LocalObjects::default();
    let from = json!([{ "group": "networking.istio.io", "kind": "Gateway", "namespace": "shop" }]);
    let grant = json!({ "from": from, "to": [{ "group": "", "kind": "Secret" }] });
    let grant = document("ReferenceGrant", "isthmus-system/shop", grant);

    for document in documents.iter().chain([&grant]) {
        let kind = document["kind"].as_str().unwrap();
        let is_known = |known: &&agent_objects::AnyKind| {
            known.resource.kind == kind && (kind != "Gateway" || known.resource.is_of_istio())
        };
        let document = Document::from_value(document).unwrap();
        let object = (KINDS.iter().find(is_known).unwrap().decode)(&document).unwrap();
        object.store(document.key(), &mut objects);
    }

    let certificate = Arc::new(Certificate {
        chain: "chain".to_owned(),
        key: "key".to_owned(),
    });

    let key = |text: &str| ObjectKey::from(text.to_owned());
    let mut contents = Contents {
        certificates: ["isthmus-system/tls", "shop/own"]
            .map(|name| (key(name), Ok(certificate.clone())))
            .into(),
        secret_authorities: [(key("isthmus-system/tls-cacert"), Ok("CA".to_owned()))].into(),
        ..Contents::default()
    };

    let system: Namespace = "isthmus-system".parse().unwrap();
    let settings = MeshSettings {
        ingress_namespace: Some(system.clone()),
        ..MeshSettings::default()
    };

    let workloads = workloads(&objects, &Default::default(), &settings, &system);
    let references: Vec<_> = references(&objects, &workloads, &settings)
        .into_iter()
        .map(|(_, one)| one)
        .collect();

    for reference in &references {
        let missing = "does not exist".to_owned();

        match reference.clone() {
            Reference::Certificate(key) => {
                _ = contents.certificates.entry(key).or_insert(Err(missing))
            }
            Reference::SecretAuthorities(key) => {
                _ = contents
                    .secret_authorities
                    .entry(key)
                    .or_insert(Err(missing))
            }
            other => panic!("{other:?}"),
        }
    }

    let planned = plan(&objects, &contents, &workloads, &settings);
    let is_read = |name: &String| references.contains(&Reference::Certificate(key(name)));
    assert!(
        planned
            .envoys
            .values()
            .flat_map(|envoys| envoys.ingress.certificates.keys())
            .all(is_read)
    );

    planned
}

fn document(kind: &str, name: &str, spec: Value) -> Value {
    let (namespace, name) = name.split_once('/').unwrap_or(("shop", name));
    json!({ "kind": kind, "metadata": { "name": name, "namespace": namespace }, "spec": spec })
}

fn gateway(name: &str, servers: Value) -> Value {
    document(
        "Gateway",
        name,
        json!({ "selector": { "istio": "ingressgateway" }, "servers": servers }),
    )
}

fn server(port: u16, protocol: &str, hosts: &[&str], tls: Value) -> Value {
    let mut server = json!({ "port": { "number": port, "protocol": protocol }, "hosts": hosts });
    if !tls.is_null() {
        server["tls"] = tls;
    }
    server
}

/// Answers requests below `path` with a status.
fn service(name: &str, hosts: &[&str], path: &str, status: u16) -> Value {
    let rule =
        json!({ "match": [{ "uri": { "prefix": path } }], "directResponse": { "status": status } });
    document(
        "VirtualService",
        name,
        json!({ "hosts": hosts, "gateways": ["shop/web"], "http": [rule] }),
    )
}

fn ingress(planned: &IstioGateways) -> &Ingress {
    assert_eq!(planned.envoys.len(), 1);
    &planned.envoys[&ObjectKey::from("isthmus-system/istio=ingressgateway".to_owned())].ingress
}

/// The status of a response, as Envoy selects host and rule.
fn answer(hosts: &agent_policy::HttpHosts, host: &str, path: &str) -> Option<u16> {
    let host: Hostname = host.to_owned().try_into().unwrap();
    let rules = host.covering().find_map(|host| hosts.get(&host))?;
    let request = Request {
        path: path.to_owned(),
        ..Request::default()
    };

    let client = Client {
        namespace: None,
        labels: &BTreeMap::new(),
    };

    rules
        .select(client, &request)
        .map(|rule| match &*rule.action {
            Action::Respond { status, .. } => *status,
            Action::Redirect(redirect) => redirect.status,
            Action::Forward(_) => 200,
        })
}

#[test]
fn most_specific_host_has_the_rules_of_all_its_virtual_services() {
    let planned = planned(&[
        gateway(
            "web",
            json!([
                server(
                    80,
                    "HTTP",
                    &["*.example.com", "./own.com", "other/other.com"],
                    Value::Null
                ),
                server(
                    80,
                    "HTTP",
                    &["secure.example.com"],
                    json!({ "httpsRedirect": true })
                ),
            ]),
        ),
        service("a", &["www.example.com"], "/", 201),
        service("b", &["www.example.com", "secure.example.com"], "/b", 202),
        service("c", &["*"], "/c", 203),
        service("d", &["own.com", "other.com"], "/", 204),
        service(
            "other/e",
            &["own.com", "other.com", "example.com"],
            "/",
            205,
        ),
    ]);

    let TcpPort::Http(hosts) = &ingress(&planned).tcp[&80.try_into().unwrap()] else {
        panic!("no HTTP")
    };

    for (host, path, expected) in [
        ("www.example.com", "/", Some(201)),
        ("www.example.com", "/b", Some(202)),
        ("www.example.com", "/c", Some(201)),
        ("a.example.com", "/c", Some(203)),
        ("a.example.com", "/", None),
        ("secure.example.com", "/b", Some(301)),
        ("own.com", "/", Some(204)),
        ("other.com", "/", Some(205)),
        ("example.com", "/", None),
    ] {
        assert_eq!(answer(hosts, host, path), expected, "{host}{path}");
    }
}

#[test]
fn conditions_on_pods_exclude_clients_of_gateways() {
    let rule = |conditions: Value, status: u16| json!({ "match": conditions, "directResponse": { "status": status } });
    let rules = json!([
        rule(json!([{ "sourceLabels": { "app": "a" } }, { "gateways": ["mesh"] }]), 201),
        rule(json!([{ "port": 81 }]), 202),
        { "match": [{ "uri": { "prefix": "/a" } }], "delegate": { "name": "delegate", "namespace": "other" } },
    ]);

    let root = json!({ "hosts": ["*"], "gateways": ["web", "mesh"], "http": rules });

    let planned = planned(&[
        gateway("web", json!([server(80, "HTTP", &["*"], Value::Null)])),
        document("VirtualService", "root", root),
        document(
            "VirtualService",
            "other/delegate",
            json!({ "http": [rule(json!([]), 203)] }),
        ),
    ]);

    let TcpPort::Http(hosts) = &ingress(&planned).tcp[&80.try_into().unwrap()] else {
        panic!("no HTTP")
    };

    assert_eq!(
        (answer(hosts, "a.com", "/"), answer(hosts, "a.com", "/a")),
        (None, Some(203))
    );
}

fn to(name: &str) -> Value {
    json!([{ "destination": { "host": name, "port": { "number": 443 } } }])
}

fn name(targets: &Targets) -> String {
    targets
        .iter()
        .map(|(to, _)| to.as_ref().unwrap().service.id.name.to_string())
        .collect()
}

#[test]
fn names_of_tls_connections_select_destinations() {
    let simple = |name: &str| json!({ "mode": "SIMPLE", "credentialName": name });

    let tls = |name: &str| json!({ "match": [{ "sniHosts": [name] }], "route": to("secure") });
    let planned = planned(&[
        gateway(
            "web",
            json!([
                server(
                    443,
                    "TLS",
                    &["*.example.com"],
                    json!({ "mode": "PASSTHROUGH" })
                ),
                server(443, "TLS", &["db.example.com"], simple("own")),
                server(
                    443,
                    "HTTPS",
                    &["www.example.com"],
                    json!({ "mode": "MUTUAL", "credentialName": "tls" })
                ),
                server(443, "HTTPS", &["broken.example.com"], simple("missing")),
                server(
                    444,
                    "HTTPS",
                    &["*"],
                    json!({ "mode": "MUTUAL", "credentialName": "own" })
                ),
                server(5432, "TCP", &["*"], Value::Null),
            ]),
        ),
        document(
            "VirtualService",
            "a",
            json!({
                "hosts": ["*.example.com"], "gateways": ["web"],
                "tls": [tls("a.example.com"), tls("db.example.com")],
                "tcp": [{ "match": [{ "port": 5432 }], "route": to("plain") }, { "route": to("db") }],
            }),
        ),
    ]);

    let ingress = ingress(&planned);
    let port = |number: u16| &ingress.tcp[&number.try_into().unwrap()];
    let TcpPort::Tls(hosts) = port(443) else {
        panic!("no TLS")
    };

    let describe = |(host, then): (&Hostname, &TlsHost)| match then {
        TlsHost::Mesh(_) => format!("{host}: mTLS"),
        TlsHost::Passthrough(to) => format!("{host} to {}", name(to)),
        TlsHost::Terminate {
            certificates,
            clients,
            then,
            ..
        } => {
            let to = if let Decrypted::Tcp(to) = then {
                name(to)
            } else {
                "HTTP".to_owned()
            };

            format!(
                "{host} with {} to {to}, clients {}",
                certificates.concat(),
                clients.is_some()
            )
        }
    };

    assert_eq!(
        hosts.iter().map(describe).collect::<Vec<_>>(),
        [
            "a.example.com to secure",
            "broken.example.com with  to HTTP, clients false",
            "db.example.com with shop/own to db, clients false",
            "www.example.com with isthmus-system/tls to HTTP, clients true",
        ]
    );

    // Without CA certificates, clients could not be verified.
    let TcpPort::Tls(hosts) = port(444) else {
        panic!("no TLS")
    };

    assert!(
        matches!(hosts.values().next(), Some(TlsHost::Terminate { certificates, .. }) if certificates.is_empty())
    );

    let TcpPort::Tcp(targets) = port(5432) else {
        panic!("no TCP")
    };

    assert_eq!(name(targets), "plain");

    let problems: Vec<_> = planned
        .problems
        .iter()
        .map(|one| (one.field.as_ref().unwrap().to_string(), one.message.clone()))
        .collect();
    assert_eq!(problems.len(), 2);

    let (field, message) = &problems[0];
    assert_eq!(field, "spec.servers[3].tls");
    assert!(
        message.contains("Secret shop/missing does not exist"),
        "{message}"
    );
}

#[test]
fn secrets_of_the_system_namespace_need_a_grant() {
    let servers = json!([server(
        443,
        "HTTPS",
        &["*"],
        json!({ "mode": "SIMPLE", "credentialName": "tls" })
    )]);

    for (name, expected) in [("shop/web", 1), ("other/web", 0)] {
        let planned = planned(&[gateway(name, servers.clone())]);
        let certificates = planned
            .envoys
            .values()
            .flat_map(|envoys| envoys.ingress.certificates.keys());
        assert_eq!(certificates.count(), expected, "{name}");
    }
}

#[test]
fn gateways_with_the_same_selector_share_envoys_and_ports() {
    let gateway = |name: &str, selector: Value, port: u16, protocol: &str| {
        let servers = [server(port, protocol, &["*"], Value::Null)];
        document(
            "Gateway",
            name,
            json!({ "selector": selector, "servers": servers }),
        )
    };

    let planned = planned(&[
        gateway("a", json!({ "istio": "ingressgateway" }), 80, "HTTP"),
        gateway(
            "b",
            json!({ "app": "istio-ingressgateway", "istio": "ingressgateway" }),
            80,
            "HTTP2",
        ),
        gateway("c", json!({ "app": "istio-ingressgateway" }), 80, "TCP"),
        gateway(
            "d",
            json!({ "istio": "ingressgateway", "zone": "a" }),
            80,
            "TCP",
        ),
        gateway("e", json!({ "app": "own" }), 81, "TCP"),
    ]);

    let found = planned
        .envoys
        .iter()
        .map(|(key, envoys)| (&*key.name, envoys.ingress.tcp.len()));

    assert_eq!(
        found.collect::<Vec<_>>(),
        [
            ("istio=ingressgateway", 1),
            ("app=own", 1),
            ("istio=ingressgateway,zone=a", 1)
        ]
    );

    let shared = ObjectKey::from("isthmus-system/istio=ingressgateway".to_owned());
    assert!(matches!(
        planned.envoys[&shared].ingress.tcp.values().next(),
        Some(TcpPort::Http(_))
    ));
}
