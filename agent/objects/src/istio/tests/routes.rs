//! What VirtualServices mean, where that is not obvious.

use std::time::Duration;

use agent_policy::{
    Action, Clients, ClusterDomain, Forward, HttpMatch, HttpRoutes, Path, PathRewrite, Redirect,
    RedirectPort, Retries, Share, Text, ValueMatch,
};
use serde_json::{Value, json};

use super::decode;
use crate::{ObjectKey, VirtualService};

fn routes(mut spec: Value) -> HttpRoutes {
    let default =
        json!({ "hosts": ["web"], "http": [{ "route": [{ "destination": { "host": "web" } }] }] });
    for (field, value) in default.as_object().unwrap() {
        spec.as_object_mut()
            .unwrap()
            .entry(field)
            .or_insert_with(|| value.clone());
    }

    decode::<VirtualService>(&spec).unwrap().routes
}

fn action(mut rule: Value) -> Action {
    if ["redirect", "directResponse", "route"]
        .iter()
        .all(|field| rule.get(field).is_none())
    {
        rule["route"] = json!([{ "destination": { "host": "web" } }]);
    }
    routes(json!({ "http": [rule] })).rules.remove(0).action
}

fn forward(rule: Value) -> Forward {
    match action(rule) {
        Action::Forward(forward) => *forward,
        other => panic!("{other:?}"),
    }
}

fn condition(conditions: &Value) -> HttpMatch {
    let rule = json!({ "match": [conditions], "route": [{ "destination": { "host": "web" } }] });
    routes(json!({ "http": [rule] }))
        .rules
        .remove(0)
        .matches
        .remove(0)
}

fn exact(text: &str) -> Text {
    Text::Exact(text.to_owned())
}

#[test]
fn hosts_name_services() {
    for (host, expected) in [
        ("web", "web.shop"),
        ("web.other", "web.other"),
        ("web.other.svc", "web.other"),
        ("web.other.svc.cluster.local", "web.other.svc.cluster.local"),
        (
            "web.other.svc.clusterset.local",
            "web.other.svc.clusterset.local",
        ),
    ] {
        let routes = routes(json!({ "hosts": [host] }));
        assert_eq!(
            routes.parents[0].service.name(&ClusterDomain::default()),
            expected
        );
    }

    // The last host is only for the gateway.
    let both =
        routes(json!({ "gateways": ["mesh", "public"], "hosts": ["www.example.com", "web", "*"] }));
    assert_eq!(both.parents.len(), 2);

    for (host, includes_services) in [
        ("*.shop.svc.cluster.local", true),
        ("*.svc.clusterset.local", true),
        ("*.local", true),
        ("*.example.com", false),
        ("web.svc.cluster.local", false),
    ] {
        let service = routes(json!({ "hosts": [host] })).parents.remove(0).service;
        assert_eq!(service.name(&ClusterDomain::default()), host);
        assert_eq!(
            service
                .service_wildcard(&ClusterDomain::default())
                .is_some(),
            includes_services,
            "{host}"
        );
    }
}

#[test]
fn conditions_on_clients_of_connections_apply_only_to_sidecars() {
    let route = json!([{ "destination": { "host": "web" } }]);
    let service = decode::<VirtualService>(&json!({
        "hosts": ["web"], "gateways": ["mesh", "public"],
        "tcp": [{ "match": [{ "port": 1 }, { "sourceLabels": { "app": "a" } }, { "port": 2 }], "route": route }],
        "tls": [
            { "match": [{ "sniHosts": ["web"], "sourceNamespace": "other" }, { "sniHosts": ["web"] }], "route": route },
        ],
    }))
    .unwrap();

    let sizes = |service: &VirtualService| -> Vec<_> {
        service
            .tcp
            .iter()
            .map(|rule| (rule.ports.len(), rule.client.labels.len()))
            .collect()
    };

    assert_eq!(
        (sizes(&service), service.tls.len()),
        (vec![(2, 0), (0, 1)], 2)
    );

    let at_gateway = service
        .at(&ObjectKey {
            namespace: "shop".into(),
            name: "public".into(),
        })
        .unwrap();

    assert_eq!(
        (sizes(&at_gateway), at_gateway.tls.len()),
        (vec![(2, 0)], 1)
    );

    let saved = serde_json::to_string(&service).unwrap();
    assert_eq!(
        serde_json::from_str::<VirtualService>(&saved).unwrap(),
        service
    );
}

