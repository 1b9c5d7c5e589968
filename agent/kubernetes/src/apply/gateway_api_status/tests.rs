//! The writer with a fake API server, whose watch a task of the test replaces.

use agent_objects::{Document, HttpRoute, Kind, ObjectKey};
use agent_testkit::fake_api::objects::put;
use agent_translate::testing::{clusterset, translate};
use federation_kit::drain::{self, DrainTrigger};
use federation_testkit::eventually;
use http::Method;

use super::*;
use crate::apply::fake::{FakeApiServer, Fault, key};
use crate::write_errors::WriteErrors;

const LONG: Duration = Duration::from_secs(600);

/// The route `demo/a`.
struct Harness {
    fake: FakeApiServer,
    path: String,
    _trigger: DrainTrigger,
}

impl Harness {
    /// Another controller has an entry in the status.
    fn new() -> Self {
        let fake = FakeApiServer::new();
        let path = key("httproutes", "demo/a");
        let gateway =
            json!({ "parentRef": { "name": "gateway" }, "controllerName": "example.com/gateways" });
        let service = json!({ "group": "", "kind": "Service", "name": "web" });
        let spec = json!({ "parentRefs": [{ "name": "gateway" }, service] });

        fake.edit(|store| {
            put(
                store,
                &path,
                json!({ "metadata": {}, "spec": spec, "status": { "parents": [gateway] } }),
            );
        });

        let (mesh, routes) = watch::channel(Some(Arc::new(observe(&fake, &path))));
        let (trigger, watcher) = drain::channel();
        tokio::spawn(run(
            fake.client(),
            routes,
            watch::channel(Arc::default()).1,
            WriteErrors::default().reporter("test"),
            watcher,
        ));

        let server = fake.clone();
        let watched = path.clone();
        tokio::spawn(async move {
            let mut changes = server.observed();
            while changes.changed().await.is_ok() {
                mesh.send_replace(Some(Arc::new(observe(&server, &watched))));
            }
        });

        Self {
            fake,
            path,
            _trigger: trigger,
        }
    }

    /// The controllers with an entry in the status.
    fn controllers(&self) -> Vec<String> {
        let route = self.fake.get(&self.path).unwrap();
        let entries = route["status"]["parents"].as_array().unwrap().iter();
        entries
            .map(|entry| entry["controllerName"].as_str().unwrap().to_owned())
            .collect()
    }

    async fn until(&self, expected: &[&str]) {
        let reached = eventually(LONG, async || self.controllers() == expected).await;
        assert!(reached.is_ok(), "{:?}", self.controllers());
    }

    fn patches(&self) -> usize {
        self.fake
            .calls()
            .iter()
            .filter(|call| call.method == Method::PATCH)
            .count()
    }
}

fn observe(fake: &FakeApiServer, path: &str) -> Translation {
    let json = fake.get(path).unwrap().to_string();
    let key = ObjectKey::from("demo/a".to_owned());
    let route = RouteObject::read(
        &HttpRoute::RESOURCE,
        &Document::from_json(key.clone(), &json),
        None,
    );

    let routes = route.map(|route| ((&HttpRoute::RESOURCE, key), Arc::new(route)));
    let mesh = MeshObjects {
        routes: routes.into_iter().collect(),
        ..MeshObjects::default()
    };
    translate(&Default::default(), mesh, clusterset())
}

#[tokio::test(start_paused = true)]
async fn entries_of_others_are_kept_and_nothing_is_written_twice() {
    let harness = Harness::new();
    harness
        .until(&["example.com/gateways", "isthmus.dev/mesh"])
        .await;
    tokio::time::sleep(LONG).await;
    assert_eq!(harness.patches(), 1);

    harness.fake.edit(|store| {
        store.change(&harness.path, |route| {
            route["spec"]["parentRefs"] = json!([{ "name": "gateway" }])
        });
    });

    harness.until(&["example.com/gateways"]).await;
    tokio::time::sleep(LONG).await;
    assert_eq!(harness.patches(), 2);
}

#[tokio::test(start_paused = true)]
async fn failed_write_is_repeated() {
    let fault = |status| Fault::Respond(status, "{}".to_owned(), None);
    for status in [403, 409, 500] {
        let harness = Harness::new();
        harness.fake.inject("/status", 3, fault(status));
        harness
            .until(&["example.com/gateways", "isthmus.dev/mesh"])
            .await;
        assert_eq!(harness.patches(), 4, "{status}");
    }
}

#[tokio::test(start_paused = true)]
async fn writer_gives_way_to_controller_that_removes_its_entries() {
    let harness = Harness::new();
    let fake = harness.fake.clone();
    let path = harness.path.clone();

    tokio::spawn(async move {
        let mut changes = fake.observed();
        while changes.changed().await.is_ok() {
            if !observe(&fake, &path)
                .mesh
                .routes
                .values()
                .all(|route| route.status.is_empty())
            {
                fake.edit(|store| {
                    store.change(&path, |route| route["status"]["parents"] = json!([]))
                });
            }
        }
    });

    tokio::time::sleep(LONG).await;
    assert!(
        (5..40).contains(&harness.patches()),
        "{}",
        harness.patches()
    );
}
