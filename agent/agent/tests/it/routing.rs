//! Rules of users, through the Envoy of a sidecar. Here: Istio's VirtualServices.

mod destination_rules;
mod external;
mod failover;
mod gateway_api;
mod pools;
mod session_affinity;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::support::sidecar::Sidecar;

/// A VirtualService for the service `web`.
fn web(http: Value) -> Value {
    virtual_service("web", http)
}

fn virtual_service(host: &str, http: Value) -> Value {
    json!({
        "apiVersion": "networking.istio.io/v1", "kind": "VirtualService", "metadata": {"name": host},
        "spec": {"hosts": [host], "http": http},
    })
}

fn destination_rule(host: &str, spec: Value) -> Value {
    let mut spec = spec;
    spec["host"] = host.into();
    json!({
        "apiVersion": "networking.istio.io/v1", "kind": "DestinationRule", "metadata": {"name": host}, "spec": spec,
    })
}

fn to(host: &str) -> Value {
    json!([{"destination": {"host": host}}])
}

/// A sidecar with the services `web` and `other`.
async fn start() -> Sidecar {
    let mut sidecar = Sidecar::start().await;
    sidecar
        .add_service("web", &[("web-1", "v1"), ("web-2", "v2")])
        .await;
    sidecar.add_service("other", &[("other", "v1")]).await;
    sidecar.apply(&[]).await;
    sidecar
}

#[tokio::test]
async fn requests_follow_the_rules_of_a_virtual_service() {
    let mut sidecar = start().await;
    assert!(
        sidecar.get("web", "/").await.pod().starts_with("web-"),
        "without rules"
    );

    matches(&mut sidecar).await;
    changes(&mut sidecar).await;
    answers(&mut sidecar).await;
    subsets_and_weights(&mut sidecar).await;
    faults_and_timeouts(&mut sidecar).await;
    mirrors(&mut sidecar).await;
    sidecar.apply(&[]).await;

    assert!(
        sidecar.get("web", "/a").await.pod().starts_with("web-"),
        "the rules are gone"
    );

    sidecar.envoy.assert_no_rejections().await;
}