#[test]
fn export_limits_the_clients() {
    let only =
        |names: &[&str]| Clients::In(names.iter().map(|name| name.parse().unwrap()).collect());
    for (export, expected) in [
        (json!([]), Clients::All),
        (json!(["*"]), Clients::All),
        (json!([".", "other"]), only(&["shop", "other"])),
        (json!(["~"]), only(&[])),
    ] {
        assert_eq!(routes(json!({ "exportTo": export })).clients, expected);
    }
}

#[test]
fn rules_for_gateways_are_left_out() {
    let route = json!([{ "destination": { "host": "web" } }]);
    let routes = routes(json!({ "gateways": ["public", "mesh"], "http": [
        { "name": "a", "match": [{ "gateways": ["public"] }], "route": route },
        { "name": "b", "match": [{ "gateways": ["public"] }, { "gateways": ["mesh"], "port": 80 }], "route": route },
        { "name": "c", "route": route },
    ] }));

    let matches: Vec<_> = routes
        .rules
        .iter()
        .map(|rule| (rule.name.as_deref().unwrap(), rule.matches.len()))
        .collect();
    assert_eq!(matches, [("b", 1), ("c", 0)]);
}

#[test]
fn conditions_are_translated() {
    let found = condition(&json!({
        "name": "jason", "uri": { "prefix": "/a" }, "ignoreUriCase": true, "scheme": { "exact": "https" },
        "method": { "regex": "GET|HEAD" }, "authority": { "prefix": "" }, "port": 8080, "sourceNamespace": "other",
        "sourceLabels": { "app": "web" }, "queryParams": { "Key": { "exact": "" }, "any": { "regex": "*" } },
        "headers": { "X-User": {} }, "withoutHeaders": { "x-test": {}, "x-user": { "exact": "jason" } },
    }));

    let values = |pairs: Vec<(&str, ValueMatch)>| -> Vec<_> {
        pairs
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    };

    let expected = HttpMatch {
        path: Some(Path::Text(Text::Prefix("/a".to_owned()))),
        ignore_path_case: true,
        scheme: Some(exact("https")),
        method: Some(Text::Regex("GET|HEAD".to_owned().try_into().unwrap())),
        authority: None,
        headers: values(vec![
            ("x-user", ValueMatch::Present),
            ("x-test", ValueMatch::Absent),
            ("x-user", ValueMatch::IsNot(exact("jason"))),
        ]),
        query: vec![
            ("Key".to_owned(), Some(exact(""))),
            ("any".to_owned(), None),
        ],
        port: Some(8080),
        client_namespace: Some("other".parse().unwrap()),
        client_labels: [("app".to_owned(), "web".to_owned())].into(),
    };

    assert_eq!(found, expected);
}

#[test]
fn timeouts_and_retries_are_translated() {
    for (text, millis) in [
        ("1.5s", 1_500),
        ("300ms", 300),
        ("1m", 60_000),
        ("1h0.5s", 3_600_500),
    ] {
        assert_eq!(
            forward(json!({ "timeout": text })).timeout,
            Some(Duration::from_millis(millis))
        );
    }
    assert_eq!(forward(json!({ "timeout": "0s" })).timeout, None);

    let off = Retries {
        attempts: 0,
        per_try_timeout: None,
        on: vec![],
        on_status: vec![],
        backoff: None,
    };
    assert_eq!(
        forward(json!({ "retries": { "attempts": 0 } })).retries,
        Some(off)
    );
    let retries =
        json!({ "attempts": 3, "perTryTimeout": "2s", "retryOn": "reset, 503", "backoff": "10ms" });
    let expected = Retries {
        attempts: 3,
        per_try_timeout: Some(Duration::from_secs(2)),
        on: vec!["reset".to_owned(), "retriable-status-codes".to_owned()],
        on_status: vec![503],
        backoff: Some(Duration::from_millis(10)),
    };
    assert_eq!(
        forward(json!({ "retries": retries })).retries,
        Some(expected)
    );
}

#[test]
fn percentages_have_defaults_of_their_own() {
    let part = |millionths| Share { millionths };
    let forward = forward(json!({
        "mirror": { "host": "a" }, "mirrorPercentage": { "value": 0.25 },
        "mirrors": [{ "destination": { "host": "b", "port": { "number": 81 } } }],
        "fault": { "delay": { "percent": 10, "fixedDelay": "1s" }, "abort": { "grpcStatus": "UNAVAILABLE" } },
    }));

    assert_eq!(
        forward
            .mirrors
            .iter()
            .map(|mirror| mirror.share)
            .collect::<Vec<_>>(),
        [part(2_500), Share::ALL]
    );
    assert_eq!(forward.mirrors[1].to.port.unwrap().get(), 81);
    assert_eq!(forward.fault.delay.unwrap().share, part(100_000));

    // Istio aborts no requests if the percentage is missing.
    let abort = forward.fault.abort.unwrap();
    assert_eq!(
        (abort.share, abort.status, abort.is_grpc),
        (part(0), 14, true)
    );
}

