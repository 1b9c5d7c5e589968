use super::declarations::upgraded;
use super::*;
use crate::audit::Operator;
use crate::cluster::Cluster;
use crate::drain::{DrainOptions, DrainScope, Traffic};
use crate::operator_state::Decisions;
use crate::testing::parse;

fn set_traffic(to: Traffic) -> Command {
    Command::StartDrain {
        cluster: cluster("west"),
        scope: parse("demo/merger"),
        to,
        duration_ms: 0,
        options: DrainOptions {
            close_after_ms: Some(0),
            ..DrainOptions::default()
        },
        checked_at: None,
        by: Operator::from_certificate("ann"),
    }
}

fn scoped(generation: u64, viewer: &str) -> Export {
    Export {
        scope: only(&[viewer]),
        ..export("west", "merger", generation)
    }
}

fn empty() -> Machine {
    upgraded(&["east", "south", "west"])
}

/// West has a fenced export that only east may see.
fn fenced() -> Machine {
    let mut machine = empty();
    machine.put(scoped(1, "east"));
    machine.accept(set_traffic(Traffic::NONE));
    machine
}

fn west_for(machine: &Machine, viewer: &str) -> Cluster {
    let key = ItemKey::Cluster(cluster("west"));
    match machine.state.visible(&cluster(viewer), &key) {
        Some(Item::Cluster(west)) => west,
        other => panic!("{other:?}"),
    }
}

fn copy_of_agents(machine: &Machine) -> Arc<Decisions> {
    let state = machine.state.operator_state(Vec::new(), [0; 32]);
    state.unwrap().decisions
}

fn knows_the_name(machine: &Machine, viewer: &str) -> bool {
    let items = machine.state.snapshot_for(&cluster(viewer));
    format!("{items:?} {:?}", copy_of_agents(machine)).contains("merger")
}

fn merge(machine: &mut Machine, saved: &Decisions) {
    machine.accept(Command::MergeSavedState {
        cluster: cluster("south"),
        decisions: machine.state.unknown_decisions(saved),
        vips: Vec::new(),
    });
}

#[test]
fn drain_does_not_name_a_service_outside_of_its_scope() {
    let mut machine = fenced();
    assert!(knows_the_name(&machine, "east") && !knows_the_name(&machine, "south"));

    machine.accept(remove("west", "merger", 2));
    assert!(!knows_the_name(&machine, "south"));

    machine.accept(set_traffic(Traffic::ALL));
    assert!(!knows_the_name(&machine, "south"));
}

#[test]
fn hidden_drain_applies_to_its_service_and_an_override_replaces_it() {
    let mut west = west_for(&fenced(), "south");
    assert!(west.is_fenced(&service("merger")) && !west.is_fenced(&service("other")));

    let undrain = (parse("demo/merger"), Drain::constant(Traffic::ALL));
    west.replace_drains([undrain], UnixMillis(1));
    assert!(!west.is_fenced(&service("merger")));
}

#[test]
fn cluster_that_enters_the_scope_gets_the_name_of_the_drain() {
    let mut machine = fenced();
    let changed = machine.put(scoped(2, "south"));

    assert!(changed.contains(&ItemKey::Cluster(cluster("west"))));
    assert_eq!(west_for(&machine, "south"), west_for(&machine, "west"));
}

#[test]
fn hidden_fence_survives_a_restore_and_gets_its_name_back() {
    let saved = copy_of_agents(&fenced());
    let named: DrainScope = parse("demo/merger");

    for is_exported_first in [true, false] {
        let mut restored = empty();
        if is_exported_first {
            restored.put(scoped(1, "east"));
        }
        merge(&mut restored, &saved);
        restored.put(scoped(2, "east"));

        let west = west_for(&restored, "east");
        assert_eq!(Vec::from_iter(west.drains.keys()), [&named]);
        assert!(restored.state.unknown_decisions(&saved).is_empty());
    }
}

#[test]
fn undrain_ends_a_fence_that_the_catalog_has_only_hidden() {
    let saved = copy_of_agents(&fenced());
    let mut restored = empty();
    merge(&mut restored, &saved);

    restored.accept(set_traffic(Traffic::ALL));
    merge(&mut restored, &saved);
    assert!(!west_for(&restored, "east").is_fenced(&service("merger")));
}
