//! Invalid objects: each is reported by field, and does not affect a valid export beside it.

mod endpoints;

use std::sync::Arc;

use agent_objects::ServiceExport;
use federation_model::{ExportScope, FederationView, MtlsMode, Revision};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

fn id(name: &str) -> ServiceId {
    format!("demo/{name}").parse().unwrap()
}

fn facts() -> ClusterFacts {
    ClusterFacts {
        cluster: "east".parse().unwrap(),
        trust_domain: "east.lab".parse().unwrap(),
        zone: Some("z1".parse().unwrap()),
        pod_vips: false,
    }
}

fn slice(port: Value, endpoint: Value) -> EndpointSlice {
    let slice =
        json!({"addressType": "IPv4", "ports": [port], "endpoints": [endpoint], "metadata": {}});
    serde_json::from_value(slice).unwrap()
}

fn add(objects: &mut LocalObjects, name: &str, spec: Value, annotations: Value) {
    Arc::make_mut(&mut objects.namespaces).insert("demo".parse().unwrap());
    let service: Service = serde_json::from_value(json!({"metadata": {}, "spec": spec})).unwrap();
    objects.services.insert(id(name), Arc::new(service));
    let good = slice(json!({"port": 8080}), json!({"addresses": ["10.0.0.1"]}));
    Arc::make_mut(objects.slices.get_or_insert_with(&id(name), Arc::default))
        .insert(format!("{name}-1"), Arc::new(good));

    let annotations = serde_json::from_value(annotations).unwrap();
    objects.exports.insert(
        id(name),
        Arc::new(ServiceExport {
            annotations,
            ..ServiceExport::default()
        }),
    );
}

fn good() -> LocalObjects {
    let mut objects = LocalObjects::default();
    add(
        &mut objects,
        "good",
        json!({"ports": [{"port": 80}]}),
        json!({}),
    );
    objects
}

/// The problem of `demo/bad`. Also checks that the valid export `demo/good` is unaffected.
fn problem(change: impl FnOnce(&mut LocalObjects)) -> String {
    let mut objects = good();
    change(&mut objects);
    let view = derive_local_view(&objects, &facts());
    assert_eq!(view.exports, derive_local_view(&good(), &facts()).exports);
    view.invalid.get(&id("bad")).unwrap().to_string()
}

