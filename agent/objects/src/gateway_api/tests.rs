//! Documents in short, and what they become.

mod gateways;
mod stream_routes;

use std::fmt::Debug;

use agent_policy::{
    Action, Clients, ClusterDomain, Domain, Forward, HttpRoutes, Path, PathRewrite, RedirectPort,
    Request, Text,
};
use serde_json::{Value, json};

use super::*;

fn document(spec: Value) -> Value {
    let metadata = json!({
        "namespace": "shop", "name": "a", "creationTimestamp": "2026-01-01T00:00:00Z", "generation": 3,
    });
    json!({ "metadata": metadata, "spec": spec })
}

trait Decoded: Kind + Debug + PartialEq + Serialize + DeserializeOwned {}

impl<K: Kind + Debug + PartialEq + Serialize + DeserializeOwned> Decoded for K {}

/// The object is also the same after a snapshot.
fn decode<K: Decoded>(spec: Value) -> Result<K, Finding> {
    let object: K = crate::decode(&Document::from_value(&document(spec)).unwrap())?;
    assert_eq!(serde_json::from_value::<K>(json!(object)).unwrap(), object);
    Ok(object)
}

fn parents() -> Value {
    json!([{ "group": "", "kind": "Service", "name": "echo", "port": 80 }])
}

fn http(rules: Value) -> Result<HttpRoutes, String> {
    let route = decode::<HttpRoute>(json!({ "parentRefs": parents(), "rules": rules }));
    route
        .map(|route| route.routes)
        .map_err(|finding| finding.to_string())
}

fn grpc(rules: Value) -> Result<HttpRoutes, String> {
    let route = decode::<GrpcRoute>(json!({ "parentRefs": parents(), "rules": rules }));
    route
        .map(|route| route.routes)
        .map_err(|finding| finding.to_string())
}

