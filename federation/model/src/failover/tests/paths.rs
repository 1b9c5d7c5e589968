//! Exporters behind NAT, and relays.

use super::*;
use crate::testing::parse;

/// `west` exports, and names the relays `north` in `us` and `south` in `eu`.
fn relayed_view(west: Cluster) -> FederationView {
    let mut view = view(&[given("west", true, Some(5))]);
    for (cluster, region) in [
        (west, "eu"),
        (testing::behind_nat("east", &[]), "eu"),
        (testing::relay("north"), "us"),
        (testing::relay("south"), "eu"),
    ] {
        view.clusters.insert(
            cluster.id.clone(),
            Cluster {
                region: Some(parse(region)),
                ..cluster
            },
        );
    }

    view
}

fn through(relays: &[&str]) -> FailoverInputs {
    let mut inputs = links(&[("west", 80)]);
    inputs
        .links
        .values_mut()
        .for_each(|link| link.relays = relays.iter().map(|id| parse(id)).collect());
    inputs
}

/// The paths from `east`, and whether the exporter lacks a usable one.
fn paths(view: &FederationView, inputs: &FailoverInputs) -> (String, bool) {
    let west = ranking("east", view, inputs, 100).exporters.remove(0);
    let paths: Vec<String> = west.paths.iter().map(ToString::to_string).collect();
    (
        paths.join(", "),
        matches!(west.reason, RankReason::NoPath { .. }),
    )
}

#[test]
fn direct_path_comes_first_unless_only_relays_work() {
    let mut view = relayed_view(testing::with_relays("west", &["north", "south"]));
    assert_eq!(
        paths(&view, &through(&[])),
        ("direct, relay north, relay south".into(), false)
    );

    assert_eq!(
        paths(&view, &through(&["south"])),
        ("relay south, direct, relay north".into(), false)
    );
    assert_eq!(
        paths(&view, &through(&["south", "north"])).0,
        "relay south, relay north, direct"
    );

    view.clusters.get_mut(&parse("south")).unwrap().traffic = Traffic::NONE;
    assert_eq!(
        paths(&view, &through(&["south", "north"])).0,
        "relay north, relay south, direct"
    );
}

#[test]
fn allowed_regions_also_restrict_relays() {
    let policy = FailoverPolicy {
        allowed_regions: Some([parse("eu")].into()),
        ..FailoverPolicy::default()
    };

    let in_eu = |relays: &[&str]| with(through(relays), "*", policy.clone());
    let view = relayed_view(testing::with_relays("west", &["north", "south"]));
    assert_eq!(
        paths(&view, &in_eu(&["north", "south"])),
        ("relay south, direct".into(), false)
    );

    assert_eq!(
        paths(&view, &in_eu(&["north"])),
        ("direct, relay south".into(), true)
    );

    let view = relayed_view(testing::behind_nat("west", &["north"]));
    assert_eq!(paths(&view, &in_eu(&[])), (String::new(), true));
}

#[test]
fn exporter_without_a_path_gets_no_share() {
    let view = relayed_view(testing::behind_nat("west", &[]));
    assert_eq!(
        shares_of(&ranking("east", &view, &FailoverInputs::default(), 100)),
        []
    );
}
