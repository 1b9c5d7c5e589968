//! Backups and the audit log.

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_model::Backup;
use federation_testkit::eventually;

use crate::harness::{Federation, LONG, export, hello};
use crate::streams::Publisher;

#[tokio::test(flavor = "multi_thread")]
async fn backup_from_any_server_contains_all_acknowledged_writes() {
    let federation = Federation::start().await;
    let leader = federation.leader().await;
    let follower = federation.follower().await;
    let mut east = Publisher::open(federation.agent(leader, "east"))
        .await
        .unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let revision = east.commit(Request::Put(export("a", 1, &[]))).await;

    let mut pieces = federation
        .admin(follower)
        .backup(wire::BackupRequest {})
        .await
        .unwrap()
        .into_inner();
    let mut bytes = Vec::new();
    while let Some(piece) = pieces.message().await.unwrap() {
        bytes.extend(piece.bytes);
    }
    let backup = Backup::from_bytes(&bytes).unwrap();
    assert!(backup.header.revision.0 > revision);
    assert_eq!((backup.header.clusters, backup.header.exports), (1, 1));
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn audit_log_is_complete_at_every_server_and_can_be_followed() {
    let federation = Federation::start().await;
    let leader = federation.leader().await;
    let follower = federation.follower().await;
    let request = wire::AuditRequest {
        after: 0,
        follow: true,
    };
    let mut followed = federation
        .admin(follower)
        .audit(request)
        .await
        .unwrap()
        .into_inner();
    federation.token("east").await;
    let mut east = Publisher::open(federation.agent(leader, "east"))
        .await
        .unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    east.commit(Request::Put(export("a", 1, &[]))).await;

    let mut seen = Vec::new();
    while seen
        .last()
        .is_none_or(|(_, action, _)| action != "export_added")
    {
        let record = followed.message().await.unwrap().unwrap();
        seen.push((record.actor, record.action, record.subject));
    }
    let expected = [
        ("the servers", "vips_configured", ""),
        ("operator ana", "token_created", "east"),
        ("agent of east", "owner_recorded", ""),
        ("agent of east", "cluster_registered", ""),
        ("agent of east", "export_added", "demo/a"),
    ];
    assert_eq!(
        seen,
        expected.map(|(actor, action, of)| (actor.to_owned(), action.to_owned(), of.to_owned()))
    );

    // Without `follow` the stream ends, and `after` skips earlier records.
    let is_complete = async |server: usize| {
        let request = wire::AuditRequest {
            after: 3,
            follow: false,
        };

        let mut records = federation
            .admin(server)
            .audit(request)
            .await
            .unwrap()
            .into_inner();

        let mut numbers = Vec::new();
        while let Some(record) = records.message().await.unwrap() {
            numbers.push(record.number);
        }

        numbers == [4, 5]
    };
    for server in 0..3 {
        eventually(LONG, async || is_complete(server).await)
            .await
            .unwrap();
    }
    federation.stop().await;
}