/// The action of a single rule with one backend.
fn forward(mut rule: Value) -> Forward {
    rule["backendRefs"] = json!([{ "name": "v1", "port": 80 }]);
    match &http(json!([rule])).unwrap().rules[0].action {
        Action::Forward(forward) => (**forward).clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn parents_decide_services_and_clients() {
    let service = |namespace: &str| json!({ "group": "", "kind": "Service", "namespace": namespace, "name": "a" });
    let import = json!({ "group": "multicluster.x-k8s.io", "kind": "ServiceImport", "name": "a", "port": 80 });
    let own = Clients::In(["shop".parse().unwrap()].into());

    for (refs, services, clients) in [
        (
            json!([service("shop"), import]),
            vec!["a.shop.svc.cluster.local", "a.shop.svc.clusterset.local"],
            Clients::All,
        ),
        (
            json!([service("infra")]),
            vec!["a.infra.svc.cluster.local"],
            own.clone(),
        ),
        (
            json!([{ "group": "core", "kind": "Service", "name": "a" }]),
            vec!["a.shop.svc.cluster.local"],
            Clients::All,
        ),
        (
            json!([{ "name": "gateway", "sectionName": "https" }, service("shop")]),
            vec!["a.shop.svc.cluster.local"],
            Clients::All,
        ),
        (
            json!([service("shop"), service("infra")]),
            vec!["a.shop.svc.cluster.local", "a.infra.svc.cluster.local"],
            own,
        ),
    ] {
        let route: HttpRoute =
            decode(json!({ "parentRefs": refs, "hostnames": ["a.example.com"] })).unwrap();
        let found: Vec<_> = route
            .routes
            .parents
            .iter()
            .map(|parent| parent.service.name(&ClusterDomain::default()))
            .collect();

        let services: Vec<_> = services.into_iter().map(str::to_owned).collect();
        assert_eq!((found, route.routes.clients), (services, clients));
        assert_eq!(route.routes.created, "2026-01-01T00:00:00Z");
    }
}

#[test]
fn gateways_and_hostnames_are_kept() {
    let gateways = json!([{ "name": "gateway", "sectionName": "https" }, { "kind": "ListenerSet", "name": "a" }]);
    let mut parents = gateways.clone();
    let bucket = json!({ "group": "example.com", "kind": "Bucket", "name": "a" });
    parents.as_array_mut().unwrap().push(bucket.clone());

    let spec = json!({ "parentRefs": parents, "hostnames": ["*.Example.com"] });
    let route = decode::<HttpRoute>(spec.clone()).unwrap();
    assert_eq!(json!(route.gateways), gateways);
    assert_eq!(json!(route.hostnames), json!(["*.example.com"]));
    assert!(route.routes.parents.is_empty());
    assert_eq!(decode::<GrpcRoute>(spec).unwrap().gateways, route.gateways);

    let finding = decode::<HttpRoute>(json!({ "parentRefs": [bucket], "rules": 1 })).unwrap_err();
    assert_eq!(finding.verdict, Verdict::Unused, "{finding}");

    let finding = decode::<HttpRoute>(json!({ "parentRef": parents })).unwrap_err();
    assert!(
        finding.verdict == Verdict::Invalid
            && finding.to_string().contains("did you mean parentRefs"),
        "{finding}"
    );
}

#[test]
fn defaults_of_the_api_server_change_nothing() {
    let every = json!([{ "path": { "type": "PathPrefix", "value": "/" } }]);
    let written = http(json!([{ "matches": every }])).unwrap();
    assert_eq!(http(json!([])).unwrap(), written);
    assert_eq!(http(json!([{ "matches": [{}] }])).unwrap(), written);

    assert_eq!(
        written.rules[0].action,
        Action::Respond {
            status: 500,
            body: String::new(),
            headers: Default::default()
        }
    );
}

#[test]
fn matches_select_requests() {
    let same_name =
        json!([{ "name": "Version", "value": "two" }, { "name": "version", "value": "three" }]);

    for (condition, path, expected) in [
        (json!({ "path": { "value": "/v2/" } }), "/v2/a", true),
        (json!({ "path": { "value": "/v2" } }), "/v2example", false),
        (
            json!({ "path": { "type": "Exact", "value": "/v2" } }),
            "/v2/",
            false,
        ),
        (
            json!({ "path": { "type": "RegularExpression", "value": "/v[0-9]" } }),
            "/v3",
            true,
        ),
        (json!({ "headers": same_name }), "/", true),
        (
            json!({ "headers": [{ "name": "version", "type": "RegularExpression", "value": "t" }] }),
            "/",
            false,
        ),
        (
            json!({ "queryParams": [{ "name": "animal", "value": "whale" }], "method": "GET" }),
            "/",
            true,
        ),
        (
            json!({ "queryParams": [{ "name": "Animal", "value": "whale" }] }),
            "/",
            false,
        ),
        (json!({ "method": "POST" }), "/", false),
    ] {
        let request = Request {
            path: path.to_owned(),
            method: "GET".to_owned(),
            headers: [("version".to_owned(), "two".to_owned())].into(),
            query: [("animal".to_owned(), "whale".to_owned())].into(),
            ..Request::default()
        };

        let routes = http(json!([{ "matches": [condition] }])).unwrap();
        assert_eq!(
            routes.rules[0].matches[0].matches(&request),
            expected,
            "{condition} {path}"
        );
    }
}

#[test]
fn grpc_methods_are_paths() {
    for (method, expected) in [
        (
            json!({ "service": "a.Echo", "method": "Get" }),
            r#"Text(Exact("/a.Echo/Get"))"#,
        ),
        (json!({ "service": "a.Echo" }), r#"Segments("/a.Echo")"#),
        (
            json!({ "method": "Get" }),
            r#"Text(Regex(Pattern("/[^/]+/(?:Get)")))"#,
        ),
        (
            json!({ "type": "RegularExpression", "service": "a|b", "method": "G.*" }),
            r#"Text(Regex(Pattern("/(?:a|b)/(?:G.*)")))"#,
        ),
    ] {
        let routes = grpc(json!([{ "matches": [{ "method": method }] }])).unwrap();
        assert_eq!(
            format!("{:?}", routes.rules[0].matches[0].path.as_ref().unwrap()),
            expected
        );
    }
}

#[test]
fn weights_and_changes_of_backends_are_kept() {
    let changes = json!({ "set": [{ "name": "X-Set", "value": "a" }], "remove": ["X-Remove"] });
    let filters = json!([{ "type": "RequestHeaderModifier", "requestHeaderModifier": changes }]);
    let group = "multicluster.x-k8s.io";
    let routes = grpc(json!([{ "backendRefs": [
        { "name": "v1", "port": 70, "filters": filters },
        { "group": group, "kind": "ServiceImport", "namespace": "infra", "name": "v2", "weight": 0 },
    ] }]));

    let rules = routes.unwrap().rules;
    let Action::Forward(forward) = &rules[0].action else {
        panic!("{rules:?}")
    };

    let [v1, v2] = forward.to.as_slice() else {
        panic!("{forward:?}")
    };

    assert_eq!(
        (v1.weight, v2.weight, forward.missing_status),
        (1, 0, Some(503))
    );

    assert_eq!(
        (&v1.request.set, &v1.request.remove),
        (
            &vec![("x-set".into(), "a".into())],
            &vec!["x-remove".into()]
        )
    );

    let v2 = v2.to.as_ref().unwrap();
    assert_eq!(v2.service.domain, Some(Domain::Clusterset));
    assert_eq!(v2.service.id.to_string(), "infra/v2");
}

#[test]
fn rule_without_reachable_backend_answers_with_an_error() {
    let backends = json!([{ "backendRefs": [{ "name": "v1", "port": 80, "weight": 0 }] }]);
    for (routes, expected) in [
        (http(backends.clone()), 500),
        (grpc(backends), 503),
        (grpc(json!([{}])), 503),
    ] {
        let action = routes.unwrap().rules[0].action.clone();
        assert_eq!(
            action,
            Action::Respond {
                status: expected,
                body: String::new(),
                headers: Default::default()
            }
        );
    }
}

#[test]
fn port_of_redirect_depends_on_the_scheme() {
    for (redirect, status, port) in [
        (
            json!({ "hostname": "example.org" }),
            302,
            RedirectPort::Keep,
        ),
        (
            json!({ "scheme": "https", "statusCode": 301 }),
            301,
            RedirectPort::OfScheme,
        ),
        (
            json!({ "scheme": "https", "port": 8083, "statusCode": 308 }),
            308,
            RedirectPort::Number(8083),
        ),
    ] {
        let filters = json!([{ "type": "RequestRedirect", "requestRedirect": redirect }]);
        let rules = http(json!([{ "filters": filters }])).unwrap().rules;
        let Action::Redirect(redirect) = &rules[0].action else {
            panic!("{rules:?}")
        };
        assert_eq!((redirect.status, redirect.port), (status, port));
    }
}

#[test]
fn rewrite_replaces_path_or_prefix() {
    for (path, expected) in [
        (
            json!({ "type": "ReplaceFullPath", "replaceFullPath": "/one" }),
            PathRewrite::Full("/one".into()),
        ),
        (
            json!({ "type": "ReplacePrefixMatch", "replacePrefixMatch": "/one/" }),
            PathRewrite::Prefix("/one".into()),
        ),
        (
            json!({ "type": "ReplacePrefixMatch", "replacePrefixMatch": "/" }),
            PathRewrite::Prefix(String::new()),
        ),
    ] {
        let filter = json!({ "type": "URLRewrite", "urlRewrite": { "path": path, "hostname": "b.example" } });
        let rule = json!({ "matches": [{ "path": { "value": "/prefix" } }], "filters": [filter] });
        let forward = forward(rule);
        assert_eq!(
            (forward.path, forward.host.as_deref()),
            (Some(expected), Some("b.example"))
        );
    }
}

#[test]
fn backend_timeout_limits_each_attempt_or_the_request() {
    let seconds = |seconds| Some(std::time::Duration::from_secs(seconds));

    let retry = json!({ "codes": [503], "backoff": "100ms" });
    for (timeouts, retry, total, each) in [
        (
            json!({ "request": "10s", "backendRequest": "2s" }),
            Value::Null,
            seconds(2),
            None,
        ),
        (json!({ "request": "0s" }), Value::Null, None, None),
        (
            json!({ "request": "10s", "backendRequest": "2s" }),
            retry,
            seconds(10),
            seconds(2),
        ),
    ] {
        let forward = forward(json!({ "timeouts": timeouts, "retry": retry }));
        let found = forward.retries.and_then(|retries| retries.per_try_timeout);
        assert_eq!((forward.timeout, found), (total, each), "{timeouts}");
    }
}

#[test]
fn mirrors_get_a_share() {
    for (share, millionths) in [
        (json!({}), 1_000_000),
        (json!({ "percent": 5 }), 50_000),
        (
            json!({ "fraction": { "numerator": 1, "denominator": 1000 } }),
            1_000,
        ),
    ] {
        let mut mirror = share;
        mirror["backendRef"] = json!({ "name": "v2", "port": 80 });
        let forward =
            forward(json!({ "filters": [{ "type": "RequestMirror", "requestMirror": mirror }] }));
        assert_eq!(forward.mirrors[0].share.millionths, millionths);
    }
}

#[test]
fn cors_origins_are_texts_or_patterns() {
    for (allowed, origin, expected) in [
        ("*", "https://a.example", true),
        ("https://*.example.com", "https://a.b.example.com", true),
        (
            "https://*.example.com",
            "https://a.b.example.com:8443",
            false,
        ),
        ("https://*.example.com", "https://example.com", false),
        ("http://Example.com:80", "http://example.com", true),
        ("https://a.example:8443", "https://a.example", false),
    ] {
        let filter = json!({ "type": "CORS", "cors": { "allowOrigins": [allowed] } });
        let cors = forward(json!({ "filters": [filter] })).cors.unwrap();
        assert_eq!(
            cors.origins[0].matches(origin),
            expected,
            "{allowed} {origin}"
        );
    }
}

#[test]
fn errors_name_the_field() {
    let filter = |kind: &str, field: &str, value: Value| json!([{ "filters": [{ "type": kind, field: value }] }]);

    let path = |value: &str| json!([{ "matches": [{ "path": { "value": value } }] }]);
    for (rules, field, message) in [
        (
            json!([{ "sessionPersistence": {} }]),
            "spec.rules[0].sessionPersistence",
            "is not supported",
        ),
        (
            filter("ExtensionRef", "extensionRef", json!({})),
            "spec.rules[0].filters[0].extensionRef",
            "is not supported",
        ),
        (
            filter("CORS", "urlRewrite", json!({})),
            "spec.rules[0].filters[0]",
            "belongs to its type",
        ),
        (
            filter(
                "RequestRedirect",
                "requestRedirect",
                json!({ "statusCode": 200 }),
            ),
            "requestRedirect.statusCode",
            "308",
        ),
        (
            filter(
                "RequestHeaderModifier",
                "requestHeaderModifier",
                json!({ "remove": ["Host"] }),
            ),
            "spec.rules[0].filters[0].requestHeaderModifier",
            "use the filter URLRewrite",
        ),
        (
            filter(
                "RequestRedirect",
                "requestRedirect",
                json!({ "path": { "type": "ReplaceFullPath" } }),
            ),
            "requestRedirect.path",
            "requires replaceFullPath",
        ),
        (
            path("v2"),
            "spec.rules[0].matches[0].path",
            "begin with '/'",
        ),
        (
            path("/a//b"),
            "spec.rules[0].matches[0].path",
            "empty segment",
        ),
        (
            path("/a/.."),
            "spec.rules[0].matches[0].path",
            "empty segment",
        ),
        (
            json!([{ "matches": [{ "method": "get" }] }]),
            "spec.rules[0].matches[0].method",
            "GET, HEAD",
        ),
        (
            json!([{ "matches": [{ "path": { "type": "RegularExpression", "value": "(" } }] }]),
            "spec.rules[0].matches[0].path",
            "regular expression",
        ),
        (
            json!([{ "backendRefs": [{ "name": "a" }] }]),
            "spec.rules[0].backendRefs[0]",
            "port is required",
        ),
        (
            json!([{ "backendRefs": [{ "name": "a", "port": 80 }],
                     "filters": [{ "type": "RequestRedirect", "requestRedirect": {} }] }]),
            "spec.rules[0]",
            "cannot be combined",
        ),
        (
            json!([{ "matches": [{ "path": { "type": "Exact", "value": "/a" } }],
                     "filters": [{ "type": "URLRewrite", "urlRewrite": { "path": {
                         "type": "ReplacePrefixMatch", "replacePrefixMatch": "/b" } } }] }]),
            "spec.rules[0]",
            "requires exactly one match, of type PathPrefix",
        ),
        (
            json!([{ "timeouts": { "request": "1d" } }]),
            "spec.rules[0].timeouts.request",
            "such as 1h30m",
        ),
        (
            json!([{ "matchs": [] }]),
            "spec.rules[0].matchs",
            "unknown field",
        ),
        (json!(vec![json!({}); 17]), "spec.rules", "more than 16"),
        (
            json!(vec![json!({ "matches": vec![json!({}); 60] }); 3]),
            "spec.rules",
            "180 matches",
        ),
    ] {
        let error = http(rules).unwrap_err();
        assert!(error.contains(field) && error.contains(message), "{error}");
    }

    let error = grpc(filter("CORS", "cors", json!({}))).unwrap_err();
    assert!(error.contains("spec.rules[0]: supports only"), "{error}");

    for (parent, message) in [
        (
            json!({ "kind": "Service", "name": "a" }),
            "spec.parentRefs[0].group: must be \"\"",
        ),
        (
            json!({ "group": "", "kind": "Service", "name": "a", "sectionName": "http" }),
            "sectionName: is not supported",
        ),
        (
            json!({ "group": "", "kind": "Service", "name": "a.b" }),
            "spec.parentRefs[0].name",
        ),
    ] {
        let error = decode::<HttpRoute>(json!({ "parentRefs": [parent] }))
            .unwrap_err()
            .to_string();
        assert!(error.contains(message), "{error}");
    }
}

/// The suite's documents as far as they differ in shape: `conformance/tests/mesh`.
#[test]
fn rules_of_the_conformance_suite_are_read() {
    let redirect =
        |redirect: Value| json!([{ "type": "RequestRedirect", "requestRedirect": redirect }]);

    let prefix = json!({ "type": "ReplacePrefixMatch", "replacePrefixMatch": "/new" });
    let rules = http(json!([
        { "matches": [{ "path": { "type": "PathPrefix", "value": "/" } },
                      { "headers": [{ "name": "version", "value": "one" }] }],
          "backendRefs": [{ "name": "v1", "port": 8080 }] },
        { "name": "named-rule", "matches": [{ "path": { "type": "Exact", "value": "/v2" } }],
          "backendRefs": [{ "name": "v2", "port": 8080, "weight": 30 }] },
        { "matches": [{ "path": { "type": "PathPrefix", "value": "/old" } }],
          "filters": redirect(json!({ "hostname": "example.org", "path": prefix, "statusCode": 303 })) },
        { "filters": [{ "type": "ResponseHeaderModifier",
                        "responseHeaderModifier": { "set": [{ "name": "X-Set", "value": "v1" }] } }],
          "backendRefs": [{ "name": "v1", "namespace": "infra", "port": 80 }] },
    ]))
    .unwrap()
    .rules;

    let paths: Vec<_> = rules
        .iter()
        .map(|rule| rule.matches[0].path.clone().unwrap())
        .collect();

    let segments = |path: &str| Path::Segments(path.to_owned());
    assert_eq!(
        paths,
        [
            segments(""),
            Path::Text(Text::Exact("/v2".into())),
            segments("/old"),
            segments("")
        ]
    );
    assert_eq!(rules[1].name.as_deref(), Some("named-rule"));
}
