//! Faults of the API server: known objects stay in use, and changes arrive once it recovers.

use serde_json::json;
use tokio::task::JoinSet;

use crate::support::Running;
use agent_testkit::fake_api::{
    EXPORTS, FakeApi, Fault, IMPORTS, NAMESPACES, OLD_EXPORTS, POLICIES, PROPERTIES, SERVICES,
    SLICES, service, slice,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_are_listed_once_and_then_watched() {
    let api = FakeApi::start().await;
    api.export("echo");
    api.put(SERVICES, service("private"));
    api.put(SLICES, slice("private", "10.0.0.2"));
    let source = Running::start(&api).await;
    source.sees("echo", "10.0.0.1").await;

    let state = source.state();
    assert!(state.problems.is_empty(), "{:?}", state.problems);
    assert_eq!(
        state.objects.services.len(),
        1,
        "only exported Services are published"
    );

    api.put(SLICES, slice("echo", "10.0.0.9"));
    source.sees("echo", "10.0.0.9").await;
    api.put(
        EXPORTS,
        json!({"metadata": {"namespace": "demo", "name": "private"}}),
    );

    source.sees("private", "10.0.0.2").await;
    api.delete(EXPORTS, "demo", "echo");
    source.exports(1).await;
    api.put(
        NAMESPACES,
        json!({"metadata": {"name": "demo", "deletionTimestamp": "2026-01-01T00:00:00Z"}}),
    );

    source
        .until(|state| state.objects.namespaces.is_empty())
        .await;
    assert_eq!(
        api.count("sendInitialEvents"),
        14,
        "every kind except Node is listed once"
    );
}

/// The faults hit established watches, and the lists after them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fault_withdraws_nothing_and_delays_no_change_for_long() {
    let cut_line = "{\"type\":\"ADDED\",\"object\":{\"metadata\":{\"name\":\"ec".to_owned();

    // The deleted object of an interrupted list must not stay.
    let deleted = "{\"type\":\"ADDED\",\"object\":{\"metadata\":\
        {\"namespace\":\"demo\",\"name\":\"deleted\",\"resourceVersion\":\"1\"}}}\n"
        .to_owned();
    let gone = "{\"type\":\"ERROR\",\"object\":{\"kind\":\"Status\",\"code\":410}}\n".to_owned();
    let busy =
        "{\"type\":\"ERROR\",\"object\":{\"code\":429,\"details\":{\"retryAfterSeconds\":1}}}\n"
            .to_owned();

    let cases: Vec<(&str, Vec<Fault>)> = vec![
        ("error", vec![Fault::status(500, None)]),
        (
            "several errors",
            vec![
                Fault::status(500, None),
                Fault::status(503, Some(1)),
                Fault::status(504, None),
            ],
        ),
        ("too many requests", vec![Fault::status(429, Some(1))]),
        ("expired token", vec![Fault::status(401, None)]),
        ("410 as status", vec![Fault::status(410, None)]),
        ("410 as event", vec![Fault::stream(gone.clone())]),
        (
            "410, then an error",
            vec![Fault::stream(gone.clone()), Fault::status(500, None)],
        ),
        (
            "410, then half a line of a list",
            vec![Fault::stream(gone.clone()), Fault::stream(cut_line.clone())],
        ),
        (
            "410, then an interrupted list",
            vec![Fault::stream(gone.clone()), Fault::stream(deleted)],
        ),
        (
            "410, then HTML",
            vec![Fault::stream(gone), Fault::stream("<html>\n".to_owned())],
        ),
        ("half a line", vec![Fault::stream(cut_line)]),
        ("invalid JSON", vec![Fault::stream("{{{\n".to_owned())]),
        (
            "unknown event type",
            vec![Fault::stream(
                "{\"type\":\"WHAT\",\"object\":{}}\n".to_owned(),
            )],
        ),
        (
            "object without name",
            vec![Fault::stream(
                "{\"type\":\"ADDED\",\"object\":{}}\n".to_owned(),
            )],
        ),
        ("429 as event", vec![Fault::stream(busy)]),
        ("empty response", vec![Fault::stream(String::new())]),
    ];

    // Each case has its own server and runs in parallel, so that backoffs do not add up.
    let mut running = JoinSet::new();

    for (case, faults) in cases {
        running.spawn(async move {
            let api = FakeApi::start().await;
            api.export("echo");
            let source = Running::start(&api).await;
            source.sees("echo", "10.0.0.1").await;

            for path in [SERVICES, SLICES, EXPORTS, NAMESPACES] {
                faults
                    .iter()
                    .for_each(|fault| api.inject(path, 1, fault.clone()));
            }

            api.cut();
            api.put(SLICES, slice("echo", "10.0.0.2"));
            source.sees("echo", "10.0.0.2").await;
            api.delete(SERVICES, "demo", "echo");
            source
                .until(|state| state.objects.services.is_empty() && state.problems.is_empty())
                .await;
            assert_eq!(source.state().objects.exports.len(), 1, "{case}");
            assert_eq!(source.least_exports(), 1, "{case}: an export was withdrawn");
        });
    }

    running.join_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_after_410_removes_deleted_objects() {
    let api = FakeApi::start().await;
    api.export("echo");
    api.export("gone");

    let source = Running::start(&api).await;
    source.exports(2).await;
    for path in [SERVICES, SLICES, EXPORTS] {
        api.inject(path, usize::MAX, Fault::status(500, None));
    }

    api.cut();
    api.delete(EXPORTS, "demo", "gone");
    api.delete(SERVICES, "demo", "gone");
    api.expire_versions();
    source.until(|state| !state.problems.is_empty()).await;

    assert_eq!(
        source.state().objects.exports.len(),
        2,
        "failed requests withdraw nothing"
    );

    api.clear_faults();
    source.exports(1).await;
    source.sees("echo", "10.0.0.1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_without_streaming_lists_is_asked_for_pages() {
    let api = FakeApi::start().await;
    api.set(|shared| {
        shared.streaming = false;
        shared.page = 2;
    });

    for index in 0..7 {
        api.export(&format!("echo-{index}"));
    }

    // The first request fails.
    api.inject(SERVICES, 1, Fault::status(422, None));
    let source = Running::start(&api).await;
    source.exports(7).await;
    assert_eq!(source.state().objects.services.len(), 7);
    assert!(api.count("/api/v1/services?limit=500&continue=6") > 0);

    api.export("later");
    source.sees("later", "10.0.0.1").await;

    // After an expired version the pages are read again.
    api.expire_versions();
    api.cut();
    api.export("latest");
    source.sees("latest", "10.0.0.1").await;
    assert_eq!(source.state().objects.exports.len(), 9);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_permission_is_reported_with_its_rule() {
    let api = FakeApi::start().await;
    api.inject(PROPERTIES, usize::MAX, Fault::status(403, None));
    api.export("echo");
    let source = Running::start(&api).await;
    source.sees("echo", "10.0.0.1").await;
    source.until(|state| state.problems.len() == 1).await;

    let problem = source.state().problems.first().unwrap().to_string();
    assert!(
        problem.contains(
            "ClusterProperties: missing rule: get, list, watch of about.k8s.io/clusterproperties"
        ),
        "{problem}"
    );

    let observed = source.observed(|observed| observed.complete).await;
    assert!(!observed.capabilities.properties && observed.capabilities.exports.is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_permission_for_namespaces_used_ones_are_published() {
    let api = FakeApi::start().await;
    api.inject(NAMESPACES, usize::MAX, Fault::status(403, None));
    api.export("echo");
    let source = Running::start(&api).await;
    source.sees("echo", "10.0.0.1").await;
    assert_eq!(source.state().objects.namespaces.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crds_can_be_installed_removed_and_upgraded() {
    let api = FakeApi::start().await;
    api.set(|shared| shared.served.clear());
    api.export("echo");

    let source = Running::start(&api).await;
    source
        .until(|state| state.loaded && state.problems.len() == 4)
        .await;
    assert_eq!(source.state().objects.exports.len(), 0);

    assert!(
        source
            .state()
            .problems
            .iter()
            .all(|problem| problem.to_string().contains("is not installed"))
    );

    // No watch reports a new CRD: the discovery finds it.
    api.put(
        OLD_EXPORTS,
        json!({"metadata": {"namespace": "demo", "name": "echo"}}),
    );
    api.set(|shared| shared.served.push(OLD_EXPORTS));
    source.sees("echo", "10.0.0.1").await;

    // Removed: the watch receives 404, and the discovery confirms it. Then a newer version is
    // installed.
    api.set(|shared| shared.served.clear());
    api.cut();
    source
        .until(|state| state.objects.exports.is_empty() && state.problems.len() == 4)
        .await;

    api.set(|shared| shared.served = vec![EXPORTS, IMPORTS, PROPERTIES, POLICIES]);
    source.sees("echo", "10.0.0.1").await;
    source.until(|state| state.problems.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_object_keeps_its_last_version_and_is_reported() {
    let api = FakeApi::start().await;
    api.export("echo");

    let source = Running::start(&api).await;
    source.sees("echo", "10.0.0.1").await;
    api.put(
        EXPORTS,
        json!({"metadata": {"namespace": "demo", "name": "echo"}, "spec": {"exportedLabels": 7}}),
    );

    api.put(
        SERVICES,
        json!({"metadata": {"namespace": "demo", "name": "other"}, "spec": {"ports": "none"}}),
    );
    source.until(|state| state.problems.len() == 2).await;

    let state = source.state();
    assert_eq!(state.objects.exports.len(), 1);

    let problems: Vec<String> = state.problems.iter().map(ToString::to_string).collect();
    assert!(
        problems
            .iter()
            .any(|text| text.starts_with("ServiceExport demo/echo: is invalid")),
        "{problems:?}"
    );

    assert!(
        problems
            .iter()
            .any(|text| text.starts_with("Service demo/other: is invalid")),
        "{problems:?}"
    );

    api.export("echo");
    api.delete(SERVICES, "demo", "other");
    source.until(|state| state.problems.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streaming_list_with_an_error_event_falls_back_to_pages() {
    let api = FakeApi::start().await;
    api.export("echo");
    let unsupported = json!({"type": "ERROR", "object": {"code": 500, "message": "RequestWatchProgress is disabled"}});
    api.inject(SERVICES, 1, Fault::stream(format!("{unsupported}\n")));

    let source = Running::start(&api).await;
    source
        .until(|state| !state.objects.services.is_empty())
        .await;
    assert_eq!(api.count("/api/v1/services?limit="), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_large_resource_version_starts_a_new_list() {
    let api = FakeApi::start().await;
    api.export("echo");
    let source = Running::start(&api).await;
    source.sees("echo", "10.0.0.1").await;

    let lists = api.count("sendInitialEvents");
    let behind = json!({"type": "ERROR", "object": {"code": 504, "message": "Timeout: Too large resource version: 9, current: 2"}});
    api.inject(SLICES, 1, Fault::stream(format!("{behind}\n")));
    api.cut();
    api.put(SLICES, slice("echo", "10.0.0.2"));
    source.sees("echo", "10.0.0.2").await;
    assert_eq!(api.count("sendInitialEvents"), lists + 1);
}
