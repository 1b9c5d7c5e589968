//! Requests over HTTP/1.1, which has no pings, and requests that unauthenticated clients cause.

use agent_kubernetes::connect::{ClientOptions, connect};
use agent_kubernetes::webhook_ca::IstioValidator;
use futures::future::join_all;

use crate::support::Running;
use agent_testkit::fake_api::{FakeApi, SLICES, slice};

#[tokio::test]
async fn idle_watch_without_pings_is_resumed_without_a_list() {
    let api = FakeApi::start().await;
    api.export("echo");
    let source = Running::start(&api).await;
    source.sees("echo", "10.0.0.1").await;

    let is_resumed = async || api.calls_of(SLICES).len() > 1;
    federation_testkit::eventually(std::time::Duration::from_secs(60), is_resumed)
        .await
        .unwrap();
    assert!(api.calls_of(SLICES)[1].query.contains("&resourceVersion="));

    api.put(SLICES, slice("echo", "10.0.0.9"));
    source.sees("echo", "10.0.0.9").await;
    assert!(source.state().problems.is_empty());
}

#[tokio::test]
async fn concurrent_validations_share_their_requests() {
    let api = FakeApi::start().await;
    let directory = tempfile::tempdir().unwrap();
    let options = ClientOptions {
        kubeconfig: Some(api.kubeconfig(directory.path())),
        context: None,
    };
    let validator = IstioValidator::new(connect(&options).await.unwrap());

    join_all((0..20).map(|_| validator.may_exist())).await;
    assert_eq!(api.calls().len(), 2);
    validator.may_exist().await;
    assert_eq!(api.calls().len(), 3, "an earlier result is not reused");
}
