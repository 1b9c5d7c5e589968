use super::*;
use crate::UserRole;
use crate::audit::Operator;
use crate::cluster_grant::GrantUpdate;
use crate::command::{COMMAND_SET, DECLARATIONS_COMMAND_SET};
use crate::declaration::{Declaration, DeclaredMember};
use crate::global_host::HostGrant;
use crate::testing::parse;
use crate::token::KeyHash;

pub(super) fn upgraded(names: &[&str]) -> Machine {
    let mut machine = Machine::with_clusters(names);
    machine.accept(Command::RaiseCommandSet { to: COMMAND_SET });
    machine
}

pub(super) fn declare_west(generation: u64, west: &DeclaredMember) -> Command {
    Command::Declare(Box::new(Declaration {
        clusterset: domain("lab"),
        generation,
        members: [(cluster("west"), west.clone())].into(),
    }))
}

fn exporting(pattern: &str) -> DeclaredMember {
    DeclaredMember {
        namespaces: Some([parse(pattern)].into()),
        ..DeclaredMember::default()
    }
}

pub(super) fn grant_of_west(machine: &Machine) -> String {
    machine.state.grant_of(&cluster("west")).to_string()
}

#[test]
fn only_a_higher_generation_applies() {
    let mut machine = upgraded(&[]);
    machine.accept(declare_west(7, &exporting("shop")));

    for generation in [6, 7] {
        let rejection = machine.reject(declare_west(generation, &exporting("*")));
        assert_eq!(rejection.reason(), "stale_declaration");
    }

    machine.accept(declare_west(8, &exporting("*")));
    assert_eq!(grant_of_west(&machine), "default");
}

#[test]
fn omission_removes_no_member_and_widens_no_grant() {
    let mut machine = upgraded(&["west"]);
    machine.accept(Command::AdoptCluster {
        cluster: cluster("west"),
        owner: Owner::implied_by(KeyHash([1; 32])),
    });
    let west = DeclaredMember {
        region: Some(parse("eu")),
        logins: Some(UserRole::Admin),
        hosts: [(parse("www.example.com"), HostGrant::default())].into(),
        ..exporting("shop")
    };
    machine.accept(declare_west(1, &west));
    assert_eq!(
        grant_of_west(&machine),
        "namespaces=shop region=eu logins=admin"
    );
    assert_eq!(
        machine.state.clusters[&cluster("west")].host_grants.len(),
        1
    );

    machine.accept(declare_west(2, &DeclaredMember::default()));
    assert_eq!(grant_of_west(&machine), "namespaces=shop region=eu");
    assert_eq!(
        machine.state.clusters[&cluster("west")].host_grants.len(),
        0
    );

    machine.accept(Command::Declare(Box::new(Declaration {
        clusterset: domain("lab"),
        generation: 3,
        members: BTreeMap::new(),
    })));
    assert_eq!(grant_of_west(&machine), "namespaces=shop region=eu");
    assert!(machine.state.cluster(&cluster("west")).is_some());
}

#[test]
fn deleted_entry_ends_the_logins_and_hosts_and_is_reported() {
    let west = DeclaredMember {
        region: Some(parse("eu")),
        logins: Some(UserRole::Admin),
        hosts: [(parse("www.example.com"), HostGrant::default())].into(),
        ..exporting("shop")
    };

    // The log of release 0.5 keeps its result.
    for (command_set, grant, hosts) in [
        (COMMAND_SET, "namespaces=shop region=eu", 0),
        (
            DECLARATIONS_COMMAND_SET,
            "namespaces=shop region=eu logins=admin",
            1,
        ),
    ] {
        let mut machine = Machine::with_clusters(&["west"]);
        machine.accept(Command::RaiseCommandSet { to: command_set });
        machine.accept(Command::AdoptCluster {
            cluster: cluster("west"),
            owner: Owner::implied_by(KeyHash([1; 32])),
        });
        assert_eq!(machine.state.declaration_differences(), []);

        machine.accept(declare_west(1, &west));
        machine.accept(Command::Declare(Box::new(Declaration {
            clusterset: domain("lab"),
            generation: 2,
            members: BTreeMap::new(),
        })));

        let state = &machine.state;
        assert_eq!(grant_of_west(&machine), grant);
        assert_eq!(state.clusters[&cluster("west")].host_grants.len(), hosts);
        let [(_, difference)] = &state.declaration_differences()[..] else {
            panic!("expected one difference");
        };
        assert!(difference.contains("has no entry") && difference.contains(grant));
    }
}

#[test]
fn command_outlasts_the_next_generation_and_is_reported() {
    let mut machine = upgraded(&["west"]);
    machine.accept(declare_west(1, &exporting("shop")));
    assert_eq!(machine.state.declaration_differences(), []);

    machine.accept(Command::GrantCluster {
        cluster: cluster("west"),
        updates: vec![GrantUpdate::Namespaces(BTreeSet::new())],
        by: Operator::from_certificate("ann"),
    });
    let in_region = DeclaredMember {
        region: Some(parse("eu")),
        ..exporting("shop")
    };
    machine.accept(declare_west(2, &in_region));

    assert_eq!(grant_of_west(&machine), "no exports region=eu");
    let [(_, difference)] = &machine.state.declaration_differences()[..] else {
        panic!("expected one difference");
    };
    assert!(difference.contains("instead of \"namespaces=shop region=eu\""));
}

#[test]
fn removal_of_live_exports_needs_force() {
    let removed = DeclaredMember {
        is_removed: true,
        ..DeclaredMember::default()
    };

    for west in [exporting("shop"), removed] {
        let mut machine = upgraded(&["west"]);
        machine.put(export("west", "echo", 1));
        let rejection = machine.reject(declare_west(1, &west));
        assert_eq!(rejection.reason(), "declaration_removes_export");

        let forced = DeclaredMember {
            is_forced: true,
            ..west
        };
        machine.accept(declare_west(1, &forced));
        assert_eq!(machine.state.exports().count(), 0);
    }
}

#[test]
fn grants_apply_to_a_cluster_that_joins_later() {
    let mut machine = upgraded(&[]);
    let west = DeclaredMember {
        hosts: [(parse("www.example.com"), HostGrant::default())].into(),
        ..exporting("shop")
    };
    machine.accept(declare_west(1, &west));
    machine.accept(register("west", 1));

    machine.reject(put(1, export("west", "echo", 1)));
    assert_eq!(
        machine.state.clusters[&cluster("west")].host_grants,
        west.hosts
    );
    assert_eq!(machine.state.declaration_differences(), []);
}
