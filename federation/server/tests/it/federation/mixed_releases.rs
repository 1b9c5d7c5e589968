//! Geo-failover while not all servers are known to have its commands.

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_health::measurements::Measurements;
use federation_model::command::{ENDPOINT_LISTS_COMMAND_SET, GEO_FAILOVER_COMMAND_SET};
use federation_model::testing::{self, parse};
use federation_model::{
    EndpointId, Export, ExportPatch, Generation, PatchSupport, Rate, State, Traffic,
};
use tonic::Code;

use super::agents::{Agent, registration};
use super::drains::{request, start, two_exporters, west_is_unreachable};
use super::{host_grants, reason};
use crate::harness::{Federation, hello};
use crate::streams::Publisher;

#[tokio::test(flavor = "multi_thread")]
async fn plain_drain_is_guarded_and_everything_else_waits_for_the_upgrade() {
    let federation = Federation::start_at(ENDPOINT_LISTS_COMMAND_SET, |config| config).await;
    let [east, _west] = two_exporters(&federation).await;
    let options = Some(wire::DrainOptions {
        expires_after_millis: Some(60_000),
        ..Default::default()
    });
    for request in [
        request("east", "demo/a", 0),
        wire::StartDrainRequest {
            options,
            ..request("east", "*", 0)
        },
    ] {
        assert_eq!(
            reason(&start(&federation, 0, request).await.unwrap_err()),
            "not_upgraded"
        );
    }
    let granted = federation
        .admin(0)
        .grant_host(host_grants::request("example.com", "east", 1))
        .await;
    assert_eq!(reason(&granted.unwrap_err()), "not_upgraded");

    east.measure(west_is_unreachable()).await;
    assert_eq!(
        reason(
            &start(&federation, 0, request("east", "*", 0))
                .await
                .unwrap_err()
        ),
        "last_place"
    );
    east.measure(Measurements::default()).await;
    start(&federation, 0, request("east", "*", 0))
        .await
        .unwrap();
    let state = federation.servers[0].node.read(|state, _| state.clone());
    // Only `StartDrain` changes the sequence.
    assert_eq!(
        (
            state.cluster(&parse("east")).unwrap().traffic,
            state.drain_sequence()
        ),
        (Traffic::NONE, 0)
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn capacity_is_stored_only_after_the_upgrade() {
    let federation = Federation::start_at(ENDPOINT_LISTS_COMMAND_SET, |config| config).await;
    let listing = |cluster, generation| Export {
        generation: Generation(generation),
        capacity: Some(Rate::per_second(100)),
        endpoint_list: Some(
            [(EndpointId(generation), testing::listed_endpoint(&[]))]
                .into_iter()
                .collect(),
        ),
        ..testing::export(cluster, "demo/a")
    };
    let _west = Agent::start(&federation, 1, registration("west"), &[listing("west", 1)]).await;
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let first = listing("east", 1);
    let second = listing("east", 2);
    let patch = wire::ExportPatch {
        base_generation: 1,
        ..(&ExportPatch::between(&first, &second, PatchSupport::Lists).unwrap()).into()
    };
    let with_capacity = |state: &State| {
        state
            .exports()
            .filter(|export| export.capacity.is_some())
            .count()
    };
    for message in [Request::Put((&first).into()), Request::Patch(patch)] {
        let revision = east.commit(message).await;
        federation
            .wait_for_state(|state| state.revision().0 >= revision)
            .await;

        assert_eq!(
            federation.servers[0]
                .node
                .read(|state, _| with_capacity(state)),
            0
        );
    }

    federation.raise_command_set(GEO_FAILOVER_COMMAND_SET).await;
    assert_eq!(
        east.next_response().await.unwrap_err().code(),
        Code::Unavailable
    );
    federation
        .wait_for_state(|state| with_capacity(state) == 1)
        .await;
    federation.stop().await;
}
