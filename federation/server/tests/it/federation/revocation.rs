//! A revocation ends the open streams of its certificate.

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_testkit::eventually;

use super::reason;
use crate::harness::{Federation, LONG, export, hello};
use crate::streams::Publisher;

async fn revoke(federation: &Federation, identity: &str) {
    let request = wire::RevokeRequest {
        identity: identity.to_owned(),
        ..Default::default()
    };
    federation.admin(0).revoke(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_operator_loses_the_audit_stream() {
    let federation = Federation::start().await;
    federation.token("east").await;
    let request = wire::AuditRequest {
        after: 0,
        follow: true,
    };
    let mut records = federation
        .admin(1)
        .audit(request)
        .await
        .unwrap()
        .into_inner();
    assert!(records.message().await.unwrap().is_some());

    revoke(&federation, "spiffe://lab/isthmus/admin/ana").await;
    let read_all = async {
        while records.message().await?.is_some() {}
        Ok(())
    };
    let status = tokio::time::timeout(LONG, read_all)
        .await
        .unwrap()
        .unwrap_err();
    assert_eq!(reason(&status), "revoked");
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_agent_loses_a_stream_that_it_does_not_read() {
    let federation = Federation::start().await;
    let unread = federation
        .agent(0, "west")
        .watch(wire::WatchRequest {
            position: Some(wire::HistoryPosition::default()),
            ..Default::default()
        })
        .await
        .unwrap();

    // Twelve exports of 400 kB exceed the flow control window.
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    for number in 0..12 {
        let annotations = (0..100)
            .map(|key| (format!("key{key}"), "x".repeat(4_000)))
            .collect();
        east.commit(Request::Put(wire::Export {
            annotations,
            ..export(&format!("s{number}"), 1, &[])
        }))
        .await;
    }
    let watchers = async || {
        federation
            .admin(0)
            .status(wire::StatusRequest {})
            .await
            .unwrap()
            .into_inner()
            .watchers
    };
    assert_eq!(watchers().await, 1);

    revoke(&federation, "spiffe://lab/isthmus/agent/west").await;
    eventually(LONG, async || watchers().await == 0)
        .await
        .unwrap();
    drop(unread);
    federation.stop().await;
}
