use super::*;
use crate::audit::Operator;
use crate::token::{Join, KeyHash};

fn operator() -> Operator {
    Operator::from_certificate("ann")
}

/// Creates a token for `east`. Returns a join with it; `number` selects the token and the key.
fn invite(machine: &mut Machine, number: u8) -> Join {
    let hash = TokenHash([number; 32]);
    machine.accept(Command::CreateToken {
        hash,
        cluster: cluster("east"),
        expires: UnixMillis(1_000),
        by: None,
    });

    Join {
        hash,
        cluster: cluster("east"),
        key: KeyHash([number; 32]),
        previous: None,
    }
}

fn invite_replacement(machine: &mut Machine, number: u8) -> Join {
    let join = invite(machine, number);
    machine.accept(Command::AllowReplacement {
        hash: join.hash,
        by: operator(),
    });
    join
}

/// Returns the owner for the certificate.
fn redeem(machine: &mut Machine, join: &Join) -> Owner {
    machine.accept(Command::JoinCluster(join.clone()));
    machine.state.owner_after(join)
}

fn owned() -> Rejection {
    Rejection::ClusterOwned {
        cluster: cluster("east"),
    }
}

#[test]
fn second_token_admits_only_the_owner() {
    let mut machine = Machine::default();
    let first = invite(&mut machine, 1);
    let second = invite(&mut machine, 2);
    let owner = redeem(&mut machine, &first);
    assert_eq!(redeem(&mut machine, &first), owner);

    for previous in [None, Some(Owner::implied_by(first.key))] {
        assert_eq!(
            machine.reject(Command::JoinCluster(Join {
                previous,
                ..second.clone()
            })),
            owned()
        );
    }
    assert_eq!(
        redeem(
            &mut machine,
            &Join {
                previous: Some(owner),
                ..second
            }
        ),
        owner
    );
    assert_eq!(machine.state.owners()[&cluster("east")], owner);
}

#[test]
fn replacement_ends_session_lease_and_ca_and_keeps_exports() {
    let mut machine = Machine::default();
    let old = invite_replacement(&mut machine, 1);
    redeem(&mut machine, &old);
    machine.accept(open("east", 1, 1, 1));
    machine.accept(put_bundle_in(
        1,
        "east",
        testing::bundle("east.lab", u64::MAX, &[1]),
    ));
    machine.accept(put_in(1, 1, export("east", "a", 1)));

    let new = invite_replacement(&mut machine, 2);
    let owner = redeem(&mut machine, &new);
    assert_ne!(machine.state.owner_after(&old), owner);
    assert_eq!(machine.state.bundle(&domain("east.lab")), None);
    assert_eq!(machine.state.exports().count(), 1);

    assert_eq!(machine.reject(Command::JoinCluster(old)), owned());
    for late in [put_in(1, 1, export("east", "b", 2)), open("east", 1, 2, 7)] {
        assert!(matches!(machine.reject(late), Rejection::Fenced { .. }));
    }

    machine.accept(open("east", 2, 3, 2));
    assert_eq!(machine.accept(Command::JoinCluster(new)), []);
}

#[test]
fn same_key_is_another_owner_after_a_removal() {
    let mut machine = Machine::default();
    let join = invite(&mut machine, 1);
    let before = redeem(&mut machine, &join);

    machine.accept(Command::RemoveCluster {
        cluster: cluster("east"),
        by: operator(),
    });
    let late = machine.reject(Command::AdoptCluster {
        cluster: cluster("east"),
        owner: before,
    });
    assert_eq!(
        late,
        Rejection::ClusterRemoved {
            cluster: cluster("east")
        }
    );

    let join = Join {
        previous: Some(before),
        ..invite(&mut machine, 1)
    };
    assert_ne!(redeem(&mut machine, &join), before);
}

#[test]
fn cluster_without_an_owner_is_protected_and_adopted_once() {
    let mut machine = Machine::with_clusters(&["east"]);
    let stranger = invite(&mut machine, 1);
    assert_eq!(machine.reject(Command::JoinCluster(stranger)), owned());

    let adopt = |key| Command::AdoptCluster {
        cluster: cluster("east"),
        owner: Owner::implied_by(KeyHash([key; 32])),
    };
    machine.accept(adopt(2));
    assert_eq!(machine.accept(adopt(2)), []);
    assert_eq!(machine.reject(adopt(3)), owned());
}
