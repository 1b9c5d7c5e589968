use http::Method;

use super::*;
use crate::apply::fake::{FakeApiServer, Fault, key};

fn files(text: &str) -> BTreeMap<&'static str, String> {
    [("ca.pem", text.to_owned()), ("other", "x".to_owned())].into()
}

#[tokio::test(start_paused = true)]
async fn files_are_written_together_and_only_if_they_differ() {
    let fake = FakeApiServer::new();
    let client = fake.client();

    for (text, is_written) in [("one", true), ("one", false), ("two", true)] {
        assert_eq!(
            publish(&client, "isthmus-system", "isthmus-ca", &files(text))
                .await
                .unwrap(),
            is_written
        );
    }

    let path = key("configmaps", "isthmus-system/isthmus-ca");
    fake.edit(|store| {
        assert_eq!(
            store.get(&path).unwrap()["data"],
            json!({"ca.pem": "two", "other": "x"})
        )
    });

    assert_eq!(
        fake.calls()
            .iter()
            .filter(|call| call.method == Method::PATCH)
            .count(),
        2
    );
}

#[tokio::test(start_paused = true)]
async fn errors_are_reported() {
    let fake = FakeApiServer::new();
    let client = fake.client();

    fake.inject(
        "configmaps",
        1,
        Fault::Respond(403, r#"{"message":"no"}"#.into(), None),
    );

    let error = publish(&client, "a", "b", &files("d")).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "the API server rejected the request (403): no"
    );

    let large = "x".repeat(MAX_TEXT + 1);
    assert!(matches!(
        publish(&client, "a", "b", &files(&large)).await,
        Err(ConfigMapError::TooLarge { .. })
    ));
}
