#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;

use agent_objects::{Document, KINDS};
use agent_policy::{
    Action, Certificate, Client, Hostname, HttpHosts, Request, Targets, TcpPort, TlsHost,
};
use serde_json::json;

use super::*;

/// Resources without a namespace are in `shop`. `web.example.com` has a certificate there.
fn planned(documents: &[Value]) -> Ingresses {
    let class = json!({
        "kind": "GatewayClass", "metadata": { "name": "isthmus" }, "spec": { "controllerName": "isthmus.dev/gateway" },
    });

    let mut objects = LocalObjects::default();
    for document in documents.iter().chain([&class]) {
        let kind = KINDS
            .iter()
            .find(|kind| document["kind"] == kind.resource.kind)
            .unwrap();

        let mut document = document.clone();
        if kind.resource.namespaced && document["metadata"]["namespace"].is_null() {
            document["metadata"]["namespace"] = "shop".into();
        }

        let document = Document::from_value(&document).unwrap();
        let object = (kind.decode)(&document).unwrap_or_else(|finding| panic!("{finding}"));
        object.store(document.key(), &mut objects);
    }

    let certificate = Arc::new(Certificate {
        chain: "chain".to_owned(),
        key: "key".to_owned(),
    });

    let certificates = [(ObjectKey::from("shop/tls".to_owned()), Ok(certificate))].into();
    let labels = Arc::new([("team".to_owned(), "a".to_owned())].into());
    let state = EnvoyState {
        addresses: vec![GatewayAddress::Ip("192.0.2.1".parse().unwrap())],
        is_ready: true,
    };

    plan(Input {
        objects: &objects,
        namespaces: &[("labeled".parse().unwrap(), labels)].into(),
        ports: &TargetPorts::new(),
        contents: &Contents {
            certificates,
            ..Contents::default()
        },
        states: &[(ObjectKey::from("shop/web".to_owned()), state)].into(),
        exposure: &Default::default(),
        global_hosts: &Default::default(),
        cluster_domain: &Default::default(),
    })
}

fn gateway(listeners: &Value) -> Value {
    let spec = json!({ "gatewayClassName": "isthmus", "listeners": listeners });
    json!({ "kind": "Gateway", "metadata": { "name": "web", "generation": 3 }, "spec": spec })
}

fn listener(name: &str, port: u16, protocol: &str, more: &Value) -> Value {
    let mut listener = json!({ "name": name, "port": port, "protocol": protocol });
    listener
        .as_object_mut()
        .unwrap()
        .extend(more.as_object().cloned().unwrap_or_default());
    listener
}

/// A route to the Service `name` for the Gateway `web`.
fn route(kind: &str, name: &str, spec: &Value) -> Value {
    let mut all = json!({
        "parentRefs": [{ "name": "web", "namespace": "shop" }],
        "rules": [{ "backendRefs": [{ "name": name, "port": 80 }] }],
    });
    all.as_object_mut()
        .unwrap()
        .extend(spec.as_object().cloned().unwrap_or_default());
    json!({ "kind": kind, "metadata": { "name": name }, "spec": all })
}

/// The false conditions, and true ones with an unusual reason, as `Type=Reason`.
fn problems(conditions: &Value) -> Vec<String> {
    let conditions = conditions.as_array().unwrap().iter();
    let text = |condition: &Value, field: &str| condition[field].as_str().unwrap().to_owned();
    let notable = conditions.filter(|condition| {
        condition["reason"] != condition["type"] && condition["reason"] != "NoConflicts"
    });
    notable
        .map(|condition| format!("{}={}", text(condition, "type"), text(condition, "reason")))
        .collect()
}

fn status(planned: &Ingresses) -> &Value {
    &planned.statuses[&(&Gateway::RESOURCE, ObjectKey::from("shop/web".to_owned()))].status
}

