use super::*;
use crate::command::{CLAIMS_COMMAND_SET, LIMITS_COMMAND_SET, Registration};
use crate::{ActiveCluster, Recovery};

const UPGRADE: Command = Command::RaiseCommandSet {
    to: CLAIMS_COMMAND_SET,
};

fn machine() -> Machine {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    machine.accept(UPGRADE);
    machine
}

fn claim(active: &str, term: u64) -> ActiveCluster {
    ActiveCluster {
        term,
        cluster: cluster(active),
    }
}

/// An export that only south may see.
fn manual(exporter: &str, term: u64) -> Export {
    Export {
        active: Some(claim(exporter, term)),
        scope: only(&["south"]),
        ..export(exporter, "db", 1)
    }
}

fn stored(machine: &Machine, exporter: &str) -> Export {
    Export::clone(
        machine
            .state
            .export(&service("db"), &cluster(exporter))
            .unwrap(),
    )
}

#[test]
fn claim_outlives_the_exports_until_the_vip_is_released() {
    let mut machine = machine();
    machine.put(manual("east", 0));
    machine.accept(remove("east", "db", 1));

    machine.put(manual("west", 0));
    assert_eq!(stored(&machine, "west").active, Some(claim("east", 0)));

    machine.accept(remove("west", "db", 1));
    machine.accept(Command::ReleaseUnusedVips { keep_ms: 0 });
    machine.put(manual("west", 0));
    assert_eq!(stored(&machine, "west").active, Some(claim("west", 0)));
}

#[test]
fn oldest_export_stays_active_if_a_standby_is_annotated_first() {
    let mut machine = machine();
    machine.put(export("west", "db", 1));
    machine.now = 1;
    machine.put(manual("east", 0));

    assert_eq!(stored(&machine, "east").active, Some(claim("west", 0)));
}

#[test]
fn automatic_failover_ends_even_the_highest_claim() {
    let mut machine = machine();
    machine.put(manual("east", u64::MAX));
    machine.put(export("east", "db", 1));
    machine.put(manual("west", 1));

    assert_eq!(stored(&machine, "west").active, Some(claim("west", 1)));
}

#[test]
fn promotion_replaces_the_highest_term_once_all_servers_compare_ranks() {
    let highest = claim("east", u64::MAX);
    let promotion = ActiveCluster::promotion(&cluster("west"), [&highest], UnixMillis(1));
    let mut machine = machine();
    machine.put(manual("east", u64::MAX));

    machine.put(manual("west", promotion.term));
    assert_eq!(stored(&machine, "east").active, Some(highest));

    machine.accept(Command::RaiseCommandSet {
        to: LIMITS_COMMAND_SET,
    });
    machine.put(manual("west", promotion.term));
    machine.put(manual("east", u64::MAX));
    assert_eq!(stored(&machine, "east").active, Some(promotion));
}

#[test]
fn claim_in_a_registration_reaches_the_watchers() {
    let mut machine = machine();
    machine.put(manual("east", 0));

    let changed = machine.accept(Command::RegisterCluster(Registration {
        claims: [(service("db"), claim("west", 7))].into(),
        ..registration("west", 1)
    }));

    assert_eq!(changed, [ItemKey::Export(service("db"), cluster("east"))]);
    assert_eq!(stored(&machine, "east").active, Some(claim("west", 7)));
}

#[test]
fn state_equals_that_of_release_0_4_until_all_servers_are_upgraded() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    let terminating = Export {
        is_terminating: true,
        routes: vec![crate::export::SharedRoute {
            kind: "HTTPRoute".to_owned(),
            name: "db".to_owned(),
            spec: "{}".to_owned(),
        }],
        ..manual("west", 0)
    };
    machine.put(manual("east", 0));
    machine.put(manual("west", 0));
    machine.put(Export {
        localities: Vec::new(),
        ..manual("west", 0)
    });
    machine.put(terminating.clone());

    let before = stored(&machine, "west");
    assert!(before.same_content(&manual("west", 0)));
    assert!(matches!(before.recovery, Recovery::Recovered { .. }));

    machine.accept(UPGRADE);
    machine.put(terminating);
    assert!(stored(&machine, "west").is_terminating);
    assert_eq!(stored(&machine, "west").routes.len(), 1);
    assert_eq!(stored(&machine, "west").active, Some(claim("east", 0)));
}