/// Each condition sends a matching request to the service `other`, and no other one. The agent's
/// page says the same.
async fn matches(sidecar: &mut Sidecar) {
    type Headers = &'static [(&'static str, &'static str)];

    let cases: [(Value, &str, Headers, &str, Headers); 13] = [
        (json!({"uri": {"exact": "/a"}}), "/a?x=1", &[], "/a/b", &[]),
        (json!({"uri": {"prefix": "/a"}}), "/ab", &[], "/b", &[]),
        (
            json!({"uri": {"regex": "/[ab]+"}}),
            "/abba",
            &[],
            "/abc",
            &[],
        ),
        (
            json!({"uri": {"regex": "/([a-z]{1,60}-[0-9]{1,60}){1,5}"}}),
            "/a-1b-2",
            &[],
            "/a",
            &[],
        ),
        (
            json!({"uri": {"prefix": "/A"}, "ignoreUriCase": true}),
            "/a",
            &[],
            "/b",
            &[],
        ),
        (
            json!({"headers": {"end-user": {"exact": "jason"}}}),
            "/",
            &[("end-user", "jason")],
            "/",
            &[],
        ),
        (json!({"headers": {"x": {}}}), "/", &[("x", "1")], "/", &[]),
        (
            json!({"withoutHeaders": {"x": {"exact": "1"}}}),
            "/",
            &[],
            "/",
            &[("x", "1")],
        ),
        (
            json!({"queryParams": {"v": {"exact": "2"}}}),
            "/?v=2",
            &[],
            "/?v=3",
            &[],
        ),
        (
            json!({"authority": {"prefix": "shop"}}),
            "/",
            &[("host", "shop.example")],
            "/",
            &[],
        ),
        (
            json!({"sourceLabels": {"app": "client"}, "uri": {"prefix": "/a"}}),
            "/a",
            &[],
            "/b",
            &[],
        ),
        (
            json!({"sourceNamespace": "demo", "port": 15001, "uri": {"prefix": "/a"}}),
            "/a",
            &[],
            "/b",
            &[],
        ),
        (
            json!({"method": {"exact": "GET"}, "scheme": {"exact": "http"}, "uri": {"prefix": "/a"}}),
            "/a",
            &[],
            "/",
            &[],
        ),
    ];

    let page = sidecar.routes_page().await;

    for (condition, path, headers, other_path, other_headers) in cases {
        let rules = json!([{"match": [condition], "route": to("other")}, {"route": to("web")}]);
        sidecar.apply(&[web(rules)]).await;
        let matching = sidecar.send("GET", "web", path, headers).await;
        let others = sidecar.send("GET", "web", other_path, other_headers).await;
        assert_eq!(matching.pod(), "other", "{condition}");
        assert!(others.pod().starts_with("web-"), "{condition}: {others:?}");

        for (path, headers, expected) in [
            (path, headers, "other.demo"),
            (other_path, other_headers, "web.demo"),
        ] {
            let headers: Vec<_> = headers
                .iter()
                .map(|(name, value)| format!("{name}: {value}"))
                .collect();

            let headers = headers.iter().map(|header| ("header", header.as_str()));
            let pod = sidecar.pod.to_string();
            let parameters: Vec<_> = [("path", path), ("pod", pod.as_str())]
                .into_iter()
                .chain(headers)
                .collect();

            let explained = page.get("demo/web", &parameters).await;
            assert_eq!(
                explained[0]["request"]["action"], expected,
                "{condition}: {explained:#}"
            );
        }
    }

    let routes = sidecar.envoy.config_dump("dynamic_route_configs").await;
    assert!(
        routes.contains("VirtualService demo/web, rule 2"),
        "{routes}"
    );

    let others = json!([{"match": [{"sourceLabels": {"app": "another"}}], "route": to("other")}]);
    sidecar.apply(&[web(others)]).await;
    assert!(
        sidecar.get("web", "/").await.pod().starts_with("web-"),
        "no rule applies to this client"
    );

    sidecar
        .apply(&[web(
            json!([{"match": [{"uri": {"exact": "/a"}}], "route": to("other")}]),
        )])
        .await;

    assert_eq!(
        sidecar
            .send("GET", "web", "/b", &[("host", "web")])
            .await
            .status,
        404,
        "no rule matches"
    );
}

async fn changes(sidecar: &mut Sidecar) {
    for (prefix, new, path, expected) in [
        ("/api", "/", "/api/users?id=1", "/users?id=1"),
        ("/api", "/v2", "/api/users", "/v2/users"),
        ("/", "/v2", "/users", "/v2/users"),
        ("/api/", "/", "/api/users", "/users"),
    ] {
        let rule = json!([{"match": [{"uri": {"prefix": prefix}}], "rewrite": {"uri": new}, "route": to("web")}]);
        sidecar.apply(&[web(rule)]).await;
        assert_eq!(
            sidecar.get("web", path).await.request()["path"],
            expected,
            "{prefix} to {new}"
        );
    }

    let rule = json!([{
        "rewrite": {"authority": "web.example", "uriRegexRewrite": {"match": "^/u/([0-9]+)$", "rewrite": r"/users/\1"}},
        "headers": {
            "request": {"set": {"x-set": "100%%"}, "add": {"x-add": "2"}, "remove": ["x-remove"]},
            "response": {"set": {"x-answer": "yes"}},
        },
        "route": [{"destination": {"host": "web"}, "headers": {"request": {"set": {"x-to": "web"}}}}],
    }]);

    sidecar.apply(&[web(rule)]).await;
    let answer = sidecar
        .send(
            "GET",
            "web",
            "/u/7",
            &[("x-set", "1"), ("x-add", "1"), ("x-remove", "1")],
        )
        .await;

    let request = answer.request();
    assert_eq!(request["path"], "/users/7");

    for (name, expected) in [
        ("host", json!("web.example")),
        ("x-set", json!("100%")),
        ("x-remove", Value::Null),
        ("x-to", json!("web")),
    ] {
        assert_eq!(request["headers"][name], expected, "{name}: {request}");
    }

    assert_eq!(answer.headers["x-answer"], "yes");
    assert_eq!(request["headers"]["x-isthmus-destination"], Value::Null);
}