#[test]
fn listeners_report_what_is_wrong() {
    let secret = |name: &str| json!({ "tls": { "certificateRefs": [{ "name": name }] } });
    let of_other =
        json!({ "tls": { "certificateRefs": [{ "name": "tls", "namespace": "other" }] } });
    let kinds = json!({ "allowedRoutes": { "kinds": [{ "kind": "TCPRoute" }] } });

    let listeners = [
        (listener("http", 80, "HTTP", &Value::Null), ""),
        (
            listener("other-host", 80, "HTTP", &json!({ "hostname": "a.com" })),
            "",
        ),
        (
            listener("same-host", 80, "HTTP", &json!({ "hostname": "A.com" })),
            "Accepted=HostnameConflict Programmed=HostnameConflict Conflicted=HostnameConflict",
        ),
        (
            listener("same-port", 80, "TCP", &Value::Null),
            "Accepted=ProtocolConflict Programmed=ProtocolConflict Conflicted=ProtocolConflict",
        ),
        (listener("udp", 80, "UDP", &Value::Null), ""),
        (listener("https", 443, "HTTPS", &secret("tls")), ""),
        (
            listener("no-certificate", 444, "HTTPS", &Value::Null),
            "Programmed=Invalid ResolvedRefs=InvalidCertificateRef",
        ),
        (
            listener("unknown-secret", 445, "HTTPS", &secret("unknown")),
            "Programmed=Invalid ResolvedRefs=InvalidCertificateRef",
        ),
        (
            listener("of-other", 446, "HTTPS", &of_other),
            "Programmed=Invalid ResolvedRefs=RefNotPermitted",
        ),
        (
            listener("kinds", 81, "HTTP", &kinds),
            "Programmed=Invalid ResolvedRefs=InvalidRouteKinds",
        ),
        (
            listener("unknown", 82, "QUIC", &Value::Null),
            "Accepted=UnsupportedProtocol Programmed=UnsupportedProtocol",
        ),
        (
            listener("reserved", 15_021, "HTTP", &Value::Null),
            "Accepted=PortUnavailable Programmed=PortUnavailable",
        ),
    ];

    let planned = planned(&[gateway(
        &listeners
            .iter()
            .map(|(listener, _)| listener.clone())
            .collect(),
    )]);

    let status = status(&planned);

    for ((listener, expected), status) in listeners
        .iter()
        .zip(status["listeners"].as_array().unwrap())
    {
        assert_eq!(
            problems(&status["conditions"]).join(" "),
            *expected,
            "{}",
            listener["name"]
        );
    }

    assert_eq!(
        problems(&status["conditions"]),
        ["Accepted=ListenersNotValid"]
    );
    assert_eq!(
        status["addresses"],
        json!([{ "type": "IPAddress", "value": "192.0.2.1" }])
    );

    let gateway = planned.gateways.values().next().unwrap();
    let ports: Vec<String> = gateway
        .pods
        .as_ref()
        .unwrap()
        .ports
        .iter()
        .map(|&(port, udp)| format!("{port}{}", if udp { "/udp" } else { "" }))
        .collect();

    assert_eq!(ports, ["80", "443", "80/udp"]);
}

#[test]
fn gateway_warns_that_clients_need_no_valid_certificate() {
    let warnings = |mode: &str| {
        let mut gateway = gateway(&json!([listener("http", 80, "HTTP", &Value::Null)]));
        let authorities = json!([{ "group": "", "kind": "ConfigMap", "name": "clients" }]);
        let validation = json!({ "caCertificateRefs": authorities, "mode": mode });
        let of_port = json!({ "port": 443, "tls": { "validation": validation } });
        gateway["spec"]["tls"] = json!({ "frontend": { "default": {}, "perPort": [of_port] } });
        problems(&status(&planned(&[gateway]))["conditions"])
    };

    assert_eq!(
        warnings("AllowInsecureFallback"),
        ["InsecureFrontendValidationMode=ConfigurationChanged"]
    );
    assert!(warnings("AllowValidOnly").is_empty());
}

