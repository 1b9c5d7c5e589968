use super::declarations::{declare_west, grant_of_west, upgraded};
use super::*;
use crate::UserRole;
use crate::audit::{Change, Operator};
use crate::declaration::DeclaredMember;
use crate::drain::Traffic;
use crate::link::Link;
use crate::recovery::Recovery;
use crate::testing::parse;
use crate::token::{Join, KeyHash};

const CREDENTIAL: TokenHash = TokenHash([9; 32]);

fn west() -> DeclaredMember {
    DeclaredMember {
        credential: Some(CREDENTIAL),
        may_replace: true,
        logins: Some(UserRole::Viewer),
        ..DeclaredMember::default()
    }
}

fn request(key: u8) -> Join {
    Join {
        hash: CREDENTIAL,
        cluster: cluster("west"),
        key: KeyHash([key; 32]),
        previous: None,
    }
}

fn join(key: u8) -> Command {
    Command::JoinCluster(request(key))
}

fn ann() -> Operator {
    Operator::from_certificate("ann")
}

fn remove_west() -> Command {
    Command::RemoveCluster {
        cluster: cluster("west"),
        by: ann(),
    }
}

fn revoke_west(lifted: bool) -> Command {
    Command::Revoke {
        trust_domain: domain("lab"),
        what: Revoked::Identity(parse("spiffe://lab/isthmus/agent/west")),
        lifted,
        by: ann(),
    }
}

/// `west` has joined with key 1, and `east` is another member.
fn joined(west: &DeclaredMember) -> Machine {
    let mut machine = upgraded(&["east"]);
    machine.accept(declare_west(1, west));
    machine.accept(join(1));
    machine.accept(register("west", 1));
    machine
}

impl Machine {
    /// Lets time pass, after which only `east` is connected.
    fn wait_with_east(&mut self, millis: u64, link_to_west: Option<Recovery>) {
        self.now += millis;
        self.accept(renew("east", 1));

        let link = link_to_west.map(|recovery| Link {
            recovery,
            ..Link::default()
        });
        let inputs = FailoverInputs {
            links: link
                .map(|link| (cluster("west"), link))
                .into_iter()
                .collect(),
            ..FailoverInputs::default()
        };
        self.accept(Command::PutFailoverInputs {
            cluster: cluster("east"),
            instance: instance(1),
            inputs: Arc::new(inputs),
        });
    }

    /// Goes back to `backup`. Returns the commands with which an agent returns its copy.
    fn restore(&mut self, backup: State) -> [Command; 2] {
        let lost = std::mem::replace(&mut self.state, backup);
        [
            Command::MergeSavedState {
                cluster: cluster("east"),
                decisions: Decisions::clone(&lost.decisions),
                vips: Vec::new(),
            },
            Command::MergeDeclared(lost.declared),
        ]
    }
}

const DOWN: Option<Recovery> = Some(Recovery::Down {
    since: UnixMillis(0),
});

#[test]
fn credential_admits_only_its_cluster() {
    let mut machine = joined(&west());
    let as_south = Join {
        cluster: cluster("south"),
        ..request(2)
    };

    let rejection = machine.reject(Command::JoinCluster(as_south));
    assert_eq!(rejection.reason(), "token_for_another");
}

#[test]
fn rebuilt_cluster_returns_with_its_drain_and_grant() {
    let mut machine = joined(&west());
    machine.accept(Command::Drain {
        cluster: cluster("west"),
        to: Traffic::NONE,
        duration_ms: 0,
        force: true,
        by: ann(),
    });

    machine.wait_with_east(LEASE_MILLIS + GONE_MILLIS, DOWN);
    machine.accept(join(2));
    let last = machine.state.audit().after(0).last().cloned().unwrap();
    assert_eq!(last.change, Change::OwnerReplaced);

    // The new agent has no lease yet, and a third copy must not take its place.
    assert_eq!(machine.reject(join(3)).reason(), "cluster_not_gone");
    machine.accept(register("west", 2));
    assert_eq!(
        machine.state.clusters[&cluster("west")].traffic,
        Traffic::NONE
    );
    assert_eq!(grant_of_west(&machine), "logins=viewer");
}

