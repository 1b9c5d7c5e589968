use serde_json::json;

use super::*;
use crate::testing::Store;
use crate::tests::fixture::setup;
use crate::{Input, desired_objects};

const ECHO: &str = "
kind: Federation
exports:
- {cluster: east, service: demo/echo, age: 1, ports: ['http:80/TCP'], labels: {team: a}}
- {cluster: west, service: demo/echo, age: 2, ports: ['http:80/TCP'], labels: {team: a}}
---
kind: Namespace
metadata: {name: demo}
---
kind: ServiceExport
metadata: {name: echo, namespace: demo}
";
const IMPORT: &str = "ServiceImport demo/echo";
const DERIVED: &str = "Service demo/echo-clusterset";
const DERIVED_SLICE: &str = "EndpointSlice demo/isthmus-2soqq2mch7-v4";

fn reconciled() -> (Input, Store) {
    let (input, mut api) = setup(ECHO);
    api.reconcile(&input);
    (input, api)
}

/// The next actions, by the names of their objects.
fn next_actions(input: &Input, api: &Store) -> Vec<String> {
    let observed = api.observe();
    let actions = diff(&desired_objects(input, &observed), &observed);

    let describe = |action: &Action| match action {
        Action::Delete { object, .. } => format!("delete {object}"),
        Action::ApplyImportStatus { id, .. } => format!("status ServiceImport {id}"),
        Action::ApplyExportStatus { id, .. } => format!("status ServiceExport {id}"),
        other => other.object().to_string(),
    };

    actions.iter().map(describe).collect()
}

#[test]
fn reconciled_server_needs_no_writes() {
    let (input, api) = reconciled();
    assert_eq!(next_actions(&input, &api), [] as [&str; 0]);
}

#[test]
fn manual_changes_are_reverted() {
    type Edit = fn(&mut serde_json::Value);

    let cases: [(&str, Edit, &[&str]); 13] = [
        (
            IMPORT,
            |import| import["spec"]["ips"] = json!(["240.240.0.9"]),
            &[IMPORT, "status ServiceImport demo/echo"],
        ),
        (
            IMPORT,
            |import| import["spec"]["type"] = json!("Headless"),
            &[IMPORT, "status ServiceImport demo/echo"],
        ),
        (
            IMPORT,
            |import| import["spec"]["fromTheFuture"] = json!(1),
            &["status ServiceImport demo/echo"],
        ),
        (
            IMPORT,
            |import| import["metadata"]["labels"]["team"] = json!("b"),
            &[IMPORT],
        ),
        (
            IMPORT,
            |import| import["metadata"]["annotations"] = json!({}),
            &[],
        ),
        (
            IMPORT,
            |import| import["status"]["clusters"] = json!([]),
            &["status ServiceImport demo/echo"],
        ),
        (
            IMPORT,
            |import| import["status"] = json!(null),
            &["status ServiceImport demo/echo"],
        ),
        // Labels, conditions and clusters of other field managers are kept.
        (
            IMPORT,
            |import| import["metadata"]["labels"]["theirs"] = json!("x"),
            &[],
        ),
        (
            IMPORT,
            |import| {
                import["status"]["clusters"]
                    .as_array_mut()
                    .unwrap()
                    .push(json!({"cluster": "theirs"}))
            },
            &[],
        ),
        (
            DERIVED,
            |service| service["spec"]["type"] = json!("NodePort"),
            &[DERIVED],
        ),
        (
            DERIVED_SLICE,
            |slice| slice["endpoints"] = json!([]),
            &[DERIVED_SLICE],
        ),
        (
            DERIVED_SLICE,
            |slice| slice["metadata"]["ownerReferences"] = json!([]),
            &[DERIVED_SLICE],
        ),
        (
            "ServiceExport demo/echo",
            |export| export["status"] = json!({}),
            &["status ServiceExport demo/echo"],
        ),
    ];

    for (number, (key, edit, expected)) in cases.into_iter().enumerate() {
        let (input, mut api) = reconciled();
        api.edit(key, edit);
        assert_eq!(next_actions(&input, &api), expected, "case {number}");
        api.reconcile(&input);
    }
}

