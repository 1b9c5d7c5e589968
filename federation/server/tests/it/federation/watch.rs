//! Watch streams of agents.

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_model::{FederationView, Incarnation, Revision};
use tonic::Code;

use super::reason;
use crate::harness::{Federation, export, hello, service};
use crate::streams::{Publisher, Watcher};

#[tokio::test(flavor = "multi_thread")]
async fn exports_reach_watchers_in_their_scope_at_every_server() {
    let federation = Federation::start().await;
    let follower = federation.follower().await;
    let mut east = Publisher::open(federation.agent(follower, "east"))
        .await
        .unwrap();
    let mut watchers = Vec::new();

    for server in 0..3 {
        for cluster in ["east", "west", "south"] {
            let agent = federation.agent(server, cluster);
            watchers.push((
                cluster,
                Watcher::open(agent, FederationView::default())
                    .await
                    .unwrap(),
            ));
        }
    }

    east.commit(Request::Hello(hello("east", '1'))).await;
    east.commit(Request::Put(export("open", 1, &[]))).await;

    let revision = east
        .commit(Request::Put(export(
            "scoped",
            1,
            &["west".parse().unwrap()],
        )))
        .await;

    for (cluster, watcher) in &mut watchers {
        watcher.wait_for_revision(revision).await;
        let expected: &[&str] = if *cluster == "south" {
            &["open"]
        } else {
            &["open", "scoped"]
        };

        assert_eq!(
            watcher.exports().keys().collect::<Vec<_>>(),
            expected,
            "{cluster}"
        );

        // Only visible services have a VIP.
        assert_eq!(watcher.view.vips.len(), expected.len(), "{cluster}");

        let first = watcher.view.vips.values().next().unwrap().v4.to_string();
        assert!(first.starts_with("127.240."), "{first}");
        assert_eq!((watcher.snapshots, watcher.view.clusters.len()), (1, 1));
    }

    // After the scope is narrowed, west sees a removal.
    let revision = east
        .commit(Request::Put(export(
            "scoped",
            2,
            &["east".parse().unwrap()],
        )))
        .await;

    for (cluster, watcher) in &mut watchers {
        watcher.wait_for_revision(revision).await;
        assert_eq!(
            watcher.exports().contains_key("scoped"),
            *cluster == "east",
            "{cluster}"
        );
    }

    let remove = wire::RemoveExport {
        service: Some(service("open")),
        generation: 1,
    };
    let revision = east.commit(Request::Remove(remove)).await;

    for (cluster, watcher) in &mut watchers {
        watcher.wait_for_revision(revision).await;
        assert!(!watcher.exports().contains_key("open"), "{cluster}");
    }

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_resumes_at_another_server_without_snapshot() {
    let federation = Federation::start().await;
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let revision = east.commit(Request::Put(export("a", 1, &[]))).await;
    let mut first = Watcher::open(federation.agent(1, "west"), FederationView::default())
        .await
        .unwrap();
    first.wait_for_revision(revision).await;
    let kept = first.view.clone();
    drop(first);

    let revision = east.commit(Request::Put(export("b", 1, &[]))).await;
    let mut second = Watcher::open(federation.agent(2, "west"), kept.clone())
        .await
        .unwrap();
    second.wait_for_revision(revision).await;
    assert_eq!(second.snapshots, 0);
    assert_eq!(second.exports().keys().collect::<Vec<_>>(), ["a", "b"]);
    assert!(
        second
            .received_keys
            .iter()
            .all(|key| !format!("{key:?}").contains("\"a\"")),
        "{:?}",
        second.received_keys
    );

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watcher_never_goes_back_in_time() {
    let federation = Federation::start().await;
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let revision = east.commit(Request::Put(export("a", 1, &[]))).await;
    let mut first = Watcher::open(federation.agent(1, "west"), FederationView::default())
        .await
        .unwrap();
    first.wait_for_revision(revision).await;
    let kept = first.view.clone();
    assert!(kept.incarnation > Incarnation(0));

    let earlier = Incarnation(kept.incarnation.0 - 1);
    let later = Incarnation(kept.incarnation.0 + 1);
    let open = async |incarnation, revision| {
        let view = FederationView {
            incarnation,
            revision,
            ..kept.clone()
        };
        Watcher::open(federation.agent(2, "west"), view).await
    };

    // No signature proves the later incarnation, and the earlier one belongs to another catalog.
    for (incarnation, expected) in [(later, "behind"), (earlier, "data_lost")] {
        let refusal = open(incarnation, Revision(1)).await.err().unwrap();
        assert_eq!(
            (refusal.code(), reason(&refusal)),
            (Code::Unavailable, expected)
        );
    }

    // A quorum confirms that no server has this revision, so their data was rolled back.
    let mut watcher = open(kept.incarnation, Revision(u64::MAX)).await.unwrap();
    watcher.next_progress().await.unwrap();
    assert_eq!((watcher.snapshots, watcher.exports().len()), (1, 1));
    assert!(watcher.view.incarnation > kept.incarnation);

    federation.stop().await;
}