async fn answers(sidecar: &mut Sidecar) {
    let cors = json!({"allowOrigins": [{"exact": "https://shop.example"}], "allowMethods": ["POST"], "maxAge": "60s"});
    let rules = json!([
        {"match": [{"uri": {"prefix": "/old"}}], "redirect": {"uri": "/new", "authority": "shop.example", "redirectCode": 308}},
        {"match": [{"uri": {"prefix": "/tea"}}], "directResponse": {"status": 418, "body": {"string": "short and stout, 100%"}}},
        {"match": [{"uri": {"prefix": "/missing"}}], "route": to("missing")},
        {"corsPolicy": cors, "route": to("web")},
    ]);

    sidecar.apply(&[web(rules)]).await;
    let redirect = sidecar.get("web", "/old").await;
    assert_eq!(
        (redirect.status, redirect.headers["location"].as_str()),
        (308, "http://shop.example/new")
    );

    let tea = sidecar.get("web", "/tea").await;
    assert_eq!(
        (tea.status, tea.body.as_str()),
        (418, "short and stout, 100%")
    );
    assert_eq!(sidecar.get("web", "/missing").await.status, 503);

    let preflight = [
        ("origin", "https://shop.example"),
        ("access-control-request-method", "POST"),
    ];
    let preflight = sidecar.send("OPTIONS", "web", "/", &preflight).await;
    assert_eq!(
        preflight.headers["access-control-allow-methods"], "POST",
        "{preflight:?}"
    );

    let body = "x".repeat(65_536);
    sidecar
        .apply(&[web(
            json!([{"directResponse": {"status": 200, "body": {"string": body}}}]),
        )])
        .await;
    assert_eq!(sidecar.get("web", "/").await.body.len(), body.len());
}

#[tokio::test]
async fn subsets_select_clusters_and_pods_of_other_clusters() {
    let mut sidecar = Sidecar::start().await;
    let calls = sidecar.add_import("remote", "here").await;
    let host = "remote.demo.svc.clusterset.local";
    let subset =
        |name: &str, label: &str, value: &str| json!({"name": name, "labels": {label: value}});
    let cluster = "topology.istio.io/cluster";

    let subsets = [
        subset("east", cluster, "east"),
        subset("west", cluster, "west"),
        subset("v2", "version", "v2"),
    ];
    let rule = destination_rule(host, json!({"subsets": subsets}));

    // Pods in other clusters have labels that only their own cluster knows.
    for (subset, expected, sni) in [
        ("east", "here", None),
        ("west", "west", Some("")),
        ("v2", "west", Some("v2")),
    ] {
        let route = json!([{"route": [{"destination": {"host": host, "subset": subset}}]}]);
        calls.lock().unwrap().clear();
        sidecar
            .apply(&[rule.clone(), virtual_service(host, route)])
            .await;

        for _ in 0..5 {
            let answer = sidecar.get("remote", "/").await;
            assert!(answer.body.contains(expected), "{subset}: {answer:?}");
        }

        let requested: BTreeSet<String> = calls
            .lock()
            .unwrap()
            .iter()
            .map(|call| call.sni.clone())
            .collect();

        let expected = sni.map(|subset| format!("outbound_.15001_.{subset}_.{host}"));
        assert_eq!(requested, expected.into_iter().collect(), "{subset}");
    }
}