#[test]
fn derived_service_is_recreated_if_apply_cannot_correct_it() {
    for (field, value) in [
        ("selector", json!({"app": "x"})),
        (
            "ports",
            json!([{"name": "http", "port": 80, "protocol": "TCP"}, {"name": "x", "port": 9, "protocol": "TCP"}]),
        ),
        (
            "ports",
            json!([{"name": "http", "port": 81, "protocol": "TCP"}]),
        ),
    ] {
        let (input, mut api) = reconciled();
        let uid = api.get(DERIVED).unwrap()["metadata"]["uid"].clone();
        api.edit(DERIVED, |service| service["spec"][field] = value);
        assert_eq!(next_actions(&input, &api), [format!("delete {DERIVED}")]);
        api.reconcile(&input);
        assert_ne!(api.get(DERIVED).unwrap()["metadata"]["uid"], uid);
    }

    // Server-side apply removes an obsolete port that this controller applied itself.
    let (_, mut api) = reconciled();
    let (input, _) = setup(&ECHO.replace("http:80/TCP", "web:8080/TCP"));
    assert!(!next_actions(&input, &api).contains(&format!("delete {DERIVED}")));

    api.reconcile(&input);
    assert_eq!(
        api.get(DERIVED).unwrap()["spec"]["ports"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
}

#[test]
fn traffic_distribution_of_other_managers_is_removed() {
    let (input, mut api) = reconciled();
    api.edit(IMPORT, |import| {
        import["spec"]["trafficDistribution"] = json!("Theirs")
    });
    api.reconcile(&input);
    assert_eq!(api.get(IMPORT).unwrap()["spec"]["trafficDistribution"], "");
}

#[test]
fn obsolete_label_is_removed_and_others_are_kept() {
    let (_, mut api) = reconciled();
    api.edit(IMPORT, |import| {
        import["metadata"]["labels"]["theirs"] = json!("x")
    });
    let (input, _) = setup(&ECHO.replace("labels: {team: a}", "labels: {}"));
    assert_eq!(next_actions(&input, &api), [IMPORT]);

    api.reconcile(&input);
    let labels = &api.get(IMPORT).unwrap()["metadata"]["labels"];
    assert_eq!(
        (labels["team"].is_null(), labels["theirs"].as_str()),
        (true, Some("x"))
    );
}

#[test]
fn unmanaged_import_is_not_written_and_owns_nothing() {
    let (input, mut api) = reconciled();
    api.edit(IMPORT, |import| {
        import["metadata"]["labels"] = json!({"app.kubernetes.io/managed-by": "another"})
    });

    let observed = api.observe();
    let desired = desired_objects(&input, &observed);
    let id = "demo/echo".parse().unwrap();
    assert_eq!(unmanaged_objects(&desired, &observed), [Object::Import(id)]);

    let next = next_actions(&input, &api);
    assert!(
        next.len() == 4 && next.iter().all(|action| action.starts_with("delete ")),
        "{next:?}"
    );
    assert!(
        !next.iter().any(|action| action.contains("ServiceImport")),
        "{next:?}"
    );
}

#[test]
fn actions_start_with_imports_and_end_with_deletions() {
    let (_, api) = reconciled();
    let more = ECHO.replace(
        "---\nkind: Namespace",
        "- {cluster: west, service: demo/new, ports: ['x:1/TCP']}\n---\nkind: Namespace",
    );

    let (mut input, _) = setup(&more.replace(
        "cluster: west, service: demo/echo, age: 2",
        "cluster: west, service: demo/old",
    ));
    input.gateways.insert("10.9.0.2".parse().unwrap());

    let rank = |action: &String| match action.as_str() {
        text if text.starts_with("delete") => 3,
        text if text.contains("ServiceImport") => 0,
        text if text.contains("ServiceExport") => 2,
        _ => 1,
    };

    let order: Vec<_> = next_actions(&input, &api).iter().map(rank).collect();
    assert!(
        order.is_sorted() && order.contains(&0) && order.contains(&1) && order.contains(&3),
        "{order:?}"
    );
}

#[test]
fn import_is_deleted_with_its_last_export() {
    let (_, mut api) = reconciled();
    let west = "- {cluster: west, service: demo/echo, age: 2, ports: ['http:80/TCP'], labels: {team: a}}\n";
    let (input, _) = setup(&ECHO.replace(west, ""));
    let first = next_actions(&input, &api);
    assert!(
        first.contains(&"delete EndpointSlice demo/echo-west-baw32vjkwu-v4".to_owned()),
        "{first:?}"
    );

    api.reconcile(&input);
    api.delete("ServiceExport demo/echo");
    let (input, _) = setup("kind: Federation\nexports: []");
    assert_eq!(next_actions(&input, &api)[0], format!("delete {IMPORT}"));

    api.reconcile(&input);

    let left: Vec<&String> = api.objects.keys().collect();
    assert_eq!(
        left,
        [
            "ClusterProperty cluster.clusterset.k8s.io",
            "ClusterProperty clusterset.k8s.io",
            "Namespace demo"
        ]
    );
}

#[test]
fn nothing_is_deleted_without_complete_information() {
    let (_, api) = reconciled();
    let nothing = "kind: Federation\nexports: []";
    let (input, _) = setup(nothing);
    assert!(!next_actions(&input, &api).is_empty());

    // No catalog was received.
    let (unknown, _) = setup("kind: Federation\nunknown: true");
    assert_eq!(next_actions(&unknown, &api), [] as [&str; 0]);

    // The API server was not listed completely, does not serve ServiceImports, or the namespace is
    // terminating.
    let with = |change: fn(&mut Store)| {
        let mut api = api.clone();
        change(&mut api);
        next_actions(&input, &api)
    };

    assert_eq!(with(|api| api.complete = false), [] as [&str; 0]);
    assert_eq!(with(|api| api.capabilities.imports = None), [] as [&str; 0]);

    let terminating = |api: &mut Store| {
        api.edit("Namespace demo", |namespace| {
            namespace["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        });
    };
    assert_eq!(with(terminating), [] as [&str; 0]);
}

#[test]
fn deleted_import_is_recreated_after_it_is_gone() {
    let (input, mut api) = reconciled();
    api.edit(IMPORT, |import| {
        import["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z")
    });

    api.edit(DERIVED, |service| {
        service["spec"]["type"] = json!("NodePort")
    });
    assert_eq!(
        next_actions(&input, &api),
        [] as [&str; 0],
        "objects that it owns are not written either"
    );

    api.delete(IMPORT);
    api.reconcile(&input);
    assert!(api.get(DERIVED).is_some());
}

/// The cached view of an agent that was killed may be older than its last writes.
#[test]
fn cached_catalog_changes_only_the_gateways_of_existing_objects() {
    let (_, api) = reconciled();
    for cached in [
        "cached: true, not_a_member: true".to_owned(),
        "cached: true, exports: [{cluster: east, service: demo/echo, ports: [':81/TCP'], not_ready: true}]"
            .to_owned(),
    ] {
        let (input, _) = setup(&format!("{{kind: Federation, {cached}}}"));
        assert_eq!(next_actions(&input, &api), [] as [&str; 0], "{cached}");
    }

    let (before, _) = setup(&ECHO.replace("kind: Federation", "kind: Federation\ncached: true"));
    assert_eq!(next_actions(&before, &api), [] as [&str; 0]);

    let moved = Input {
        gateways: ["10.9.0.7".parse().unwrap()].into(),
        ..before
    };
    assert_eq!(next_actions(&moved, &api), [DERIVED_SLICE]);

    // Missing objects are created.
    let (input, mut empty) =
        setup(&ECHO.replace("kind: Federation", "kind: Federation\ncached: true"));
    assert!(empty.reconcile(&input) > 0);
    assert!(next_actions(&input, &empty).is_empty());
}