#[test]
fn routes_learn_why_a_gateway_refuses_them() {
    let listeners = json!([
        listener("http", 80, "HTTP", &json!({ "hostname": "*.example.com" })),
        listener("tcp", 81, "TCP", &Value::Null),
        listener(
            "teams",
            82,
            "HTTP",
            &json!({ "allowedRoutes": { "namespaces": {
            "from": "Selector", "selector": { "matchLabels": { "team": "a" } },
        } } })
        ),
    ]);

    let parent = |more: &Value| {
        let mut parent = json!({ "name": "web", "namespace": "shop" });
        parent
            .as_object_mut()
            .unwrap()
            .extend(more.as_object().cloned().unwrap_or_default());
        json!({ "parentRefs": [parent] })
    };

    let in_namespace = |mut route: Value, namespace: &str| {
        route["metadata"]["namespace"] = namespace.into();
        route
    };

    for (route, expected) in [
        (route("HTTPRoute", "a", &Value::Null), "accepted"),
        (
            route(
                "HTTPRoute",
                "a",
                &json!({ "hostnames": ["a.example.com", "a.com"] }),
            ),
            "accepted",
        ),
        (
            route("HTTPRoute", "a", &json!({ "hostnames": ["a.com"] })),
            "NoMatchingListenerHostname",
        ),
        (route("TCPRoute", "a", &Value::Null), "accepted"),
        (
            route("UDPRoute", "a", &Value::Null),
            "NotAllowedByListeners",
        ),
        (
            route("HTTPRoute", "a", &parent(&json!({ "sectionName": "tcp" }))),
            "NotAllowedByListeners",
        ),
        (
            route(
                "HTTPRoute",
                "a",
                &parent(&json!({ "sectionName": "unknown" })),
            ),
            "NoMatchingParent",
        ),
        (
            route("HTTPRoute", "a", &parent(&json!({ "port": 83 }))),
            "NoMatchingParent",
        ),
        (
            in_namespace(route("HTTPRoute", "a", &Value::Null), "other"),
            "NotAllowedByListeners",
        ),
        (
            in_namespace(route("HTTPRoute", "a", &Value::Null), "labeled"),
            "accepted",
        ),
    ] {
        let planned = planned(&[gateway(&listeners), route.clone()]);
        let result = planned
            .routes
            .values()
            .next()
            .unwrap()
            .accepted
            .first()
            .unwrap();

        assert_eq!(
            result
                .1
                .as_ref()
                .map_or_else(|cause| cause.reason, |()| "accepted"),
            expected,
            "{route}"
        );

        let attached: u64 = status(&planned)["listeners"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|one| one["attachedRoutes"].as_u64())
            .sum();
        assert_eq!(attached > 0, expected == "accepted", "{route}");
    }

    let other = json!({ "parentRefs": [{ "name": "of-another-controller" }] });
    let planned = planned(&[gateway(&listeners), route("HTTPRoute", "a", &other)]);
    assert!(
        planned
            .routes
            .values()
            .all(|result| result.accepted.is_empty())
    );
}

/// The Service that gets a request for `/` and a host.
fn destination(hosts: &HttpHosts, host: &str) -> Option<String> {
    let host = Hostname::try_from(host.to_owned()).unwrap();
    let rules = host.covering().find_map(|host| hosts.get(&host))?;
    let request = Request {
        path: "/".to_owned(),
        ..Request::default()
    };

    let rule = rules.select(
        Client {
            namespace: None,
            labels: &BTreeMap::new(),
        },
        &request,
    )?;
    let Action::Forward(forward) = rule.action.as_ref() else {
        return None;
    };

    forward
        .to
        .first()?
        .to
        .as_ref()
        .map(|to| to.service.id.name.to_string())
}

