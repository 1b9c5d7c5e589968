//! Exports that list their endpoints.

use std::ops::Range;

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_model::{
    EndpointId, Export, ExportKind, ExportPatch, FederationView, Generation, testing,
};
use federation_server::limits::Limits;
use prost::Message;

use crate::harness::{Federation, hello};
use crate::streams::{Publisher, Watcher};

fn listing(generation: u64, ids: Range<u64>) -> Export {
    let endpoint_list = Some(
        ids.map(|id| (EndpointId(id), testing::listed_endpoint(&[])))
            .collect(),
    );

    Export {
        generation: Generation(generation),
        endpoint_list,
        ..testing::export("east", "demo/web")
    }
}

fn patch(old: &Export, new: &Export) -> Request {
    let patch = ExportPatch::between(old, new).unwrap();
    Request::Patch(wire::ExportPatch {
        base_generation: old.generation.0,
        ..(&patch).into()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn patches_reach_watchers_and_a_list_over_the_quota_is_dropped() {
    let federation = Federation::start_with(Limits {
        bytes: 10_000,
        ..Limits::default()
    })
    .await;

    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;

    let mut west = Watcher::open(federation.agent(1, "west"), FederationView::default())
        .await
        .unwrap();

    let mut listed_at = async |revision| {
        west.wait_for_revision(revision).await;
        west.view
            .exports
            .values()
            .flat_map(|exporters| exporters.values())
            .next()
            .unwrap()
            .endpoint_list
            .clone()
    };

    let [first, second, large] = [listing(1, 0..3), listing(2, 1..4), listing(3, 0..500)];
    assert_eq!(
        listed_at(east.commit(Request::Put((&first).into())).await).await,
        first.endpoint_list
    );

    assert_eq!(
        listed_at(east.commit(patch(&first, &second)).await).await,
        second.endpoint_list
    );
    assert_eq!(east.refused(patch(&first, &large)).await, "unknown_base");
    assert_eq!(
        listed_at(east.commit(patch(&second, &large)).await).await,
        None
    );

    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_of_one_headless_endpoint_travels_as_a_patch() {
    let federation = Federation::start().await;
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let mut west = Watcher::open(federation.agent(1, "west"), FederationView::default())
        .await
        .unwrap();

    let endpoints = (0..1_000)
        .map(|n| testing::endpoint(&format!("10.0.{}.{}", n / 250, n % 250)))
        .collect();
    let old = Export {
        kind: ExportKind::Headless,
        generation: Generation(1),
        endpoints,
        ..testing::export("east", "demo/db")
    };
    west.wait_for_revision(east.commit(Request::Put((&old).into())).await)
        .await;
    let whole_bytes = wire::Export::from(&old).encoded_len();
    assert!(std::mem::take(&mut west.received_bytes) > whole_bytes);

    let mut new = Export {
        generation: Generation(2),
        ..old.clone()
    };
    new.endpoints[500].ready = false;
    let request = patch(&old, &new);
    assert!(request.encoded_len() < whole_bytes / 50);
    west.wait_for_revision(east.commit(request).await).await;

    assert!(
        west.received_bytes < whole_bytes / 10,
        "{} of {whole_bytes}",
        west.received_bytes
    );
    assert_eq!(
        west.view.exports.get(&new.service).unwrap()[&new.cluster].endpoints,
        new.endpoints
    );
    federation.stop().await;
}
