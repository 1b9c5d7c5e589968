use super::*;
use crate::drain::{Drain, DrainScope, Traffic};
use crate::export::ExportScope;
use crate::testing::{self, parse};

/// East and west export `demo/web`. West is drained from the time 0, over 10 s and for 60 s.
fn view() -> FederationView {
    let mut drain = Drain::new(UnixMillis(0), 10_000, Traffic::ALL, Traffic::NONE);
    drain.options.expires_after_ms = Some(60_000);
    let mut west = testing::cluster("west");
    west.follow_drains([(DrainScope::Cluster, drain)].into(), UnixMillis(0));

    let mut view = FederationView::default();
    for cluster in [testing::cluster("east"), west] {
        view.upsert(Item::Export(
            testing::export(cluster.id.as_str(), "demo/web").into(),
        ));
        view.upsert(Item::Cluster(cluster));
    }

    view
}

fn traffic_of_west(overrides: &[TrafficOverride], is_outdated: bool, seconds: u64) -> u8 {
    let mut view = view();
    view.steer(overrides, is_outdated, UnixMillis(seconds * 1_000));

    view.clusters[&parse::<ClusterId>("west")].traffic.get()
}

fn record(cluster: &str, exports: impl IntoIterator<Item = Export>) -> ClusterRecord {
    let registration = Registration {
        region: Some(parse("elsewhere")),
        ..testing::registration(cluster, 1)
    };
    let exports = exports
        .into_iter()
        .map(|it| (it.service.clone(), it.into()));

    ClusterRecord {
        registration,
        exports: exports.collect(),
        claims: BTreeMap::new(),
    }
}

fn admission() -> Admission {
    Admission {
        viewer: parse("east"),
        revoked_agents: BTreeSet::new(),
    }
}

fn overlaid(record: &ClusterRecord) -> FederationView {
    let mut view = view();
    view.overlay(
        record,
        &admission(),
        &FederationView::default(),
        UnixMillis(5),
    );

    view
}

fn exports(view: &FederationView) -> Vec<String> {
    view.all_exports()
        .map(|it| format!("{} {}", it.cluster, it.service))
        .collect()
}

#[test]
fn drain_advances_and_expires_only_in_an_outdated_view() {
    let outdated = [5, 30, 65, 70].map(|seconds| traffic_of_west(&[], true, seconds));

    assert_eq!(outdated, [50, 0, 50, 100]);
    assert_eq!(traffic_of_west(&[], false, 30), 100);
    assert_eq!(
        view().steer(&[], true, UnixMillis(30_000)),
        Some(UnixMillis(60_000))
    );
}

#[test]
fn override_replaces_the_drain_until_it_expires() {
    let undrain = TrafficOverride {
        cluster: parse("west"),
        scope: DrainScope::Cluster,
        traffic: Traffic::ALL,
        is_fence: false,
        expires: Some(UnixMillis(40_000)),
    };
    let drain = TrafficOverride {
        traffic: Traffic::percent(20),
        ..undrain.clone()
    };

    assert_eq!(
        traffic_of_west(std::slice::from_ref(&undrain), true, 30),
        100
    );
    assert_eq!(traffic_of_west(std::slice::from_ref(&undrain), true, 40), 0);
    assert_eq!(traffic_of_west(&[drain, undrain], true, 30), 20);
}

#[test]
fn record_replaces_only_the_visible_exports_of_its_own_cluster() {
    let scoped = Export {
        scope: ExportScope::Clusters([parse("south")].into()),
        ..testing::export("west", "demo/secret")
    };
    let record = record(
        "west",
        [
            testing::export("west", "demo/new"),
            testing::export("east", "demo/forged"),
            scoped,
        ],
    );

    let after = overlaid(&record);
    assert_eq!(exports(&after), ["west demo/new", "east demo/web"]);

    // Policies such as allowedRegions rely on the region, and operators own the drains.
    let west = |view: &FederationView| {
        let west = &view.clusters[&parse::<ClusterId>("west")];
        (west.region.clone(), west.drains.clone())
    };
    assert_eq!(west(&after), west(&view()));
}

#[test]
fn record_admits_no_cluster_and_changes_no_trust_domain() {
    let stranger = record("north", [testing::export("north", "demo/web")]);
    let mut renamed = record("west", []);
    renamed.registration.trust_domain = parse("other.example");

    assert_eq!(overlaid(&stranger), view());
    assert_eq!(overlaid(&renamed), view());
}

#[test]
fn provisional_vips_are_distinct_and_stay() {
    let ranges = VipRanges {
        v4: parse("240.0.0.0/26"),
        ..VipRanges::DEFAULT
    };
    let with = |services: &[&str], previous: &FederationView| {
        let mut view = overlaid(&record(
            "west",
            services.iter().map(|it| testing::export("west", it)),
        ));
        view.assign_provisional_vips(ranges, previous);
        view
    };

    let first = with(&["demo/z"], &FederationView::default());
    let second = with(&["demo/a", "demo/z"], &first);

    let indexes: BTreeSet<_> = second
        .vips
        .values()
        .filter_map(|vip| ranges.index_of(*vip))
        .collect();
    assert_eq!(indexes, BTreeSet::from([59, 60, 61]));
    assert!(
        first
            .vips
            .iter()
            .all(|(service, vip)| second.vips[service] == *vip)
    );
}

#[test]
fn record_cannot_export_from_a_namespace_outside_of_its_grant() {
    let mut view = view();
    let mut west = testing::cluster("west");
    west.grant.namespaces = Some([parse("demo")].into());
    view.upsert(Item::Cluster(west));

    let exports = ["demo/new", "payments/api"].map(|service| testing::export("west", service));
    view.overlay(
        &record("west", exports),
        &admission(),
        &FederationView::default(),
        UnixMillis(0),
    );

    assert!(view.export(&parse("demo/new"), &parse("west")).is_some());
    assert!(
        view.export(&parse("payments/api"), &parse("west"))
            .is_none()
    );
}