#[test]
fn request_follows_only_rules_of_the_most_specific_listener() {
    let attached =
        |section: &str| json!({ "parentRefs": [{ "name": "web", "sectionName": section }] });

    let planned = planned(&[
        gateway(&json!([
            listener("all", 80, "HTTP", &Value::Null),
            listener(
                "wildcard",
                80,
                "HTTP",
                &json!({ "hostname": "*.example.com" })
            ),
            listener("one", 80, "HTTP", &json!({ "hostname": "a.example.com" })),
        ])),
        route("HTTPRoute", "to-all", &attached("all")),
        route("HTTPRoute", "to-wildcard", &attached("wildcard")),
        route(
            "HTTPRoute",
            "to-wildcard-b",
            &json!({
                "parentRefs": [{ "name": "web", "sectionName": "wildcard" }], "hostnames": ["b.example.com"],
            }),
        ),
    ]);

    let gateway = planned.gateways.values().next().unwrap();
    let TcpPort::Http(hosts) = &gateway.ingress.tcp[&80.try_into().unwrap()] else {
        panic!("{gateway:?}")
    };

    for (host, expected) in [
        ("other.com", Some("to-all")),
        ("x.example.com", Some("to-wildcard")),
        ("b.example.com", Some("to-wildcard-b")),
        ("a.example.com", None),
    ] {
        assert_eq!(destination(hosts, host).as_deref(), expected, "{host}");
    }
}

