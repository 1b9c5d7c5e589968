use proptest::prelude::*;

use super::*;
use crate::endpoint::Endpoint;
use crate::export::Export;
use crate::testing::{self, listed_endpoint};

const STATES: [EndpointState; 3] = [
    EndpointState::Ready,
    EndpointState::Terminating,
    EndpointState::NotReady,
];

fn export(endpoints: impl IntoIterator<Item = (u64, (usize, &'static str))>) -> Export {
    let endpoint = |(id, (state, version)): (u64, (usize, &str))| {
        (
            EndpointId(id),
            ListedEndpoint {
                state: STATES[state],
                ..listed_endpoint(&[("version", version)])
            },
        )
    };

    let endpoint_list = Some(endpoints.into_iter().map(endpoint).collect());
    Export {
        endpoint_list,
        ..testing::export("west", "demo/web")
    }
}

fn exports() -> impl Strategy<Value = Export> {
    let endpoint = (0..3_usize, prop::sample::select(&["v1", "v2"][..]));
    prop::collection::btree_map(0..8_u64, endpoint, 0..8).prop_map(export)
}

/// Has 20 fixed endpoints, and these pairs of host number and readiness, which can repeat.
fn headless(further: Vec<(u8, bool)>) -> Export {
    let endpoint = |(host, ready)| Endpoint {
        ready,
        ..testing::endpoint(&format!("10.0.0.{host}"))
    };

    let endpoints = (0..20)
        .map(|host| (host, true))
        .chain(further)
        .map(endpoint)
        .collect();

    Export {
        endpoints,
        ..testing::export("west", "demo/db")
    }
}

fn headless_exports() -> impl Strategy<Value = Export> {
    prop::collection::vec((17..24_u8, any::<bool>()), 0..6).prop_map(headless)
}

proptest! {
    #[test]
    fn address_patch_turns_the_old_export_into_the_new_one(old in headless_exports(), mut new in headless_exports()) {
        new.endpoints.sort();
        let patch = ExportPatch::between(&old, &new).unwrap();
        prop_assert_eq!(patch.apply(&old), Some(new.clone()));
        prop_assert_eq!(patch.apply(&new), Some(new.clone()), "a second application changes nothing");
    }

    #[test]
    fn patch_turns_the_old_export_into_the_new_one(old in exports(), new in exports()) {
        let patch = ExportPatch::between(&old, &new).unwrap();
        let stored = rmp_serde::to_vec_named(&patch).unwrap();
        let patch: ExportPatch = rmp_serde::from_slice(&stored).unwrap();
        prop_assert_eq!(patch.apply(&old), Some(new.clone()));
        prop_assert_eq!(patch.apply(&new), Some(new), "a second application changes nothing");
    }
}

#[test]
fn patch_does_not_grow_with_the_service() {
    let bytes = |count: u64| {
        let with_first =
            |state| export((0..count).map(|id| (id, (if id == 0 { state } else { 0 }, "v1"))));
        rmp_serde::to_vec_named(&ExportPatch::between(&with_first(0), &with_first(2)))
            .unwrap()
            .len()
    };

    assert_eq!(bytes(2), bytes(1_000));
}

#[test]
fn equal_classes_are_stored_once() {
    let list = export([(1, (0, "v1")), (2, (0, "v2")), (3, (2, "v1"))])
        .endpoint_list
        .unwrap();
    assert_eq!(list.indexed().1, [0, 1, 0]);
}

#[test]
fn terminating_endpoints_serve_only_without_ready_ones() {
    let serving = |states: &[usize], port: u16| -> Vec<u64> {
        let list = export((0..).zip(states.iter().map(|state| (*state, "v1"))))
            .endpoint_list
            .unwrap();
        list.serving(port.try_into().unwrap())
            .map(|(id, _)| id.0)
            .collect()
    };

    assert_eq!(serving(&[1, 0, 2, 0], 80), [1, 3]);
    assert_eq!(serving(&[1, 2], 80), [0]);
    assert!(serving(&[2], 80).is_empty());
    assert!(serving(&[0], 81).is_empty());
}

#[test]
fn hash_is_the_same_in_all_releases() {
    // printf 'version\0v1\0' | sha256sum
    assert_eq!(stable_hash(&["version", "v1"]), 0x314f_59f3_177f_0405);
}
