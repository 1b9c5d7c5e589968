//! Limits per cluster.

use std::num::NonZeroU32;

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_api::federation::publish_response::Message as Response;
use federation_model::FederationView;
use federation_server::limits::Limits;
use federation_testkit::eventually;
use tonic::Code;

use super::reason;
use crate::harness::{Federation, LONG, export, hello};
use crate::streams::{Publisher, Watcher};

fn headless(name: &str, endpoints: usize) -> wire::Export {
    let address = |n: usize| wire::Endpoint {
        address: format!("10.0.0.{n}"),
        ready: true,
        ..Default::default()
    };

    wire::Export {
        kind: wire::ExportKind::Headless.into(),
        endpoints: (0..endpoints).map(address).collect(),
        ..export(name, 1, &[])
    }
}

async fn refused(
    publisher: &mut Publisher,
    put: wire::Export,
) -> (String, Option<u64>, Option<u64>) {
    let answer = publisher.request(Request::Put(put)).await.unwrap();
    let Response::Refused(refused) = answer else {
        panic!("{answer:?}")
    };
    (refused.reason, refused.limit, refused.present)
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_over_a_limit_are_refused_one_by_one() {
    let federation = Federation::start_with(Limits {
        exports: 2,
        endpoints: 3,
        ..Limits::default()
    })
    .await;
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    east.commit(Request::Put(export("a", 1, &[]))).await;
    assert_eq!(
        refused(&mut east, headless("b", 4)).await,
        ("quota_endpoints".to_owned(), Some(3), Some(0))
    );
    east.commit(Request::Put(headless("b", 3))).await;
    assert_eq!(
        refused(&mut east, export("c", 1, &[])).await,
        ("quota_exports".to_owned(), Some(2), Some(2))
    );
    // Other clusters have limits of their own, and existing exports can change.
    let mut west = Publisher::open(federation.agent(0, "west")).await.unwrap();
    west.commit(Request::Hello(hello("west", '2'))).await;
    west.commit(Request::Put(export("c", 1, &[]))).await;
    east.commit(Request::Put(wire::Export {
        generation: 2,
        ..headless("b", 2)
    }))
    .await;

    // A new stream at another server starts with the same usage; removed exports free their share.
    let mut second = Publisher::open(federation.agent(1, "east")).await.unwrap();
    second.commit(Request::Hello(hello("east", '1'))).await;
    assert_eq!(
        refused(&mut second, export("c", 1, &[])).await.0,
        "quota_exports"
    );
    second.commit(Request::Put(export("a", 1, &[]))).await;
    second.commit(Request::SyncPoint(wire::SyncPoint {})).await;
    second.commit(Request::Put(export("c", 1, &[]))).await;
    assert_eq!(
        federation.servers[0].metrics.refusal_count("quota_exports"),
        1
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rate_limit_delays_messages_without_loss() {
    let number = |number| NonZeroU32::new(number).unwrap();
    let limits = Limits {
        changes_per_second: number(50),
        changes_burst: number(5),
        ..Limits::default()
    };

    let federation = Federation::start_with(limits).await;
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.send(Request::Hello(hello("east", '1'))).await;
    for generation in 1..=30 {
        east.send(Request::Put(export("a", generation, &[]))).await;
    }

    for _ in 0..=30 {
        assert!(matches!(
            east.next_response().await.unwrap(),
            Response::Committed(_)
        ));
    }

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn server_over_memory_limit_accepts_only_heartbeats() {
    let federation = Federation::start_with(Limits {
        memory_bytes: Some(1),
        ..Limits::default()
    })
    .await;

    let refusal = async || {
        let refused = Watcher::open(federation.agent(0, "east"), FederationView::default())
            .await
            .err()?;

        Some((
            refused.code(),
            reason(&refused).to_owned(),
            refused
                .message()
                .contains("above 1 it accepts no new streams"),
        ))
    };

    let expected = (Code::ResourceExhausted, "memory".to_owned(), true);
    assert_eq!(eventually(LONG, refusal).await.unwrap(), expected);

    let refused = Publisher::open(federation.agent(0, "east"))
        .await
        .err()
        .unwrap();
    assert_eq!(reason(&refused), "memory");
    assert!(federation.servers[0].metrics.refusal_count("memory") >= 2);

    let report = wire::ReportRequest {
        instance: crate::harness::instance('1'),
        version: federation_kit::build_info::VERSION.to_owned(),
        ..Default::default()
    };

    let mut leases = federation
        .agent(0, "east")
        .report(tokio_stream::iter([report]))
        .await
        .unwrap()
        .into_inner();

    assert_eq!(
        reason(&leases.message().await.unwrap_err()),
        "unknown_cluster"
    );

    federation.stop().await;
}
