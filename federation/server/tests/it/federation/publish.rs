//! Publish streams and leases of agents.

use federation_api::content_hash::ContentHash;
use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_api::federation::publish_response::Message as Response;
use federation_model::{Bundle, Export, FederationView, Revision};
use federation_testkit::eventually;
use tonic::Code;

use super::reason;
use crate::harness::{Federation, LONG, export, hello, instance, service};
use crate::streams::{Publisher, Watcher};

#[tokio::test(flavor = "multi_thread")]
async fn sync_point_removes_unlisted_exports() {
    let federation = Federation::start().await;
    let mut first = Publisher::open(federation.agent(0, "east")).await.unwrap();
    first.commit(Request::Hello(hello("east", '1'))).await;
    for name in ["a", "b", "c"] {
        first.commit(Request::Put(export(name, 1, &[]))).await;
    }
    drop(first);

    let mut second = Publisher::open(federation.agent(1, "east")).await.unwrap();
    second.commit(Request::Hello(hello("east", '1'))).await;
    second.commit(Request::Put(export("a", 1, &[]))).await;
    // A refused update counts as listed: the previous export stays.
    let invalid = wire::Export {
        ports: vec![wire::ServicePort::default()],
        ..export("b", 2, &[])
    };
    assert_eq!(second.refused(Request::Put(invalid)).await, "invalid");
    let revision = second.commit(Request::SyncPoint(wire::SyncPoint {})).await;
    let mut watcher = Watcher::open(federation.agent(2, "west"), FederationView::default())
        .await
        .unwrap();
    watcher.wait_for_revision(revision).await;
    assert_eq!(watcher.exports().keys().collect::<Vec<_>>(), ["a", "b"]);
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_without_changes_commits_only_its_hello() {
    let federation = Federation::start().await;
    let bundle = wire::Bundle {
        trust_domain: "east.lab".to_owned(),
        authorities: vec![vec![1, 2, 3]],
        sequence: 1,
        refresh_hint_seconds: 1,
        ..Default::default()
    };
    let mut first = Publisher::open(federation.agent(0, "east")).await.unwrap();
    first.commit(Request::Hello(hello("east", '1'))).await;
    first.commit(Request::Bundle(bundle.clone())).await;
    let mut last = 0;
    for name in ["a", "b", "c"] {
        last = first.commit(Request::Put(export(name, 5, &[]))).await;
    }
    drop(first);

    let hash_of = |export: wire::Export| {
        let export = Export::try_from(wire::Export {
            cluster: "east".to_owned(),
            ..export
        })
        .unwrap();
        ContentHash::of_export(&export).to_vec()
    };
    let offered = |name: &str, hash: Vec<u8>| wire::OfferedExport {
        service: Some(service(name)),
        content_hash: hash,
    };
    let offer = |exports: Vec<wire::OfferedExport>| {
        let bundle = Bundle::try_from(bundle.clone()).unwrap();
        Request::Offer(wire::Offer {
            exports,
            bundle_hash: ContentHash::of_bundle(&bundle).to_vec(),
        })
    };
    let known = |generation, same| wire::Known { generation, same };
    // Through another server, which has to catch up first.
    let mut second = Publisher::open(federation.agent(1, "east")).await.unwrap();
    let opened = second
        .request(Request::Hello(hello("east", '1')))
        .await
        .unwrap();
    let Response::Committed(opened) = opened else {
        panic!("{opened:?}")
    };
    assert_eq!(
        opened.features,
        [
            wire::Feature::Offer,
            wire::Feature::Patch,
            wire::Feature::AddressPatch
        ]
        .map(i32::from)
    );
    let all = ["a", "b", "c"].map(|name| offered(name, hash_of(export(name, 9, &[]))));
    let compared = second.request(offer(all.to_vec())).await.unwrap();
    let Response::Compared(compared) = compared else {
        panic!("{compared:?}")
    };
    assert_eq!(compared.exports, vec![known(Some(5), true); 3]);
    assert!(compared.bundle_same && compared.revision >= opened.revision);
    let synced = second.commit(Request::SyncPoint(wire::SyncPoint {})).await;
    assert!(opened.revision > last);
    assert_eq!(
        synced, opened.revision,
        "only the hello was committed for this stream"
    );

    // Differing exports are reported, exports that are not offered are removed, and an invalid name
    // matches nothing.
    let narrowed = hash_of(export("b", 5, &["west".parse().unwrap()]));
    let invalid_export = wire::OfferedExport {
        service: None,
        content_hash: vec![0; 1_000],
    };
    let some = vec![
        offered("b", narrowed),
        invalid_export,
        offered("new", Vec::new()),
    ];
    let mut third = Publisher::open(federation.agent(2, "east")).await.unwrap();
    third.commit(Request::Hello(hello("east", '1'))).await;
    let compared = third.request(offer(some)).await.unwrap();
    let Response::Compared(compared) = compared else {
        panic!("{compared:?}")
    };
    assert_eq!(
        compared.exports,
        [
            known(Some(5), false),
            known(None, false),
            known(None, false)
        ]
    );
    let revision = third.commit(Request::SyncPoint(wire::SyncPoint {})).await;
    let node = &federation.servers[0].node;
    assert!(node.wait_applied(Revision(revision), LONG).await);
    let left = node.read(|state, _| {
        state
            .exports()
            .map(|e| e.service.to_string())
            .collect::<Vec<_>>()
    });
    assert_eq!(left, ["demo/b"]);
    let many = vec![offered("a", Vec::new()); 257];
    assert_eq!(
        reason(&third.request(offer(many)).await.unwrap_err()),
        "too_many"
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_writes_only_what_it_owns() {
    let federation = Federation::start().await;
    let mut west = Publisher::open(federation.agent(0, "west")).await.unwrap();
    west.commit(Request::Hello(hello("west", '2'))).await;

    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    for domain in ["west.lab", "lab", "x.west.lab"] {
        let claim = wire::Registration {
            trust_domain: domain.to_owned(),
            ..hello("east", '1')
        };
        assert_eq!(
            east.refused(Request::Hello(claim)).await,
            "not_owner",
            "{domain}"
        );
    }

    east.commit(Request::Hello(hello("east", '1'))).await;
    let outdated = wire::Export {
        cluster: "west".to_owned(),
        ..export("a", 1, &[])
    };
    assert_eq!(
        east.refused(Request::Put(outdated)).await,
        "foreign_cluster"
    );

    let bundle = |domain: &str| wire::Bundle {
        trust_domain: domain.to_owned(),
        authorities: vec![vec![1, 2, 3]],
        sequence: 1,
        refresh_hint_seconds: 1,
        ..Default::default()
    };

    assert_eq!(
        east.refused(Request::Bundle(bundle("west.lab"))).await,
        "not_owner"
    );

    east.commit(Request::Bundle(bundle("east.lab"))).await;
    assert_eq!(
        east.refused(Request::Bundle(wire::Bundle {
            sequence: 0,
            ..bundle("east.lab")
        }))
        .await,
        "stale_bundle"
    );

    east.commit(Request::Put(export("a", 5, &[]))).await;
    assert_eq!(
        east.refused(Request::Put(export("a", 4, &[]))).await,
        "stale_generation"
    );

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn second_agent_is_refused_while_a_stored_cluster_has_no_owner() {
    let federation = Federation::start().await;
    federation.store_unowned_cluster("east", '1').await;

    let mut second = Publisher::open(federation.agent(1, "east")).await.unwrap();
    let refusal = second
        .request(Request::Hello(hello("east", '2')))
        .await
        .unwrap_err();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::FailedPrecondition, "held_by_another")
    );
    assert!(
        refusal.message().contains("held by another agent"),
        "{refusal}"
    );
    let (asks, requests) = tokio::sync::mpsc::channel(4);
    let report = |digit| wire::ReportRequest {
        instance: instance(digit),
        version: federation_kit::build_info::VERSION.to_owned(),
        ..wire::ReportRequest::default()
    };
    asks.send(report('1')).await.unwrap();
    let stream = tokio_stream::wrappers::ReceiverStream::new(requests);
    let mut leases = federation
        .agent(0, "east")
        .report(stream)
        .await
        .unwrap()
        .into_inner();
    let until = leases
        .message()
        .await
        .unwrap()
        .unwrap()
        .lease_until_unix_millis;
    asks.send(report('1')).await.unwrap();
    assert!(
        leases
            .message()
            .await
            .unwrap()
            .unwrap()
            .lease_until_unix_millis
            >= until
    );
    asks.send(report('2')).await.unwrap();
    assert_eq!(
        reason(&leases.message().await.unwrap_err()),
        "held_by_another"
    );

    let has_expired = async || {
        let state = federation
            .admin(1)
            .status(wire::StatusRequest {})
            .await
            .unwrap()
            .into_inner();
        state.expired.iter().any(|cluster| cluster.id == "east")
    };
    eventually(LONG, has_expired).await.unwrap();
    let mut second = Publisher::open(federation.agent(1, "east")).await.unwrap();
    let refusal = second
        .request(Request::Hello(hello("east", '2')))
        .await
        .unwrap_err();
    assert_eq!(reason(&refusal), "held_by_another");
    assert!(
        refusal.message().contains("--cluster east --replace"),
        "{refusal}"
    );
    let status = federation
        .admin(1)
        .status(wire::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    let refused = wire::RefusedAgent {
        cluster: "east".to_owned(),
        instance: instance('2'),
        ..Default::default()
    };
    assert_eq!(status.refused_agents, [refused]);
    // The first agent can return.
    let mut first = Publisher::open(federation.agent(0, "east")).await.unwrap();
    first.commit(Request::Hello(hello("east", '1'))).await;
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_publish_stream_fences_the_older_one() {
    let federation = Federation::start().await;
    let mut older = Publisher::open(federation.agent(0, "east")).await.unwrap();
    older.commit(Request::Hello(hello("east", '1'))).await;
    older.commit(Request::Put(export("a", 1, &[]))).await;

    // The same agent, through another server that may not have applied the first session yet.
    let mut newer = Publisher::open(federation.agent(1, "east")).await.unwrap();
    newer.commit(Request::Hello(hello("east", '1'))).await;

    let refusal = older
        .request(Request::Put(export("a", 9, &[])))
        .await
        .unwrap_err();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::FailedPrecondition, "fenced")
    );

    // A repeated hello updates the registration.
    newer
        .commit(Request::Hello(wire::Registration {
            region: "eu".to_owned(),
            ..hello("east", '1')
        }))
        .await;

    let revision = newer.commit(Request::Put(export("a", 2, &[]))).await;
    let node = &federation.servers[2].node;
    assert!(node.wait_applied(Revision(revision), LONG).await);

    let east = "east".parse().unwrap();
    let a = "demo/a".parse().unwrap();
    let seen = node.read(|state, _| {
        let generation = state.export(&a, &east).unwrap().generation;
        (generation.0, state.cluster(&east).unwrap().region.clone())
    });
    assert_eq!(seen, (2, Some("eu".parse().unwrap())));

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_messages_are_refused_without_affecting_other_clusters() {
    let federation = Federation::start().await;
    let mut good = Publisher::open(federation.agent(0, "west")).await.unwrap();
    good.commit(Request::Hello(hello("west", '2'))).await;

    let mut big = Publisher::open(federation.agent(0, "east")).await.unwrap();
    big.commit(Request::Hello(hello("east", '1'))).await;
    let huge = wire::Export {
        annotations: [(
            "note".to_owned(),
            "x".repeat(federation_api::MAX_MESSAGE_BYTES),
        )]
        .into(),
        ..export("a", 1, &[])
    };
    let refusal = big.request(Request::Put(huge)).await.unwrap_err();
    assert_eq!(refusal.code(), Code::OutOfRange, "{refusal}");
    assert_eq!(
        federation.servers[0]
            .metrics
            .refusal_count("message_too_large"),
        1
    );

    let mut without_hello = Publisher::open(federation.agent(0, "east")).await.unwrap();
    let refusal = without_hello
        .request(Request::Put(export("a", 1, &[])))
        .await
        .unwrap_err();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::FailedPrecondition, "no_hello")
    );
    good.commit(Request::Put(export("b", 1, &[]))).await;

    let mut open = Vec::new();
    let refusal = loop {
        match Watcher::open(federation.agent(0, "east"), FederationView::default()).await {
            Ok(watcher) => open.push(watcher),
            Err(refusal) => break refusal,
        }
    };
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::ResourceExhausted, "too_many_streams")
    );
    assert!(
        Watcher::open(federation.agent(0, "west"), FederationView::default())
            .await
            .is_ok()
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_agents_with_a_copied_identity_are_reported() {
    let federation = Federation::start().await;
    let leader = federation.leader().await;
    let mut streams = Vec::new();

    for server in [leader, federation.follower().await] {
        let mut east = Publisher::open(federation.agent(server, "east"))
            .await
            .unwrap();
        east.commit(Request::Hello(hello("east", '1'))).await;
        streams.push(east);
    }

    let reported = eventually(LONG * 3, async || {
        let status = federation
            .admin(leader)
            .status(wire::StatusRequest {})
            .await
            .unwrap()
            .into_inner();
        status.refused_agents.first().cloned()
    });

    let copied = wire::RefusedAgent {
        cluster: "east".to_owned(),
        instance: instance('1'),
        copied: true,
        trust_domain: None,
    };
    assert_eq!(reported.await, Ok(copied));

    drop(streams);
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn host_names_of_gateways_are_replicated() {
    let federation = Federation::start().await;
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();

    let named = wire::NamedGateway {
        host: "lb.example".to_owned(),
        port: 443,
        weight: 1,
        ..Default::default()
    };

    let registration = wire::Registration {
        named_gateways: vec![named],
        ..hello("east", '1')
    };
    let revision = east.commit(Request::Hello(registration)).await;
    let node = &federation.servers[2].node;
    assert!(node.wait_applied(Revision(revision), LONG).await);

    let stored = node.read(|state, _| state.clusters().next().unwrap().gateway_host_ports());
    assert_eq!(stored, ["lb.example:443", "127.0.0.1:15443"]);

    drop(east);
    federation.stop().await;
}