#[test]
fn headers_are_changed() {
    let forward = forward(json!({
        "headers": {
            "request": { "set": { "X-A": "100%%", "Host": "b" }, "remove": ["X-B"] },
            "response": { "add": { "x-c": "d" } },
        },
        "rewrite": { "uri": "/new" },
        "route": [{ "destination": { "host": "web" }, "headers": { "response": { "remove": ["x-d"] } } }],
    }));

    assert_eq!(forward.request.set, [("x-a".to_owned(), "100%".to_owned())]);
    assert_eq!(
        (forward.request.remove, forward.host),
        (vec!["x-b".to_owned()], Some("b".to_owned()))
    );
    assert_eq!(forward.response.add, [("x-c".to_owned(), "d".to_owned())]);
    assert_eq!(forward.to[0].response.remove, ["x-d"]);
    assert_eq!(forward.path, Some(PathRewrite::Prefix("/new".to_owned())));
}

#[test]
fn origins_and_lists_of_cors_are_read() {
    let cors = json!({
        "allowOrigin": ["*"], "allowMethods": ["GET"], "maxAge": "24h", "allowCredentials": false,
        "unmatchedPreflights": "FORWARD",
    });

    let cors = forward(json!({ "corsPolicy": cors })).cors.unwrap();
    assert_eq!(
        (cors.origins, cors.methods),
        (vec![exact("*")], vec!["GET".to_owned()])
    );
    assert_eq!(
        (cors.max_age, cors.credentials),
        (Some(Duration::from_secs(86_400)), false)
    );
}

#[test]
fn redirects_and_responses_replace_forwarding() {
    let redirect = |host: Option<&str>, port| Redirect {
        scheme: None,
        host: host.map(ToOwned::to_owned),
        port,
        path: None,
        status: 301,
        headers: Default::default(),
    };

    for (fields, expected) in [
        (
            json!({ "authority": "a" }),
            redirect(Some("a"), RedirectPort::OfScheme),
        ),
        (
            json!({ "authority": "a:81" }),
            redirect(Some("a"), RedirectPort::Number(81)),
        ),
        (
            json!({ "authority": "a", "derivePort": "FROM_REQUEST_PORT", "redirectCode": 308 }),
            Redirect {
                status: 308,
                ..redirect(Some("a"), RedirectPort::Keep)
            },
        ),
        (
            json!({ "uri": "/b" }),
            Redirect {
                path: Some(PathRewrite::Full("/b".to_owned())),
                ..redirect(None, RedirectPort::Keep)
            },
        ),
    ] {
        assert_eq!(
            action(json!({ "redirect": fields })),
            Action::Redirect(expected)
        );
    }

    let response = json!({ "directResponse": { "status": 503, "body": { "string": "closed" } } });
    assert_eq!(
        action(response),
        Action::Respond {
            status: 503,
            body: "closed".to_owned(),
            headers: Default::default()
        }
    );
}

#[test]
fn requests_are_delegated_to_a_virtual_service_without_hosts() {
    let rule =
        |delegate: Value| json!({ "match": [{ "uri": { "prefix": "/a" } }], "delegate": delegate });
    let own = json!({ "route": [{ "destination": { "host": "web" } }] });
    let rules = json!([
        rule(json!({ "name": "a" })),
        own,
        rule(json!({ "name": "b", "namespace": "infra" }))
    ]);

    let service = decode::<VirtualService>(&json!({ "hosts": ["web"], "http": rules })).unwrap();
    let delegations = service
        .delegations
        .iter()
        .map(|one| (one.position, one.to.to_string()));

    assert_eq!(
        delegations.collect::<Vec<_>>(),
        [(0, "shop/a".to_owned()), (2, "infra/b".to_owned())]
    );
    assert_eq!(
        (service.positions, service.routes.rules.len()),
        (vec![1], 1)
    );

    let delegate = decode::<VirtualService>(&json!({ "http": [own] })).unwrap();
    assert!(delegate.routes.parents.is_empty());
}
