//! TLSRoutes, TCPRoutes and UDPRoutes.

use super::*;

#[test]
fn backends_and_hostnames_of_stream_routes_are_read() {
    let service = json!({ "group": "", "kind": "Service", "name": "echo" });
    let spec = json!({
        "parentRefs": [{ "name": "gateway", "port": 443 }, { "kind": "ListenerSet", "name": "a" }, service],
        "hostnames": ["WWW.example.com", "*.example.org"],
        "useDefaultGateways": "None",
        "rules": [{ "name": "all", "backendRefs": [
            { "name": "v1", "port": 443 },
            { "group": "multicluster.x-k8s.io", "kind": "ServiceImport", "namespace": "infra", "name": "v2", "weight": 3 },
            { "kind": "Bucket", "name": "v3" },
        ] }],
    });

    let route = decode::<TlsRoute>(spec.clone()).unwrap().0;
    let parents: Vec<_> = route.parents.iter().map(|parent| &*parent.name).collect();
    assert_eq!(
        (parents, &*route.created),
        (vec!["gateway", "a"], "2026-01-01T00:00:00Z")
    );

    assert_eq!(
        json!(route.hostnames),
        json!(["www.example.com", "*.example.org"])
    );

    let service = |to: &Option<agent_policy::Destination>| {
        to.as_ref()
            .map(|to| to.service.name(&ClusterDomain::default()))
    };
    let backends: Vec<_> = route
        .to
        .iter()
        .map(|(to, weight)| (service(to), *weight))
        .collect();

    let expected = [
        ("v1.shop.svc.cluster.local", 1),
        ("v2.infra.svc.clusterset.local", 3),
    ];
    let expected = expected.map(|(name, weight)| (Some(name.to_owned()), weight));
    assert_eq!(backends, [expected.as_slice(), &[(None, 1)]].concat());
    assert_eq!(decode::<TcpRoute>(spec.clone()).unwrap().0, route);
    assert_eq!(decode::<UdpRoute>(spec).unwrap().0, route);
}

#[test]
fn errors_in_stream_routes_name_the_field() {
    let backend = |backend: Value| json!({ "rules": [{ "backendRefs": [backend] }] });
    for (spec, expected) in [
        (
            json!({ "rules": [{}, {}] }),
            "spec.rules: has several rules",
        ),
        (
            json!({ "rules": [{ "matches": [] }] }),
            "spec.rules[0].matches: unknown field",
        ),
        (
            json!({ "rules": [{ "backendRefs": vec![json!({ "name": "a", "port": 1 }); 17] }] }),
            "spec.rules[0].backendRefs: has more",
        ),
        (
            json!({ "hostnames": ["a.*.com"] }),
            "spec.hostnames[0]: is not a host name",
        ),
        (
            json!({ "parentRefs": [{}] }),
            "spec.parentRefs[0]: missing field `name`",
        ),
        (
            backend(json!({ "name": "a" })),
            "spec.rules[0].backendRefs[0]: port is required for a Service",
        ),
        (
            backend(json!({ "name": "a.b", "port": 1 })),
            "spec.rules[0].backendRefs[0]: ",
        ),
        (
            backend(json!({ "name": "a", "port": 1, "weight": 2_000_000 })),
            "spec.rules[0].backendRefs[0]: weight",
        ),
        (
            backend(json!({ "name": "a", "port": 1, "filters": [] })),
            "spec.rules[0].backendRefs[0].filters: unknown",
        ),
    ] {
        let finding = decode::<TlsRoute>(spec).unwrap_err();
        assert_eq!(
            finding.verdict,
            Verdict::Unsupported,
            "the Gateway can belong to another controller"
        );

        assert!(
            finding.to_string().starts_with(expected),
            "found    {finding}\nexpected {expected}"
        );
    }
}

#[test]
fn status_of_stream_routes_depends_on_gateways_only() {
    let read = |resource: &Resource, parent: Value, status: Value| {
        let mut object = document(json!({ "parentRefs": [parent] }));
        object["status"] = json!({ "parents": status });
        RouteObject::read(resource, &Document::from_value(&object).unwrap(), None)
    };

    let service = || json!({ "group": "", "kind": "Service", "name": "echo" });
    let gateway = || json!({ "name": "gateway" });
    let entry = |controller: &str| json!([{ "controllerName": controller }]);

    let route = read(
        &TcpRoute::RESOURCE,
        gateway(),
        entry("example.com/gateways"),
    )
    .unwrap();

    assert_eq!((route.gateways.len(), route.status.len()), (1, 0));
    assert_eq!(
        read(&TcpRoute::RESOURCE, service(), json!([])),
        None,
        "sidecars do not follow it"
    );
    assert!(read(&HttpRoute::RESOURCE, service(), json!([])).is_some());

    let other = json!({ "group": "example.com", "kind": "Bucket", "name": "a" });
    assert_eq!(read(&HttpRoute::RESOURCE, other, json!([])), None);

    for controller in [GATEWAY_CONTROLLER, ROUTE_CONTROLLER] {
        let route = read(&UdpRoute::RESOURCE, service(), entry(controller)).unwrap();
        assert_eq!(
            (route.gateways.len(), route.status.len()),
            (0, 1),
            "to be removed"
        );
    }

    assert_eq!(read(&Gateway::RESOURCE, gateway(), json!([])), None);
}
