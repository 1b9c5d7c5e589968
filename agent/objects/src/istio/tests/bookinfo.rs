//! The shapes of the resources in Istio's Bookinfo example.

use std::time::Duration;

use agent_policy::{
    Abort, Action, ClusterDomain, Delay, DestinationRule, Forward, HttpMatch, HttpRoutes, Share,
    Text, TlsMode, ValueMatch,
};
use serde_json::{Value, json};

use super::decode;
use crate::VirtualService;

fn routes(host: &str, http: &Value) -> HttpRoutes {
    let VirtualService { routes, .. } = decode(&json!({ "hosts": [host], "http": http })).unwrap();
    assert_eq!(routes.parents.len(), 1);
    assert_eq!(
        routes.parents[0].service.name(&ClusterDomain::default()),
        format!("{host}.shop")
    );
    routes
}

fn forward(action: &Action) -> &Forward {
    match action {
        Action::Forward(forward) => forward,
        other => panic!("{other:?}"),
    }
}

/// Subsets and weights of a rule.
fn shares(routes: &HttpRoutes, rule: usize) -> Vec<(&str, u32)> {
    let to = &forward(&routes.rules[rule].action).to;
    to.iter()
        .map(|to| {
            (
                to.to.as_ref().unwrap().subset.as_deref().unwrap(),
                to.weight,
            )
        })
        .collect()
}

fn to(host: &str, subset: &str) -> Value {
    json!({ "destination": { "host": host, "subset": subset } })
}

#[test]
fn all_requests_go_to_one_version() {
    let routes = routes("reviews", &json!([{ "route": [to("reviews", "v1")] }]));
    assert_eq!(shares(&routes, 0), [("v1", 1)]);
    assert!(routes.rules[0].matches.is_empty());
}

#[test]
fn requests_of_one_user_go_to_another_version() {
    let http = json!([
        { "match": [{ "headers": { "end-user": { "exact": "jason" } } }], "route": [to("reviews", "v2")] },
        { "route": [to("reviews", "v1")] },
    ]);
    let routes = routes("reviews", &http);
    assert_eq!(
        (shares(&routes, 0), shares(&routes, 1)),
        (vec![("v2", 1)], vec![("v1", 1)])
    );

    let jason = (
        "end-user".to_owned(),
        ValueMatch::Is(Text::Exact("jason".to_owned())),
    );

    assert_eq!(
        routes.rules[0].matches,
        [HttpMatch {
            headers: vec![jason],
            ..HttpMatch::default()
        }]
    );
}

#[test]
fn faults_delay_and_abort_requests() {
    let http = |fault: Value| json!([{ "fault": fault, "route": [to("ratings", "v1")] }]);
    let delay = json!({ "delay": { "percentage": { "value": 100.0 }, "fixedDelay": "7s" } });
    let expected = Delay {
        share: Share::ALL,
        time: Duration::from_secs(7),
    };
    let delayed = routes("ratings", &http(delay));
    assert_eq!(
        forward(&delayed.rules[0].action).fault.delay,
        Some(expected)
    );

    let abort = json!({ "abort": { "percentage": { "value": 100 }, "httpStatus": 500 } });
    let aborted = routes("ratings", &http(abort));
    let expected = Abort {
        share: Share::ALL,
        status: 500,
        is_grpc: false,
    };
    assert_eq!(
        forward(&aborted.rules[0].action).fault.abort,
        Some(expected)
    );
}

#[test]
fn half_of_the_requests_go_to_another_version() {
    let mut v1 = to("reviews", "v1");
    let mut v3 = to("reviews", "v3");
    v1["weight"] = json!(50);
    v3["weight"] = json!(50);
    assert_eq!(
        shares(&routes("reviews", &json!([{ "route": [v1, v3] }])), 0),
        [("v1", 50), ("v3", 50)]
    );
}

#[test]
fn subsets_are_versions() {
    let subset = |name: &str| json!({ "name": name, "labels": { "version": name } });
    let rule: DestinationRule = decode(&json!({
        "host": "reviews",
        "trafficPolicy": { "tls": { "mode": "ISTIO_MUTUAL" } },
        "subsets": [subset("v1"), subset("v2"), subset("v3")],
    }))
    .unwrap();

    assert!(
        matches!(&rule.host, agent_policy::RuleHost::Service(service) if service.name(&ClusterDomain::default()) == "reviews.shop")
    );
    assert_eq!(rule.policy.tls, Some(TlsMode::Mesh));
    assert_eq!(rule.subsets.keys().collect::<Vec<_>>(), ["v1", "v2", "v3"]);
    assert_eq!(rule.subsets["v2"].labels["version"], "v2");
}