#[test]
fn oldest_hosts_of_other_namespaces_get_the_wildcard_routes_that_fit() {
    let header = json!({"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "a", "value": "a".repeat(4_000)}]}});
    let rule = json!({"matches": vec![json!({"path": {"value": "/"}}); 64], "filters": [header], "backendRefs": [{"name": "all", "port": 80}]});
    let mut documents = vec![
        gateway(&json!([listener(
            "http",
            80,
            "HTTP",
            &json!({"allowedRoutes": {"namespaces": {"from": "All"}}})
        )])),
        route("HTTPRoute", "all", &json!({"rules": [rule]})),
    ];

    documents[1]["metadata"]["namespace"] = "team".into();
    let only_host = |host: String| json!({"hostnames": [host], "rules": [{"matches": [{"path": {"value": "/own"}}]}]});

    for number in 0..500 {
        let mut foreign = route(
            "HTTPRoute",
            &format!("r{number:03}"),
            &only_host(format!("h{number}.example.com")),
        );
        foreign["metadata"]["namespace"] = "other".into();
        documents.push(foreign);
    }

    documents.push(route(
        "HTTPRoute",
        "own",
        &only_host("own.example.com".to_owned()),
    ));

    documents.last_mut().unwrap()["metadata"]["namespace"] = "team".into();
    let planned = planned(&documents);
    let gateway = planned.gateways.values().next().unwrap();
    let TcpPort::Http(hosts) = &gateway.ingress.tcp[&80.try_into().unwrap()] else {
        panic!("no HTTP port")
    };

    let reaches_wildcard = |host| destination(hosts, host).is_some();
    assert_eq!(
        [
            "a.com",
            "own.example.com",
            "h0.example.com",
            "h499.example.com"
        ]
        .map(reaches_wildcard),
        [true, true, true, false]
    );
}

#[test]
fn references_to_other_namespaces_need_a_grant() {
    let to_other = json!({ "rules": [{ "backendRefs": [{ "name": "db", "namespace": "other", "port": 80 }] }] });
    let documents = |grant: Option<&str>| {
        let grant = grant.map(|kind| {
            json!({
                "kind": "ReferenceGrant",
                "metadata": { "name": "grant", "namespace": "other" },
                "spec": {
                    "from": [{ "group": "gateway.networking.k8s.io", "kind": kind, "namespace": "shop" }],
                    "to": [{ "group": "", "kind": "Service" }],
                },
            })
        });

        let listeners = json!([listener("tcp", 81, "TCP", &Value::Null)]);
        [gateway(&listeners), route("TCPRoute", "a", &to_other)]
            .into_iter()
            .chain(grant)
            .collect::<Vec<_>>()
    };

    for (grant, allowed) in [
        (None, false),
        (Some("HTTPRoute"), false),
        (Some("TCPRoute"), true),
    ] {
        let planned = planned(&documents(grant));
        let result = planned.routes.values().next().unwrap();
        assert_eq!(result.refs.is_none(), allowed, "{result:?}");
        let gateway = planned.gateways.values().next().unwrap();
        let TcpPort::Tcp(targets) = &gateway.ingress.tcp[&81.try_into().unwrap()] else {
            panic!("{gateway:?}")
        };
        assert_eq!(targets.first().unwrap().0.is_some(), allowed);
    }
}

#[test]
fn tls_listener_serves_the_hosts_of_its_routes() {
    let name = |targets: &Targets| targets[0].0.as_ref().unwrap().service.id.name.to_string();
    let planned = planned(&[
        gateway(&json!([
            listener(
                "tls",
                443,
                "TLS",
                &json!({ "tls": { "mode": "Passthrough" } })
            ),
            listener(
                "https",
                443,
                "HTTPS",
                &json!({ "hostname": "web.com", "tls": { "certificateRefs": [{ "name": "tls" }] } })
            ),
        ])),
        route(
            "TLSRoute",
            "db",
            &json!({ "hostnames": ["db.com", "web.com"] }),
        ),
        route("TLSRoute", "later", &json!({ "hostnames": ["db.com"] })),
    ]);

    let gateway = planned.gateways.values().next().unwrap();
    let TcpPort::Tls(hosts) = &gateway.ingress.tcp[&443.try_into().unwrap()] else {
        panic!("{gateway:?}")
    };

    let shown: Vec<String> = hosts
        .iter()
        .map(|(host, action)| match action {
            TlsHost::Mesh(_) => unreachable!(),
            TlsHost::Passthrough(targets) => format!("{host} to {}", name(targets)),
            TlsHost::Terminate { certificates, .. } => format!("{host} with {certificates:?}"),
        })
        .collect();
    assert_eq!(shown, ["db.com to db", r#"web.com with ["shop/tls"]"#]);
}

#[test]
fn gateway_decides_about_listener_sets() {
    let set = |name: &str, listener: &Value| {
        let spec = json!({ "parentRef": { "name": "web" }, "listeners": [listener] });
        json!({ "kind": "ListenerSet", "metadata": { "name": name }, "spec": spec })
    };

    let mut gateway = gateway(&json!([listener("http", 80, "HTTP", &Value::Null)]));
    let documents = |gateway: &Value| {
        let of_set = json!({ "parentRefs": [{ "kind": "ListenerSet", "name": "a" }] });
        [
            gateway.clone(),
            set("a", &listener("http", 81, "HTTP", &Value::Null)),
            set("b", &listener("http", 80, "HTTP", &Value::Null)),
            route("HTTPRoute", "route", &of_set),
        ]
    };

    let results = |planned: &Ingresses| {
        let status = |name: &str| {
            let key = (
                &ListenerSet::RESOURCE,
                ObjectKey::from(format!("shop/{name}")),
            );
            problems(&planned.statuses[&key].status["conditions"]).join(" ")
        };

        (
            status("a"),
            status("b"),
            planned.gateways.values().next().unwrap().ingress.tcp.len(),
        )
    };

    let refused = "Accepted=NotAllowed Programmed=NotAllowed".to_owned();
    assert_eq!(
        results(&planned(&documents(&gateway))),
        (refused.clone(), refused, 1)
    );

    gateway["spec"]["allowedListeners"] = json!({ "namespaces": { "from": "Same" } });
    let planned = planned(&documents(&gateway));
    let conflict = "Accepted=ListenersNotValid Programmed=ListenersNotValid".to_owned();
    assert_eq!(results(&planned), (String::new(), conflict, 2));
    assert_eq!(status(&planned)["attachedListenerSets"], 1);

    let result = planned.routes.values().next().unwrap();
    assert!(result.accepted.iter().all(|(_, result)| result.is_ok()) && result.accepted.len() == 1);
}
