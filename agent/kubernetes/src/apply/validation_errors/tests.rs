//! The reports in a fake API server.

use agent_objects::VirtualService;
use agent_objects::source_state::Severity;
use agent_testkit::fake_api::objects::put;
use federation_kit::drain;
use federation_testkit::eventually;

use super::*;
use crate::apply::fake::{FakeApiServer, Fault, key};
use crate::write_errors::WriteErrors;

const LONG: Duration = Duration::from_secs(600);

fn problem(name: &str, severity: Severity) -> Problem {
    let object = Subject::Object(
        &VirtualService::RESOURCE,
        ObjectKey::from(format!("shop/{name}")),
    );

    let problem = Problem::of_object(
        severity,
        Reason::UnknownService,
        object,
        "there is no Service",
    );

    Problem {
        field: Some(agent_objects::FieldPath::of(&["spec", "http"]).index(0)),
        ..problem
    }
}

/// Status, reason and message of the condition.
fn condition_of(fake: &FakeApiServer, name: &str) -> Vec<String> {
    let object = fake
        .get(&key("virtualservices", &format!("shop/{name}")))
        .unwrap();
    let (own, _) = conditions::split(&object["status"]);
    let text = |field: &str| {
        own.first()
            .map(|own| own[field].as_str().unwrap().to_owned())
    };

    ["status", "reason", "message"]
        .into_iter()
        .filter_map(text)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn errors_are_in_the_status_and_in_events_until_they_are_corrected() {
    let fake = FakeApiServer::new();
    let former = json!({ "type": conditions::VALID, "status": "False", "reason": "Weights", "message": "former" });
    let of_istio = json!({ "type": "Reconciled", "status": "True" });
    fake.edit(|store| {
        put(
            store,
            &key("virtualservices", "shop/web"),
            json!({ "metadata": {}, "spec": {} }),
        );
        let status = json!({ "conditions": [of_istio, former] });
        let object = json!({ "metadata": {}, "spec": {}, "status": status });
        put(store, &key("virtualservices", "shop/former"), object);
    });
    fake.inject(
        "virtualservices/web/status",
        1,
        Fault::Respond(503, String::new(), None),
    );
    let (_source, source) = watch::channel(Arc::default());
    let (problems, routes) = watch::channel(Arc::default());
    let (_trigger, watcher) = drain::channel();
    tokio::spawn(run(
        fake.client(),
        ProblemFeeds {
            source,
            routes,
            checked: watch::channel(Arc::default()).1,
        },
        WriteErrors::default().reporter("test"),
        watcher,
    ));

    problems.send_replace(Arc::new(vec![
        problem("web", Severity::Error),
        problem("gone", Severity::Error),
    ]));
    let expected = [
        "False",
        "UnknownService",
        "spec.http[0]: there is no Service",
    ];
    eventually(LONG, async || condition_of(&fake, "web") == expected)
        .await
        .unwrap();
    eventually(LONG, async || {
        condition_of(&fake, "former") == ["True", "Valid", ""]
    })
    .await
    .unwrap();
    let object = fake.get(&key("virtualservices", "shop/former")).unwrap();
    assert_eq!(object["status"]["conditions"][0], of_istio);
    eventually(LONG, async || !fake.calls_of("/events").is_empty())
        .await
        .unwrap();
    let events = fake.calls_of("/events");
    let regarding = &events[0].json()["regarding"];
    assert_eq!(
        (events.len(), &regarding["name"], &regarding["kind"]),
        (1, &json!("web"), &json!("VirtualService"))
    );
    assert_eq!(events[0].json()["reason"], "UnknownService");

    problems.send_replace(Arc::new(vec![problem("web", Severity::Warning)]));
    eventually(LONG, async || {
        condition_of(&fake, "web")
            .first()
            .is_some_and(|status| status == "True")
    })
    .await
    .unwrap();
    problems.send_replace(Arc::default());
    eventually(LONG, async || {
        condition_of(&fake, "web") == ["True", "Valid", ""]
    })
    .await
    .unwrap();
}

#[tokio::test(start_paused = true)]
async fn replacement_with_the_same_error_gets_its_own_report() {
    let fake = FakeApiServer::new();
    let (_source, source) = watch::channel(Arc::default());
    let (_problems, routes) = watch::channel(Arc::new(vec![problem("web", Severity::Error)]));
    let (generations, checked) = watch::channel(Arc::default());
    let (_trigger, watcher) = drain::channel();
    let feeds = ProblemFeeds {
        source,
        routes,
        checked,
    };
    let errors = WriteErrors::default().reporter("test");
    tokio::spawn(run(fake.client(), feeds, errors, watcher));

    let web = key("virtualservices", "shop/web");
    for count in 1..=2 {
        fake.edit(|store| {
            store.remove(&web);
            put(store, &web, json!({ "metadata": {}, "spec": {} }));
        });
        let generation = Generation::deserialize(&fake.get(&web).unwrap()["metadata"]).unwrap();
        let resource = (&VirtualService::RESOURCE, "shop/web".to_owned().into());
        generations.send_replace(Arc::new([(resource, generation)].into()));

        let is_reported = async || {
            !condition_of(&fake, "web").is_empty() && fake.calls_of("/events").len() == count
        };
        eventually(LONG, is_reported).await.unwrap();
    }
}