#[test]
fn copy_cannot_displace_a_cluster_that_may_run() {
    for (millis, link, expected) in [
        (0, DOWN, "its agent is connected"),
        (LEASE_MILLIS, DOWN, "less than 30 s"),
        (
            3_600_000,
            Some(Recovery::Stable),
            "east reaches its gateways",
        ),
        (LEASE_MILLIS + GONE_MILLIS, None, "less than 120 s"),
    ] {
        let mut machine = joined(&west());
        machine.wait_with_east(millis, link);

        let rejection = machine.reject(join(2)).to_string();
        assert!(rejection.contains(expected), "{rejection}");
        machine.accept(join(1));
    }
}

#[test]
fn cluster_returns_although_all_others_are_gone_too() {
    let mut machine = joined(&west());
    machine.wait_with_east(0, Some(Recovery::Stable));

    machine.now += LEASE_MILLIS + GONE_WITHOUT_WITNESS_MILLIS;
    machine.accept(join(2));
}

#[test]
fn member_can_be_declared_without_replacement() {
    let mut machine = joined(&DeclaredMember {
        may_replace: false,
        ..west()
    });

    machine.wait_with_east(3_600_000, DOWN);
    assert_eq!(machine.reject(join(2)).reason(), "held_by_another");
}

#[test]
fn removal_or_revocation_ends_the_credential_for_good() {
    let removed = DeclaredMember {
        is_removed: true,
        ..DeclaredMember::default()
    };

    for command in [remove_west(), revoke_west(false), declare_west(2, &removed)] {
        let mut machine = joined(&west());
        machine.accept(command);
        machine.accept(revoke_west(true));
        machine.accept(declare_west(3, &west()));
        machine.wait_with_east(3_600_000, DOWN);

        assert_eq!(machine.reject(join(2)).reason(), "credential_ended");
        let differences = machine.state.declaration_differences();
        assert!(differences[0].1.contains("has ended its credential"));

        let hash = TokenHash([10; 32]);
        let renewed = DeclaredMember {
            credential: Some(hash),
            ..west()
        };
        machine.accept(declare_west(4, &renewed));
        machine.accept(Command::JoinCluster(Join { hash, ..request(2) }));
        machine.accept(register("west", 2));
    }
}

#[test]
fn replacement_with_a_token_ends_the_credential() {
    let mut machine = joined(&west());
    let hash = TokenHash([3; 32]);
    machine.accept(Command::CreateToken {
        hash,
        cluster: cluster("west"),
        expires: UnixMillis(1_000),
        by: None,
    });
    machine.accept(Command::AllowReplacement { hash, by: ann() });
    machine.accept(Command::JoinCluster(Join { hash, ..request(2) }));

    machine.wait_with_east(3_600_000, DOWN);
    assert_eq!(machine.reject(join(1)).reason(), "credential_ended");
}

#[test]
fn removed_cluster_that_reaches_a_restored_catalog_first_is_removed_again() {
    let mut machine = joined(&west());
    let backup = machine.state.clone();
    machine.now += 1;
    machine.accept(remove_west());

    let merges = machine.restore(backup);
    machine.now += 3_600_000;
    machine.accept(join(2));
    for command in merges {
        machine.accept(command);
    }

    assert_eq!(
        machine.reject(register("west", 2)).reason(),
        "cluster_removed"
    );
    assert_eq!(machine.reject(join(3)).reason(), "credential_ended");
}

#[test]
fn restore_keeps_a_cluster_whose_revocation_was_lifted() {
    let mut machine = joined(&west());
    let backup = machine.state.clone();
    machine.accept(revoke_west(false));
    machine.accept(revoke_west(true));
    machine.accept(declare_west(2, &west()));

    for command in machine.restore(backup) {
        machine.accept(command);
    }

    machine.accept(renew("west", 1));
    assert_eq!(machine.state.declared().generation(), 2);
    assert!(machine.state.declared().has_ended(&CREDENTIAL));
}

#[test]
fn recovery_keeps_the_generation_and_the_ended_credentials() {
    let mut machine = joined(&west());
    machine.accept(remove_west());
    let copy = machine.state.operator_state(Vec::new(), [0; 32]).unwrap();
    let copy = crate::OperatorState::from_bytes(&copy.to_bytes().unwrap()).unwrap();

    machine.state = State::rebuild(Remains {
        backup: None,
        newest: &copy,
        copies: std::slice::from_ref(&copy),
        trusted_view: &crate::FederationView::default(),
        other_views: &[],
        overrides: BTreeMap::new(),
        now: UnixMillis(0),
    });

    machine.reject(declare_west(1, &west()));
    assert_eq!(machine.reject(join(2)).reason(), "credential_ended");
}
