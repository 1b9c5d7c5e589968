//! Exports that list their endpoints.

use std::ops::Range;

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_model::{EndpointId, Export, ExportPatch, FederationView, Generation, testing};
use federation_server::limits::Limits;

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