/// Connections are distributed on ports whose protocol is not HTTP.
#[tokio::test]
async fn tcp_connections_follow_the_rules_of_a_virtual_service() {
    let mut sidecar = Sidecar::start().await;
    sidecar
        .add_service_with("db", "tcp", &[("db-1", "v1"), ("db-2", "v2")])
        .await;
    let subset = |version: &str| json!({"name": version, "labels": {"version": version}});
    let rule = destination_rule("db", json!({"subsets": [subset("v1"), subset("v2")]}));

    for (first, second, expected) in [(1, 0, 40..=40), (0, 1, 0..=0), (3, 1, 28..=32)] {
        let route = |subset: &str, weight: u32| json!({"destination": {"host": "db", "subset": subset}, "weight": weight});
        let mut service = virtual_service("db", json!([]));
        service["spec"]["tcp"] = json!([{"match": [{"port": 15001}], "route": [route("v1", first), route("v2", second)]}]);
        sidecar.apply(&[rule.clone(), service]).await;

        let mut count = 0;
        for _ in 0..40 {
            count += u32::from(sidecar.get_on_new_connection("db").await == "db-1");
        }

        assert!(
            expected.contains(&count),
            "{count} of 40, expected {expected:?}"
        );
    }
}

/// Clients lose no request while a new version gets more and more of them.
#[tokio::test]
async fn canary_release_loses_no_request() {
    let mut sidecar = start().await;
    let address = sidecar.address("web");
    let stop = CancellationToken::new();
    let clients: Vec<_> = (0..8)
        .map(|_| tokio::spawn(call_until(address, stop.clone())))
        .collect();

    for first in [90, 70, 50, 20, 0] {
        sidecar.apply(&split(first)).await;
        // Envoy connects to a subset when it gets its first request.
        count(&sidecar, 50).await;
    }

    assert_eq!(
        count(&sidecar, 20).await,
        BTreeMap::from([("web-2".to_owned(), 20)])
    );

    sidecar.apply(&[]).await;
    stop.cancel();

    let mut statuses: BTreeMap<u16, usize> = BTreeMap::new();
    for client in clients {
        for (status, count) in client.await.unwrap() {
            *statuses.entry(status).or_default() += count;
        }
    }

    assert!(statuses.keys().eq([&200]), "{statuses:?}");
}

/// Sends requests on one connection, and counts the responses by status.
pub async fn call_until(address: SocketAddr, stop: CancellationToken) -> BTreeMap<u16, usize> {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let mut statuses = BTreeMap::new();
    while !stop.is_cancelled() {
        let response = client.get(format!("http://{address}/")).send().await;
        let status = response.map_or(0, |response| response.status().as_u16());
        *statuses.entry(status).or_default() += 1;
    }
    statuses
}

/// A share of the requests to `web`, in percent, goes to the subset `v1`, the rest to `v2`.
fn split(first: u32) -> [Value; 2] {
    let subset = |version: &str| json!({"name": version, "labels": {"version": version}});
    let route = |subset: &str, weight: u32| json!({"destination": {"host": "web", "subset": subset}, "weight": weight});
    [
        destination_rule("web", json!({"subsets": [subset("v1"), subset("v2")]})),
        web(json!([{"route": [route("v1", first), route("v2", 100 - first)]}])),
    ]
}

/// How many of `total` requests each pod answers.
async fn count(sidecar: &Sidecar, total: usize) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for _ in 0..total {
        *counts
            .entry(sidecar.get("web", "/").await.pod())
            .or_default() += 1;
    }
    counts
}

/// Number of requests of a sample.
pub const SAMPLE: usize = 2_000;

/// Checks that a count is within the 99 % interval of the binomial distribution. One of 100 samples
/// is outside of it by chance, so another one is taken then.
pub async fn assert_share(share: f64, mut sample: impl AsyncFnMut() -> usize) {
    let total = SAMPLE as f64;
    let tolerance = 2.58 * (total * share * (1.0 - share)).sqrt();
    let mut counts = Vec::new();

    while counts.len() < 3 {
        let count = sample().await;
        if (count as f64 - total * share).abs() <= tolerance {
            return;
        }
        counts.push(count);
    }

    panic!("{counts:?} of {SAMPLE}, expected a share of {share}");
}

