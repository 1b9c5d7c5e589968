//! GatewayClasses, Gateways, ListenerSets, ReferenceGrants and BackendTLSPolicies.

use agent_policy::SubjectName;

use super::*;
use crate::gateway_api::listener::{ListenerTlsMode, NamespacesFrom};

fn gateway(listener: Value) -> Value {
    json!({ "gatewayClassName": "isthmus", "listeners": [listener] })
}

#[test]
fn omitted_fields_have_the_defaults_of_the_api_server() {
    let listener = |listener: &Value| {
        decode::<Gateway>(gateway(listener.clone()))
            .map(|gateway| gateway.spec.listeners[0].clone())
            .unwrap()
    };

    let short = json!({
        "name": "https", "port": 443, "protocol": "HTTPS", "hostname": "*.Example.com",
        "tls": { "certificateRefs": [{ "name": "a" }], "options": { "example.com/a": "b" } },
        "allowedRoutes": { "kinds": [{ "kind": "HTTPRoute" }] },
    });

    let mut long = short.clone();
    long["hostname"] = json!("*.example.com");
    long["tls"] = json!({ "mode": "Terminate", "certificateRefs": [{ "group": "", "kind": "Secret", "name": "a" }] });
    long["tls"]["options"] = short["tls"]["options"].clone();
    long["allowedRoutes"]["kinds"][0]["group"] = json!("gateway.networking.k8s.io");
    assert_eq!(listener(&short), listener(&long));

    let passthrough =
        json!({ "name": "a", "port": 1, "protocol": "TLS", "tls": { "mode": "Passthrough" } });
    assert_eq!(
        listener(&passthrough).tls.unwrap().mode,
        ListenerTlsMode::Passthrough
    );
}

#[test]
fn settings_of_gateways_are_read() {
    let labels = json!({ "matchLabels": { "team": "a" } });

    let authorities = json!([{ "group": "", "kind": "ConfigMap", "name": "ca" }]);
    let gateway: Gateway = decode(json!({
        "gatewayClassName": "isthmus",
        "defaultScope": "All",
        "listeners": [],
        "addresses": [{ "value": "192.0.2.1" }, { "type": "Hostname", "value": "a.example.com" }],
        "infrastructure": {
            "labels": { "a": "b" },
            "parametersRef": { "group": "", "kind": "ConfigMap", "name": "a" },
        },
        "allowedListeners": { "namespaces": { "from": "Selector", "selector": labels } },
        "tls": {
            "backend": { "clientCertificateRef": { "name": "client" } },
            "frontend": {
                "default": { "validation": { "caCertificateRefs": authorities } },
                "perPort": [{ "port": 8443, "tls": {
                    "validation": { "caCertificateRefs": authorities, "mode": "AllowInsecureFallback" },
                } }, { "port": 443 }],
            },
        },
    }))
    .unwrap();

    assert_eq!(
        (gateway.state.generation, &*gateway.state.created),
        (3, "2026-01-01T00:00:00Z")
    );

    let spec = gateway.spec;
    assert_eq!(
        spec.addresses
            .iter()
            .map(|one| &*one.kind)
            .collect::<Vec<_>>(),
        ["IPAddress", "Hostname"]
    );

    let namespaces = spec.allowed_listeners.namespaces.unwrap();
    assert_eq!(namespaces.from, Some(NamespacesFrom::Selector));
    assert!(
        namespaces
            .selector
            .unwrap()
            .matches(&[("team".to_owned(), "a".to_owned())].into())
    );

    assert_eq!(
        spec.tls.backend.client_certificate_ref.unwrap().kind,
        "Secret"
    );

    let frontend = spec.tls.frontend;
    assert_eq!(
        frontend.default.validation.unwrap().mode,
        gateway::FrontendValidationMode::AllowValidOnly
    );
    assert!(
        frontend.per_port[0].tls.validation.is_some()
            && frontend.per_port[1].tls.validation.is_none()
    );
}

#[test]
fn class_of_another_controller_is_not_used() {
    let class = |name: &str| json!({ "controllerName": name, "parametersRef": { "name": "a" } });
    assert!(
        decode::<GatewayClass>(class(GATEWAY_CONTROLLER))
            .unwrap()
            .has_parameters
    );
    let finding = decode::<GatewayClass>(class("example.com/gateways")).unwrap_err();
    assert_eq!(finding.verdict, Verdict::Unused);
}

#[test]
fn grants_allow_one_direction() {
    let group = "gateway.networking.k8s.io";
    let grant = |to: Value| -> ReferenceGrant {
        let from = json!({ "group": group, "kind": "HTTPRoute", "namespace": "web" });
        decode(json!({ "from": [from], "to": [to] })).unwrap()
    };

    let allows = |grant: &ReferenceGrant, kind: &str, namespace: &str, to: &str| {
        grant.allows(
            (group, kind),
            &namespace.parse().unwrap(),
            ("", "Service"),
            to,
        )
    };

    let all = grant(json!({ "group": "", "kind": "Service" }));
    assert!(allows(&all, "HTTPRoute", "web", "a"));
    assert!(!allows(&all, "TCPRoute", "web", "a") && !allows(&all, "HTTPRoute", "shop", "a"));

    let one = grant(json!({ "group": "", "kind": "Service", "name": "a" }));
    assert!(allows(&one, "HTTPRoute", "web", "a") && !allows(&one, "HTTPRoute", "web", "b"));
    assert!(!allows(
        &grant(json!({ "group": "", "kind": "Secret" })),
        "HTTPRoute",
        "web",
        "a"
    ));
}

