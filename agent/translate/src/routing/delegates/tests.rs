#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use agent_objects::{Document, Kind};
use agent_policy::{ClusterDomain, Request};
use serde_json::{Value, json};

use super::*;

fn table(documents: &[(&str, Value)]) -> Table<VirtualService> {
    let decode = |(key, spec): &(&str, Value)| {
        let (namespace, name) = key.split_once('/').unwrap();
        let object = json!({ "metadata": { "namespace": namespace, "name": name }, "spec": spec });
        let document = Document::from_value(&object).unwrap();
        (
            document.key().clone(),
            Arc::new(VirtualService::decode(&document).unwrap()),
        )
    };

    documents.iter().map(decode).collect()
}

fn key(text: &str) -> ObjectKey {
    ObjectKey::from(text.to_owned())
}

fn answer(status: u16, conditions: &Value) -> Value {
    json!({ "match": conditions, "directResponse": { "status": status } })
}

#[test]
fn request_must_match_both_resources() {
    let delegate =
        |conditions: Value| json!({ "match": conditions, "delegate": { "name": "api" } });

    let table = table(&[
        (
            "shop/web",
            json!({ "hosts": ["web"], "http": [
                answer(201, &json!([{ "uri": { "exact": "/api/first" } }])),
                delegate(json!([{ "uri": { "prefix": "/api" }, "headers": { "a": { "exact": "1" } } }])),
                answer(299, &json!([])),
            ] }),
        ),
        (
            "shop/api",
            json!({ "http": [
                answer(202, &json!([{ "uri": { "prefix": "/api/v2" }, "method": { "exact": "PUT" } }])),
                answer(203, &json!([{ "uri": { "prefix": "/other" } }])),
                answer(204, &json!([{ "uri": { "prefix": "/api/v" } }, { "uri": { "exact": "/other" } }])),
                answer(205, &json!([{ "headers": { "b": {} } }])),
            ] }),
        ),
    ]);

    let routes = with_delegates(&key("shop/web"), &table[&key("shop/web")], &table);

    for (method, path, headers, expected) in [
        ("GET", "/api/first", &["a", "b"][..], 201),
        ("PUT", "/api/v2/x", &["a"], 202),
        ("PUT", "/api/v2/x", &[], 299),
        ("GET", "/api/v2/x", &["a", "b"], 205),
        ("GET", "/api/v1", &["a"], 299),
        ("GET", "/other", &["a", "b"], 299),
    ] {
        let headers = headers
            .iter()
            .map(|name| ((*name).to_owned(), "1".to_owned()))
            .collect();

        let request = Request {
            method: method.to_owned(),
            path: path.to_owned(),
            headers,
            ..Request::default()
        };

        let matches = |rule: &&HttpRule| {
            rule.matches.is_empty() || rule.matches.iter().any(|one| one.matches(&request))
        };

        let action = &routes.rules.iter().find(matches).unwrap().action;
        assert_eq!(
            *action,
            Action::Respond {
                status: expected,
                body: String::new(),
                headers: Default::default()
            },
            "{request:?}"
        );
    }
}

#[test]
fn delegate_without_settings_has_those_of_the_other_resource() {
    let headers = |name: &str| json!({ "request": { "set": { name: "1" } } });

    let to = json!([{ "destination": { "host": "db" } }]);
    let table = table(&[
        (
            "shop/web",
            json!({ "hosts": ["web"], "http": [{
                "name": "root", "delegate": { "name": "api", "namespace": "infra" }, "timeout": "2s",
                "rewrite": { "uri": "/" }, "headers": headers("a"), "retries": { "attempts": 1 },
            }] }),
        ),
        (
            "infra/api",
            json!({ "http": [
                { "name": "one", "route": to, "timeout": "1s", "headers": headers("b") },
                { "route": to },
            ] }),
        ),
    ]);

    let routes = with_delegates(&key("shop/web"), &table[&key("shop/web")], &table);

    let found = routes.rules.iter().map(|rule| match &rule.action {
        Action::Forward(forward) => {
            assert!(forward.path.is_some() && forward.retries.is_some());
            assert_eq!(
                forward.to[0]
                    .to
                    .as_ref()
                    .unwrap()
                    .service
                    .name(&ClusterDomain::default()),
                "db.infra",
                "not in shop"
            );

            (
                rule.name.as_deref().unwrap(),
                forward.timeout.unwrap(),
                forward.request.set[0].0.as_str(),
            )
        }
        other => panic!("{other:?}"),
    });

    let second = Duration::from_secs(1);
    assert_eq!(
        found.collect::<Vec<_>>(),
        [("root-one", second, "b"), ("root", 2 * second, "a")]
    );
}

#[test]
fn unusable_delegates_are_left_out() {
    let http = json!([answer(200, &json!([]))]);
    let many = json!(vec![
        answer(200, &json!(vec![json!({ "port": 80 }); 100]));
        50
    ]);
    let delegate = |name: &str, conditions: Value| json!({ "match": conditions, "delegate": { "name": name } });

    for (spec, expected) in [
        (json!({ "http": http }), None),
        (json!({ "http": http, "exportTo": ["*"] }), None),
        (
            json!({ "http": http, "exportTo": ["infra"] }),
            Some("exportTo of VirtualService shop/api"),
        ),
        (
            json!({ "http": http, "hosts": ["db"] }),
            Some("VirtualService shop/api has hosts"),
        ),
        (
            json!({ "http": [delegate("web", json!([]))] }),
            Some("VirtualService shop/api delegates too"),
        ),
        (
            json!({ "http": many }),
            Some("the delegates add more than 5000 matches"),
        ),
    ] {
        let web = json!({ "hosts": ["web"], "http": [
            delegate("unknown", json!([])), delegate("api", json!([{ "port": 80 }, { "port": 81 }])),
        ] });

        let table = table(&[("shop/web", web), ("shop/api", spec)]);
        let service = &table[&key("shop/web")];
        let [unknown, api] = delegates(&key("shop/web"), service, &table)
            .try_into()
            .unwrap();

        assert!(
            unknown
                .unwrap_err()
                .starts_with("there is no valid VirtualService shop/unknown")
        );

        let error = api.err().unwrap_or_default();
        assert!(
            error.starts_with(expected.unwrap_or_default())
                && error.is_empty() == expected.is_none()
        );

        let rules = with_delegates(&key("shop/web"), service, &table)
            .rules
            .len();
        assert_eq!(rules, usize::from(expected.is_none()));
    }
}

#[test]
fn large_delegate_displaces_no_delegate_of_another_namespace() {
    let rule = |matches| json!({ "match": vec![json!({ "port": 80 }); matches], "route": [{ "destination": { "host": "web" } }] });
    let delegate =
        |namespace: &str| json!({ "delegate": { "namespace": namespace, "name": "api" } });
    let table = table(&[
        (
            "edge/web",
            json!({ "hosts": ["web"], "http": [delegate("team"), delegate("shop")] }),
        ),
        ("team/api", json!({ "http": vec![rule(100); 50] })),
        ("shop/api", json!({ "http": [rule(1)] })),
    ]);

    assert!(
        delegates(&key("edge/web"), &table[&key("edge/web")], &table)
            .iter()
            .all(Result::is_ok)
    );
}
