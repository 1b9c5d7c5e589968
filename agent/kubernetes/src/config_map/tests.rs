use http::Method;

use super::*;
use crate::apply::fake::{FakeApiServer, Fault, key};

#[tokio::test(start_paused = true)]
async fn key_is_written_only_if_it_differs() {
    let fake = FakeApiServer::new();
    let client = fake.client();
    assert!(publish(&client, "isthmus-system", "isthmus-ca", "ca.pem", "one").await.unwrap());
    assert!(!publish(&client, "isthmus-system", "isthmus-ca", "ca.pem", "one").await.unwrap());
    assert!(publish(&client, "isthmus-system", "isthmus-ca", "other", "x").await.unwrap());
    assert!(publish(&client, "isthmus-system", "isthmus-ca", "ca.pem", "two").await.unwrap());
    let path = key("configmaps", "isthmus-system/isthmus-ca");
    fake.edit(|store| assert_eq!(store.get(&path).unwrap()["data"], json!({"ca.pem": "two", "other": "x"})));
    assert_eq!(fake.calls().iter().filter(|call| call.method == Method::PATCH).count(), 3);
}

#[tokio::test(start_paused = true)]
async fn errors_are_reported() {
    let fake = FakeApiServer::new();
    let client = fake.client();
    fake.inject("configmaps", 1, Fault::Respond(403, r#"{"message":"no"}"#.into(), None));
    let error = publish(&client, "a", "b", "c", "d").await.unwrap_err();
    assert_eq!(error.to_string(), "the API server rejected the request (403): no");
    let large = "x".repeat(MAX_TEXT + 1);
    assert!(matches!(publish(&client, "a", "b", "c", &large).await, Err(ConfigMapError::TooLarge { .. })));
}
