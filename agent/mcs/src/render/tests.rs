use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::json;

use super::*;
use crate::content::{Condition, ConditionKind, ConditionStatus};
use crate::testing::Store;
use crate::tests::fixture::setup;
use crate::{ObservedObjects, desired_objects, diff};

const ECHO: &str = "
kind: Federation
exports: [{cluster: east, service: demo/echo, ports: ['http:80/TCP']}]
---
kind: Namespace
metadata: {name: demo}
---
kind: ServiceExport
metadata: {name: echo, namespace: demo, generation: 5}
status:
  conditions:
  - {type: Valid, status: 'True', reason: Old, message: m, lastTransitionTime: '2025-01-01T00:00:00Z'}
  - {type: Ready, status: 'False', reason: Pending, message: m, lastTransitionTime: '2025-01-01T00:00:00Z'}
  - {type: Conflict, status: 'False', reason: NoConflicts, message: m, lastTransitionTime: 'never'}
";

fn now() -> Time {
    Time("2026-01-02T03:04:05Z".parse().unwrap())
}

#[test]
fn transition_time_changes_only_with_the_status() {
    let (_, api) = setup(ECHO);
    let condition = |kind, status| Condition {
        kind,
        status,
        reason: "New".into(),
        message: "new".into(),
    };

    let conditions = vec![
        condition(ConditionKind::Valid, ConditionStatus::True),
        condition(ConditionKind::Ready, ConditionStatus::True),
        condition(ConditionKind::Conflict, ConditionStatus::False),
    ];

    let action = Action::ApplyExportStatus {
        id: "demo/echo".parse().unwrap(),
        conditions,
    };
    let patch = render(&action, &api.observe(), &now()).unwrap();
    assert!(patch.status);

    let times: Vec<_> = patch.body["status"]["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|condition| {
            assert_eq!(
                (
                    condition["observedGeneration"].as_i64(),
                    condition["reason"].as_str()
                ),
                (Some(5), Some("New"))
            );
            condition["lastTransitionTime"].as_str().unwrap().to_owned()
        })
        .collect();

    assert_eq!(
        times,
        [
            "2025-01-01T00:00:00Z",
            "2026-01-02T03:04:05Z",
            "2026-01-02T03:04:05Z"
        ]
    );
}

#[test]
fn bodies_have_the_served_api_version() {
    let (input, mut api) = setup(ECHO);
    api.capabilities.imports = Some(McsVersion::V1Alpha1);

    let observed = api.observe();
    let actions = diff(&desired_objects(&input, &observed), &observed);
    let patch = render(&actions[0], &observed, &now()).unwrap();
    assert_eq!(patch.body["apiVersion"], "multicluster.x-k8s.io/v1alpha1");
    assert_eq!(
        render(&actions[0], &ObservedObjects::default(), &now()),
        None
    );

    let deletion = Action::Delete {
        object: Object::Property("p".to_owned()),
        uid: "u".to_owned(),
    };
    assert_eq!(render(&deletion, &observed, &now()), None);
}

#[test]
fn status_body_contains_only_the_status() {
    let (input, mut api) = setup(ECHO);

    for _ in 0..3 {
        let observed = api.observe();
        let actions = diff(&desired_objects(&input, &observed), &observed);

        for patch in actions
            .iter()
            .filter_map(|action| render(action, &observed, &now()))
        {
            let keys: Vec<&String> = patch.body.as_object().unwrap().keys().collect();
            let meta: Vec<&String> = patch.body["metadata"].as_object().unwrap().keys().collect();

            if patch.status {
                assert_eq!(keys, ["apiVersion", "kind", "metadata", "status"]);
                assert_eq!(meta, ["name", "namespace"]);
            } else {
                assert!(patch.body.get("status").is_none());
                assert!(
                    patch.body["metadata"]["annotations"][CONTENT_HASH]
                        .as_str()
                        .unwrap()
                        .len()
                        == 16
                );
            }
        }

        api.apply_actions(&actions, &observed, "2026-01-02T03:04:05Z");
    }
}

#[test]
fn content_hash_does_not_depend_on_the_api_version() {
    let (input, mut api) = setup(ECHO);
    let hash = |api: &Store| {
        let meta = &api.get("ServiceImport demo/echo").unwrap()["metadata"];
        meta["annotations"][CONTENT_HASH]
            .as_str()
            .unwrap()
            .to_owned()
    };

    api.reconcile(&input);
    let before = hash(&api);

    let import = desired_objects(&input, &api.observe())
        .imports
        .into_values()
        .next()
        .unwrap();
    assert_eq!(before, import_hash(&import.content));

    api.capabilities.imports = Some(McsVersion::V1Alpha1);
    assert_eq!(
        api.reconcile(&input),
        0,
        "another API version causes no write"
    );

    api.edit("ServiceImport demo/echo", |import| {
        import["spec"]["ips"] = json!([])
    });
    api.reconcile(&input);
    assert_eq!(hash(&api), before);
}
