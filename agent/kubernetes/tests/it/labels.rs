//! The labels of a namespace at the start of the agent, and after a restart.

use std::sync::Arc;
use std::time::Duration;

use agent_kubernetes::source::WatchState;
use agent_mcs::labeled::LabeledService;
use agent_objects::service_labels::{ExportDecision, Obstacle, Sign};
use agent_testkit::fake_api::{EXPORTS, FakeApi, Fault, NAMESPACES, PODS, SERVICES};
use federation_testkit::eventually;
use serde_json::json;
use tempfile::TempDir;

use crate::support::Running;

const STATEFUL_SETS: &str = "/apis/apps/v1/statefulsets";
const HANG: Duration = Duration::from_secs(60);

/// The Service `demo/db` in a namespace with both labels. It shows no sign by itself.
async fn labeled_namespace() -> FakeApi {
    let api = FakeApi::start().await;
    let labels = json!({"isthmus.dev/export": "true", "isthmus.dev/cluster-local": "failover"});
    api.put(
        NAMESPACES,
        json!({"metadata": {"name": "demo", "labels": labels}}),
    );

    let spec = json!({"selector": {"app": "db"}, "ports": [{"port": 9000}]});
    api.put(
        SERVICES,
        json!({"metadata": {"namespace": "demo", "name": "db"}, "spec": spec}),
    );
    api
}

async fn decided(source: &Running) -> Arc<LabeledService> {
    let observed = source.observed(|it| it.complete).await;
    Arc::clone(observed.labeled.values().next().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn database_inherits_nothing_while_its_stateful_set_is_not_listed() {
    let api = labeled_namespace().await;
    let template = json!({"metadata": {"labels": {"app": "db"}}});
    let metadata = json!({"namespace": "demo", "name": "db"});
    api.put(
        STATEFUL_SETS,
        json!({"metadata": metadata, "spec": {"template": template}}),
    );
    api.inject(STATEFUL_SETS, usize::MAX, Fault::status(500, None));

    let source = Running::start(&api).await;
    let others_are_listed = eventually(HANG, async || {
        let watches = source.status.watches();
        let mut needed = watches
            .iter()
            .filter(|it| ["namespaces", "services", "pods"].contains(&it.kind.as_str()));
        needed.all(|it| it.synced)
    });
    others_are_listed.await.unwrap();
    let early = Arc::clone(&source.feeds.observed.borrow());
    assert!(!early.complete && early.labeled.is_empty(), "{early:?}");

    api.clear_faults();
    let db = decided(&source).await;
    assert_eq!(db.export, ExportDecision::Absent);
    assert_eq!(db.failover, Some(Err(Obstacle::HasSign(Sign::StatefulSet))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn service_inherits_nothing_if_the_agent_may_not_read_stateful_sets() {
    let api = labeled_namespace().await;
    api.inject(STATEFUL_SETS, usize::MAX, Fault::status(403, None));

    let source = Running::start(&api).await;
    let db = decided(&source).await;
    assert_eq!(db.export, ExportDecision::Unchanged);
    assert_eq!(db.failover, Some(Err(Obstacle::UnknownSigns)));

    let watches = source.status.watches();
    let watch = watches.iter().find(|it| it.kind == "stateful_sets");
    assert_eq!(watch.unwrap().state, WatchState::Denied);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_agent_remembers_the_pod_and_the_export_that_were_deleted_meanwhile() {
    let api = labeled_namespace().await;
    let metadata = json!({"namespace": "demo", "name": "db", "labels": {"app": "db"}});
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    api.put(
        PODS,
        json!({"metadata": metadata, "spec": {"volumes": volumes}}),
    );
    let scope = json!({"isthmus.dev/scope": "west"});
    api.put(
        EXPORTS,
        json!({"metadata": {"namespace": "demo", "name": "db", "annotations": scope}}),
    );

    let directory = Arc::new(TempDir::new().unwrap());
    api.kubeconfig(directory.path());
    let source = Running::start_in(Arc::clone(&directory), None).await;
    let snapshot = directory.path().join("snapshot");
    let is_saved = eventually(HANG, async || {
        std::fs::read_to_string(&snapshot).is_ok_and(|it| it.contains("persistent_volume_claim"))
    });
    is_saved.await.unwrap();
    drop(source);

    api.delete(PODS, "demo", "db");
    api.delete(EXPORTS, "demo", "db");
    let db = decided(&Running::start_in(directory, None).await).await;

    let had_claim = Obstacle::HadSign(Sign::PersistentVolumeClaim);
    assert_eq!(db.failover, Some(Err(had_claim)));
    assert_eq!(json!(db.export_annotations), scope);
}