#[test]
fn invalid_service_reports_field() {
    let many: Vec<Value> = (1..=129)
        .map(|n| json!({"name": format!("p{n}"), "port": n}))
        .collect();

    let cases = [
        (
            json!({"ports": [{"port": 0}]}),
            "spec.ports[0].port: 0 is not a port number",
        ),
        (
            json!({"ports": [{"port": 65536}]}),
            "spec.ports[0].port: 65536 is not",
        ),
        (
            json!({"ports": [{"port": -1}]}),
            "spec.ports[0].port: -1 is not",
        ),
        (
            json!({"ports": [{"port": 9, "protocol": "DCCP"}]}),
            "spec.ports[0].protocol: \"DCCP\" is not a protocol",
        ),
        (
            json!({"ports": [{"port": 9, "protocol": "tcp"}]}),
            "spec.ports[0].protocol: \"tcp\" is not a protocol",
        ),
        (
            json!({"ports": [{"port": 9, "name": "a".repeat(300)}]}),
            "spec.ports[0].name: port name has 300 bytes",
        ),
        (
            json!({"ports": [{"port": 9, "name": "Web"}]}),
            "spec.ports[0].name: port name has the character 'W'",
        ),
        (
            json!({"ports": [{"port": 9, "appProtocol": "a b"}]}),
            "spec.ports[0].appProtocol",
        ),
        (
            json!({"ports": [{"port": 9, "name": "a"}, {"port": 10}]}),
            "spec.ports[1].name: is required",
        ),
        (
            json!({"ports": [{"port": 9, "name": "a"}, {"port": 10, "name": "a"}]}),
            "spec.ports[1].name: a is used by two ports",
        ),
        (
            json!({"ports": [{"port": 9, "name": "a"}, {"port": 9, "name": "b"}]}),
            "spec.ports[1].port: 9 is used twice",
        ),
        (json!({"ports": many}), "spec.ports: 129 ports, at most 128"),
        (
            json!({"ports": []}),
            "spec.ports: a Service with a cluster IP needs",
        ),
        (json!({}), "spec.ports: a Service with a cluster IP needs"),
        (
            json!({"ports": [{"port": 5, "protocol": "SCTP"}]}),
            "spec.ports: gateways do not forward SCTP",
        ),
        (
            json!({"type": "Magic", "ports": [{"port": 9}]}),
            "spec.type: \"Magic\" is not a Service type",
        ),
        (
            json!({"type": "ExternalName"}),
            "a Service of type ExternalName cannot be exported",
        ),
        (
            json!({"sessionAffinity": "Cookie", "ports": [{"port": 9}]}),
            "spec.sessionAffinity: \"Cookie\"",
        ),
        (
            json!({"sessionAffinity": "ClientIP", "ports": [{"port": 9}],
                   "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 0}}}),
            "spec.sessionAffinityConfig.clientIP.timeoutSeconds: 0 is not between",
        ),
    ];

    for (spec, expected) in cases {
        let found = problem(|objects| add(objects, "bad", spec.clone(), json!({})));
        assert!(found.starts_with(expected), "{spec}: {found}");
    }
}

#[test]
fn export_with_the_proxy_protocol_never_becomes_end_to_end() {
    let mut objects = good();
    add(
        &mut objects,
        "mail",
        json!({"ports": [{"port": 25}]}),
        json!({"isthmus.dev/proxy-protocol": "v2"}),
    );

    let view = derive_local_view(&objects, &facts());
    assert!(view.exports[&id("good")].is_mtls_automatic);
    assert!(!view.exports[&id("mail")].is_mtls_automatic);
}

#[test]
fn invalid_annotation_reports_its_name() {
    let many = vec!["east"; 1_025].join(",");
    let cases = [
        (
            json!({"isthmus.dev/mtls": "Both"}),
            "metadata.annotations[isthmus.dev/mtls]: \"both\" is",
        ),
        (
            json!({"isthmus.dev/proxy-protocol": "v1"}),
            "metadata.annotations[isthmus.dev/proxy-protocol]: \"v1\" is not v2",
        ),
        (
            json!({"isthmus.dev/proxy-protocol": "V2", "isthmus.dev/mtls": "EndToEnd"}),
            "metadata.annotations[isthmus.dev/proxy-protocol]: requires isthmus.dev/mtls: Gateway",
        ),
        (
            json!({"isthmus.dev/scope": ""}),
            "metadata.annotations[isthmus.dev/scope]: has an empty entry",
        ),
        (
            json!({"isthmus.dev/scope": "east,,west"}),
            "metadata.annotations[isthmus.dev/scope]: has an empty",
        ),
        (
            json!({"isthmus.dev/scope": "ea_st"}),
            "metadata.annotations[isthmus.dev/scope]: cluster id has",
        ),
        (
            json!({"isthmus.dev/scope": many}),
            "metadata.annotations[isthmus.dev/scope]: has more than 1024",
        ),
        (
            json!({"isthmus.dev/scop": "east"}),
            "metadata.annotations[isthmus.dev/scop]: is unknown; did you mean isthmus.dev/scope?",
        ),
        (
            json!({"isthmus.dev/identities": "spiffe://east.lab/ns/demo/sa/x"}),
            "metadata.annotations[isthmus.dev/identities]: requires isthmus.dev/mtls: EndToEnd",
        ),
        (
            json!({"isthmus.dev/mtls": "EndToEnd", "isthmus.dev/identities": "spiffe://west.lab/ns/demo/sa/x"}),
            "metadata.annotations[isthmus.dev/identities]: spiffe://west.lab/ns/demo/sa/x is not in this",
        ),
        (
            json!({"isthmus.dev/mtls": "EndToEnd", "isthmus.dev/identities": "east.lab"}),
            "metadata.annotations[isthmus.dev/identities]: \"east.lab\": SPIFFE id",
        ),
    ];

    for (annotations, expected) in cases {
        let spec = json!({"ports": [{"port": 80}]});
        let found = problem(|objects| add(objects, "bad", spec, annotations.clone()));
        assert!(found.starts_with(expected), "{annotations}: {found}");
    }
}

#[test]
fn invalid_slice_reports_name_and_field() {
    let port = json!({"port": 8080});

    let address = json!({"addresses": ["10.0.0.1"]});
    let cases = [
        (
            json!({"port": 0}),
            address.clone(),
            "EndpointSlice s: ports[0].port: 0 is not",
        ),
        (
            json!({"port": 1, "protocol": "DCCP"}),
            address,
            "EndpointSlice s: ports[0].protocol: \"DCCP\"",
        ),
        (
            port.clone(),
            json!({"addresses": []}),
            "EndpointSlice s: endpoints[0].addresses: has no address",
        ),
        (
            port.clone(),
            json!({"addresses": ["x"]}),
            "EndpointSlice s: endpoints[0].addresses[0]: \"x\" is not",
        ),
        (
            port.clone(),
            json!({"addresses": ["10.0.0.1"], "zone": "a b"}),
            "EndpointSlice s: endpoints[0].zone: zone has",
        ),
        (
            port,
            json!({"addresses": ["10.0.0.1"], "hostname": "A"}),
            "EndpointSlice s: endpoints[0].hostname: port name has",
        ),
    ];

    for (port, endpoint, expected) in cases {
        let found = problem(|objects| {
            add(objects, "bad", json!({"ports": [{"port": 80}]}), json!({}));
            let slices = Arc::make_mut(objects.slices.get_or_insert_with(&id("bad"), Arc::default));
            slices.insert(
                "s".to_owned(),
                Arc::new(slice(port.clone(), endpoint.clone())),
            );
        });
        assert!(found.starts_with(expected), "{port} {endpoint}: {found}");
    }
}

#[test]
fn exported_metadata_is_limited() {
    let spec = json!({"ports": [{"port": 80}]});
    let found = problem(|objects| {
        add(objects, "bad", spec.clone(), json!({}));
        let export = Arc::make_mut(objects.exports.get_mut(&id("bad")).unwrap());
        export.exported_labels = (0..257).map(|n| (n.to_string(), String::new())).collect();
    });

    assert!(
        found.starts_with("spec.exportedLabels: 257 entries"),
        "{found}"
    );

    let found = problem(|objects| {
        add(objects, "bad", spec, json!({}));
        let export = Arc::make_mut(objects.exports.get_mut(&id("bad")).unwrap());
        export.exported_annotations = [("big".to_owned(), "x".repeat(MAX_METADATA_BYTES))].into();
    });

    assert!(
        found.starts_with("spec.exportedAnnotations: 65539 bytes"),
        "{found}"
    );
}

#[test]
fn missing_service_and_namespace_are_reported() {
    assert_eq!(
        problem(|objects| {
            objects.exports.insert(id("bad"), Arc::default());
        }),
        "there is no Service with this name in this namespace"
    );

    let mut objects = good();
    objects.namespaces = Arc::default();

    let view = derive_local_view(&objects, &facts());
    assert_eq!(
        view.invalid[&id("good")].to_string(),
        "metadata.namespace: there is no Namespace demo"
    );
}

#[test]
fn annotations_and_defaults_are_applied() {
    let mut objects = LocalObjects::default();
    let annotations = json!({"isthmus.dev/mtls": "endToEnd", "isthmus.dev/scope": "East, west",
                             "isthmus.dev/identities": "spiffe://east.lab/ns/demo/sa/x",
                             "example.com/other": "ignored"});

    add(
        &mut objects,
        "bad",
        json!({"ports": [{"port": 80}]}),
        annotations,
    );

    let view = derive_local_view(&objects, &facts());
    let own = &view.exports[&id("bad")];
    let clusters = ["east", "west"].map(|c| c.parse().unwrap());
    assert_eq!(own.export.scope, ExportScope::Clusters(clusters.into()));

    let identity = "spiffe://east.lab/ns/demo/sa/x".parse().unwrap();
    assert_eq!(
        own.export.mtls,
        MtlsMode::EndToEnd {
            identities: [identity].into()
        }
    );

    assert_eq!(
        own.backends[0].zone,
        facts().zone,
        "an endpoint without a zone gets the cluster's"
    );
    assert!(
        own.backends[0].ready,
        "an endpoint without conditions is ready"
    );
}

#[test]
fn capacity_without_effect_is_a_warning_and_keeps_the_export() {
    for (mut spec, value, warning) in [
        (json!({}), "2.5rps", None),
        (
            json!({}),
            "100rpm",
            Some("\"100rpm\" is invalid, expected a number of requests per second"),
        ),
        (
            json!({"clusterIP": "None"}),
            "1",
            Some("the clients of a headless service"),
        ),
        (
            json!({"sessionAffinity": "ClientIP"}),
            "1",
            Some("with sessionAffinity ClientIP"),
        ),
    ] {
        let mut objects = LocalObjects::default();
        spec["ports"] = json!([{"port": 80}]);

        add(
            &mut objects,
            "web",
            spec,
            json!({"isthmus.dev/capacity": value}),
        );

        let view = derive_local_view(&objects, &facts());
        let capacity = view.exports[&id("web")]
            .export
            .capacity
            .map(|rate| rate.millis());

        assert_eq!(
            (capacity, view.invalid.len()),
            (warning.is_none().then_some(2_500), 0),
            "{value}"
        );

        let found = view.warnings.get(&id("web")).map_or("", String::as_str);
        let expected = warning.map(|cause| format!("isthmus.dev/capacity has no effect: {cause}"));
        assert!(
            expected.map_or_else(|| found.is_empty(), |it| found.starts_with(&it)),
            "{found}"
        );
    }

    let mut objects = good();
    let service = Arc::make_mut(objects.services.get_mut(&id("good")).unwrap());
    service.metadata.annotations =
        Some([("isthmus.dev/capacity".to_owned(), "1".to_owned())].into());

    let view = derive_local_view(&objects, &facts());
    assert!(view.warnings[&id("good")].ends_with("must be an annotation of the ServiceExport"));
    assert_eq!(view.exports, derive_local_view(&good(), &facts()).exports);
}

#[test]
fn misplaced_settings_are_reported() {
    let spec = json!({"ports": [{"port": 80}]});
    let found = problem(|objects| {
        add(objects, "bad", spec.clone(), json!({}));
        let export = Arc::make_mut(objects.exports.get_mut(&id("bad")).unwrap());
        export.own_labels = ["isthmus.dev/scope".to_owned()].into();
    });

    assert_eq!(
        found,
        "metadata.labels[isthmus.dev/scope]: must be an annotation"
    );

    let found = problem(|objects| {
        add(objects, "bad", spec, json!({}));
        let service = Arc::make_mut(objects.services.get_mut(&id("bad")).unwrap());
        service.metadata.annotations =
            Some([("isthmus.dev/scop".to_owned(), "west".to_owned())].into());
    });

    let expected = "Service: metadata.annotations[isthmus.dev/scop]: must be an annotation of the ServiceExport";
    assert_eq!(found, expected);
}

#[test]
fn scope_of_the_service_limits_its_export() {
    for (of_service, of_export, expected) in [
        ("west", json!({}), Some(vec!["west"])),
        (
            "west",
            json!({"isthmus.dev/scope": "*"}),
            Some(vec!["west"]),
        ),
        (
            "west,south",
            json!({"isthmus.dev/scope": "east,west"}),
            Some(vec!["west"]),
        ),
        ("south", json!({"isthmus.dev/scope": "west"}), None),
        ("west,", json!({}), None),
    ] {
        let mut objects = LocalObjects::default();
        add(
            &mut objects,
            "a",
            json!({"ports": [{"port": 80}]}),
            of_export,
        );
        let service = Arc::make_mut(objects.services.get_mut(&id("a")).unwrap());
        service.metadata.annotations =
            Some([("isthmus.dev/scope".to_owned(), of_service.to_owned())].into());

        let view = derive_local_view(&objects, &facts());
        let scope = view.exports.get(&id("a")).map(|it| it.export.scope.clone());
        let clusters = expected.map(|names| names.iter().map(|it| it.parse().unwrap()).collect());
        assert_eq!(scope, clusters.map(ExportScope::Clusters), "{of_service}");
    }
}

#[test]
fn regional_service_is_not_exported_by_a_handwritten_export() {
    let found = problem(|objects| {
        add(objects, "bad", json!({"ports": [{"port": 80}]}), json!({}));
        let service = Arc::make_mut(objects.services.get_mut(&id("bad")).unwrap());
        service.metadata.labels = Some([(CLUSTER_LOCAL.to_owned(), "only".to_owned())].into());
    });

    assert!(
        found.contains("is only, which forbids an export"),
        "{found}"
    );
}

#[test]
fn last_valid_settings_stay_in_use_after_an_error() {
    let mut builder = LocalViewBuilder::new(facts());
    let mut build = |annotations: Value, port: u16| {
        let mut objects = LocalObjects::default();
        add(
            &mut objects,
            "a",
            json!({"ports": [{"port": port}]}),
            annotations,
        );
        builder.build(&objects, UnixMillis(0))
    };

    let west = ExportScope::Clusters(["west".parse().unwrap()].into());
    let valid = build(json!({"isthmus.dev/scope": "west"}), 80);
    assert_eq!(
        (&valid.exports[&id("a")].export.scope, valid.invalid.len()),
        (&west, 0)
    );

    for error in [
        json!({"isthmus.dev/scop": "west"}),
        json!({"isthmus.dev/scope": "we_st"}),
    ] {
        let view = build(error, 81);
        let export = &view.exports[&id("a")].export;
        assert_eq!(
            (&export.scope, export.ports[0].port.get()),
            (&west, 81),
            "other changes apply"
        );
        assert!(view.invalid.contains_key(&id("a")));
    }

    let all = build(json!({}), 80);
    assert_eq!(
        (&all.exports[&id("a")].export.scope, all.invalid.len()),
        (&ExportScope::All, 0)
    );
}

proptest! {
    /// Removing some exports does not change the others.
    #[test]
    fn exports_are_independent(
        ports in proptest::collection::vec(-1..70_000i32, 1..6),
        keep in proptest::collection::vec(any::<bool>(), 6),
    ) {
        let mut all = LocalObjects::default();
        let mut some = LocalObjects::default();
        for (index, port) in ports.iter().enumerate() {
            let name = format!("s{index}");
            let spec = json!({"ports": [{"port": port}]});
            add(&mut all, &name, spec.clone(), json!({}));
            if keep[index] {
                add(&mut some, &name, spec, json!({}));
            }
        }
        let all = derive_local_view(&all, &facts());
        let some = derive_local_view(&some, &facts());
        for (id, export) in &some.exports {
            prop_assert_eq!(all.exports.get(id), Some(export));
        }
        for (id, reason) in &some.invalid {
            prop_assert_eq!(all.invalid.get(id), Some(reason));
        }
    }
}