async fn subsets_and_weights(sidecar: &mut Sidecar) {
    sidecar.apply(&split(75)).await;
    assert_share(0.75, async || count(sidecar, SAMPLE).await["web-1"]).await;

    for (first, expected) in [(100, "web-1"), (0, "web-2")] {
        sidecar.apply(&split(first)).await;
        assert_eq!(
            count(sidecar, 20).await,
            BTreeMap::from([(expected.to_owned(), 20)])
        );
    }

    // Requests with the same key go to the same pod, without a VirtualService.
    let hash = json!({"trafficPolicy": {"loadBalancer": {"consistentHash": {"httpHeaderName": "x-user"}}}});
    sidecar.apply(&[destination_rule("web", hash)]).await;

    let mut pods = BTreeMap::new();
    for user in 0..20 {
        let user = user.to_string();

        for _ in 0..3 {
            let pod = sidecar
                .send("GET", "web", "/", &[("x-user", &user)])
                .await
                .pod();
            assert_eq!(
                *pods.entry(user.clone()).or_insert_with(|| pod.clone()),
                pod
            );
        }
    }

    assert!(
        pods.values().any(|pod| pod == "web-1") && pods.values().any(|pod| pod == "web-2"),
        "{pods:?}"
    );
}

async fn faults_and_timeouts(sidecar: &mut Sidecar) {
    let abort = json!({"abort": {"httpStatus": 429, "percentage": {"value": 20}}});
    sidecar
        .apply(&[web(json!([{"fault": abort, "route": to("other")}]))])
        .await;
    assert_share(0.2, async || count(sidecar, SAMPLE).await["429"]).await;

    let delay = json!({"delay": {"fixedDelay": "0.3s", "percentage": {"value": 100}}});
    sidecar
        .apply(&[web(json!([{"fault": delay, "route": to("other")}]))])
        .await;
    let before = sidecar
        .envoy
        .stat("http.outbound.fault.delays_injected")
        .await
        .unwrap_or(0);
    assert_eq!(sidecar.get("web", "/").await.pod(), "other");
    sidecar
        .envoy
        .wait_stat("http.outbound.fault.delays_injected", before + 1)
        .await;

    sidecar
        .apply(&[web(json!([{"timeout": "0.2s", "route": to("other")}]))])
        .await;
    assert_eq!(sidecar.get("web", "/slow").await.status, 504);
    let retries = json!({"attempts": 2, "retryOn": "5xx,404", "perTryTimeout": "5s"});
    sidecar
        .apply(&[web(json!([{"retries": retries, "route": to("other")}]))])
        .await;
    for path in ["/status/500", "/status/404"] {
        while sidecar.received.try_recv().is_ok() {}
        sidecar.get("web", path).await;
        let received = std::iter::from_fn(|| sidecar.received.try_recv().ok()).count();
        assert_eq!(received, 3, "{path}");
    }
}

async fn mirrors(sidecar: &mut Sidecar) {
    let mirror = json!({"host": "other"});
    let rule = json!([{"route": to("web"), "mirror": mirror, "mirrorPercentage": {"value": 50}}]);
    sidecar.apply(&[web(rule)]).await;

    let copies = async || {
        while sidecar.received.try_recv().is_ok() {}
        let counts = count(sidecar, SAMPLE).await;
        assert!(!counts.contains_key("other"), "{counts:?}");

        // Copies can arrive after the response.
        sidecar
            .envoy
            .wait_stat("cluster.local/demo/other_15001.upstream_rq_active", 0)
            .await;
        std::iter::from_fn(|| sidecar.received.try_recv().ok()).count() - SAMPLE
    };

    assert_share(0.5, copies).await;
}