#[test]
fn names_in_the_certificates_of_backends_are_read() {
    let policy: BackendTlsPolicy = decode(json!({
        "targetRefs": [{ "group": "", "kind": "Service", "name": "a", "sectionName": "https" }],
        "validation": {
            "wellKnownCACertificates": "System",
            "hostname": "A.example.com",
            "subjectAltNames": [
                { "type": "Hostname", "hostname": "b.example.com" },
                { "type": "URI", "uri": "spiffe://example.com/a" },
            ],
        },
        "options": { "example.com/a": "b" },
    }))
    .unwrap();

    let validation = policy.spec.validation;
    assert_eq!(
        validation.well_known_ca_certificates.as_deref(),
        Some("System")
    );
    assert_eq!(validation.hostname.as_str(), "a.example.com");

    let names: Vec<SubjectName> = validation
        .subject_alt_names
        .iter()
        .map(Into::into)
        .collect();

    assert_eq!(
        names,
        [
            SubjectName::Dns("b.example.com".into()),
            SubjectName::Uri("spiffe://example.com/a".into())
        ]
    );
}

fn assert_error<K: Decoded>(spec: Value, expected: &str) {
    let finding = decode::<K>(spec).unwrap_err();
    assert_eq!(finding.verdict, Verdict::Invalid);
    assert!(
        finding.to_string().starts_with(expected),
        "found    {finding}\nexpected {expected}"
    );
}

#[test]
fn errors_in_listeners_name_the_field() {
    let listener = |field: &str, value: Value| {
        let mut listener = json!({ "name": "a", "port": 80, "protocol": "HTTP" });
        listener[field] = value;
        listener
    };

    let many = |entry: Value, count: usize| Value::Array(vec![entry; count]);
    let secret = json!({ "name": "a" });

    for (field, value, expected) in [
        ("port", json!(0), "port: invalid value"),
        ("port", json!(70_000), "port: invalid value"),
        ("hostname", json!("a b"), "hostname: is not a host name"),
        (
            "tls",
            json!({ "mode": "Maybe" }),
            "tls.mode: unknown variant `Maybe`",
        ),
        (
            "tls",
            json!({ "certificateRef": secret }),
            "tls.certificateRef: unknown field",
        ),
        (
            "tls",
            json!({ "certificateRefs": many(secret, 65) }),
            "tls.certificateRefs: has more than 64",
        ),
        (
            "tls",
            json!({ "certificateRefs": [{}] }),
            "tls.certificateRefs[0]: missing field `name`",
        ),
        (
            "allowedRoutes",
            json!({ "namespaces": { "from": "Any" } }),
            "allowedRoutes.namespaces.from: unknown",
        ),
        (
            "allowedRoutes",
            json!({ "kinds": [{}] }),
            "allowedRoutes.kinds[0]: missing field `kind`",
        ),
        ("protocols", json!("HTTP"), "protocols: unknown field"),
    ] {
        let listener = listener(field, value);
        let expected = format!("spec.listeners[0].{expected}");
        assert_error::<Gateway>(gateway(listener.clone()), &expected);
        let set = json!({ "parentRef": { "name": "a" }, "listeners": [listener] });
        assert_error::<ListenerSet>(set, &expected);
    }

    let listeners = many(listener("port", json!(80)), 65);
    let spec = json!({ "gatewayClassName": "a", "listeners": listeners });
    assert_error::<Gateway>(spec, "spec.listeners: has more than 64 entries");
    assert_error::<ListenerSet>(
        json!({ "listeners": [] }),
        "spec: missing field `parentRef`",
    );
}

#[test]
fn errors_in_other_kinds_name_the_field() {
    let gateway = |field: &str, value: Value| json!({ "gatewayClassName": "a", "listeners": [], field: value });
    for (spec, expected) in [
        (
            json!({ "listeners": [] }),
            "spec: missing field `gatewayClassName`",
        ),
        (
            gateway("listener", json!([])),
            "spec.listener: unknown field",
        ),
        (
            gateway("addresses", json!([{ "type": 1 }])),
            "spec.addresses[0].type: invalid type",
        ),
        (
            gateway(
                "tls",
                json!({ "frontend": { "default": { "validation": {} } } }),
            ),
            "spec.tls.frontend.default.validation: missing field `caCertificateRefs`",
        ),
        (
            gateway("tls", json!({ "frontend": { "perPort": [{}] } })),
            "spec.tls.frontend.perPort[0]: missing field `port`",
        ),
    ] {
        assert_error::<Gateway>(spec, expected);
    }

    assert_error::<GatewayClass>(json!({}), "spec: missing field `controllerName`");
    assert_error::<GatewayClass>(
        json!({ "controller": "a" }),
        "spec.controller: is an unknown field",
    );

    assert_error::<ReferenceGrant>(
        json!({ "from": [{ "group": "" }], "to": [] }),
        "spec.from[0]: missing",
    );
    assert_error::<ReferenceGrant>(
        json!({ "from": [], "to": [{ "kind": "a" }] }),
        "spec.to[0]: missing",
    );

    let policy = |validation: Value| json!({ "targetRefs": [], "validation": validation });

    for (validation, expected) in [
        (json!({}), "spec.validation: missing field `hostname`"),
        (
            json!({ "hostname": "a:80" }),
            "spec.validation.hostname: is not a host name",
        ),
        (
            json!({ "hostname": "a", "subjectAltNames": [{ "type": "IP" }] }),
            "spec.validation.subjectAltNames[0]",
        ),
    ] {
        assert_error::<BackendTlsPolicy>(policy(validation), expected);
    }
}
