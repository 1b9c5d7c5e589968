use super::*;
use crate::ActiveCluster;
use crate::export::SessionAffinity;
use crate::testing::parse;

/// East has the oldest export, and south the youngest. North exports nothing.
const CLUSTERS: [&str; 4] = ["east", "west", "south", "north"];

fn claim(cluster: &str, term: u64) -> ActiveCluster {
    ActiveCluster {
        term,
        cluster: parse(cluster),
    }
}

fn change(view: &mut FederationView, id: &str, change: impl FnOnce(&mut Export)) {
    let mut export = Export::clone(view.export(&service(), &parse(id)).unwrap());
    change(&mut export);
    view.upsert(crate::Item::Export(export.into()));
}

fn annotated(clusters: &[&str], claim: &ActiveCluster) -> FederationView {
    let mut view = view(&CLUSTERS.map(|id| given(id, true, Some(5))));
    remove_export(&mut view, "north");

    for (age, id) in (0..).zip(["east", "west", "south"]) {
        change(&mut view, id, |export| {
            export.first_seen = UnixMillis(age);
            export.active = clusters.contains(&id).then(|| claim.clone());
        });
    }
    view
}

/// The exporters that the clients may use at all, in the order of their tiers.
fn usable(from: &str, view: &FederationView, inputs: &FailoverInputs) -> String {
    let mut exporters = ranking(from, view, inputs, 0).exporters;
    exporters.retain(|it| it.reason.ready_endpoints().is_some());
    Vec::from_iter(exporters.iter().map(|it| it.cluster.as_str())).join(" ")
}

fn usable_by_all(view: &FederationView) -> [String; 4] {
    CLUSTERS.map(|from| usable(from, view, &FailoverInputs::default()))
}

fn preferring(cluster: &str) -> FailoverInputs {
    let policy = FailoverPolicy {
        order: Order::Clusters(vec![parse(cluster)]),
        ..FailoverPolicy::default()
    };
    with(FailoverInputs::default(), "*", policy)
}

#[test]
fn annotations_of_one_export_move_no_client_of_another_exporter() {
    for term in [1, 1_800_000_000_123, u64::MAX] {
        let view = annotated(&["south"], &claim("south", term));
        assert_eq!(
            usable_by_all(&view),
            ["east west", "west east", "south", "east south west"]
        );
        assert!(!ranking("east", &view, &FailoverInputs::default(), 0).is_manual);
    }

    let oldest = annotated(&["east"], &claim("east", 0));
    assert_eq!(
        usable_by_all(&oldest)[..3],
        ["east", "west south", "south west"]
    );
}

#[test]
fn standby_that_is_annotated_first_gets_no_client() {
    assert_eq!(
        usable_by_all(&annotated(&["west"], &claim("east", 0))),
        ["east south", "east", "south east", "east south"]
    );
}

#[test]
fn promotion_moves_all_clients() {
    let promotion = ActiveCluster::promotion(&parse("south"), [], UnixMillis(0));
    assert_eq!(
        usable_by_all(&annotated(&["south"], &promotion)),
        ["south"; 4]
    );
}

#[test]
fn cluster_without_an_export_fails_over_neither_to_nor_from_a_manual_export() {
    let mut view = annotated(&["east"], &claim("east", 0));
    assert_eq!(usable("north", &view, &preferring("east")), "east");
    assert_eq!(usable("north", &view, &preferring("west")), "west south");

    for id in ["east", "west"] {
        change(&mut view, id, |export| export.localities.clear());
    }
    assert_eq!(usable("north", &view, &preferring("east")), "");
    assert_eq!(usable("north", &view, &preferring("west")), "south");
}

#[test]
fn later_export_without_the_annotation_serves_only_its_own_cluster() {
    let view = annotated(&["east", "west"], &claim("east", 0));

    assert_eq!(usable_by_all(&view), ["east", "east", "south", "east"]);
    assert_eq!(usable("north", &view, &preferring("south")), "east");
}

#[test]
fn only_the_oldest_export_turns_spill_over_off_with_session_affinity() {
    let affinity = SessionAffinity::ClientIp {
        timeout_seconds: 60,
    };
    let mut view = annotated(&[], &claim("east", 0));

    change(&mut view, "south", |it| it.session_affinity = affinity);
    assert!(!is_sticky(view.exports_of(&service())));

    change(&mut view, "east", |it| it.session_affinity = affinity);
    assert!(is_sticky(view.exports_of(&service())));
}
