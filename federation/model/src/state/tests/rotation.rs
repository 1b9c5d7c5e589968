//! CA rotations, revocations and removed clusters.

use std::collections::BTreeSet;

use super::*;
use crate::audit::Operator;
use crate::bundle::CaId;
use crate::revocation::Revoked;
use crate::rotation::{Progress, RotationTarget, Step};
use crate::token::{KeyHash, TokenHash};

fn ann() -> Operator {
    Operator::from_certificate("ann")
}

/// A bundle of east. With two CAs, the second one is incoming.
fn bundle(sequence: u64, cas: &[u8]) -> Bundle {
    let incoming = cas.get(1).map(|last| CaId([*last; 32]));
    Bundle {
        incoming,
        ..testing::bundle("east.lab", sequence, cas)
    }
}

fn publish(machine: &mut Machine, sequence: u64, cas: &[u8]) {
    machine.accept(put_bundle_in(0, "east", bundle(sequence, cas)));
}

fn rotate(sequence: u64, without: &[&str]) -> Command {
    let without = without.iter().map(|name| cluster(name)).collect();
    Command::Rotate {
        cluster: cluster("east"),
        sequence,
        without,
        by: ann(),
    }
}

fn abort() -> Command {
    Command::AbortRotation {
        cluster: cluster("east"),
        by: ann(),
    }
}

fn confirm(name: &str, applied: Revision) -> Command {
    Command::ConfirmTrust {
        cluster: cluster(name),
        instance: instance(1),
        applied,
    }
}

/// The rotation as all clusters see it.
fn progress(machine: &Machine) -> Option<(Step, RotationTarget)> {
    let seen = machine
        .state
        .visible(&cluster("west"), &ItemKey::Bundle(domain("east.lab")));
    let Some(Item::Bundle(bundle)) = seen else {
        panic!("there is no bundle")
    };

    bundle
        .rotation
        .map(|Progress { step, target }| (step, target))
}

/// Confirms the present revision.
fn confirm_all(machine: &mut Machine, names: &[&str]) {
    let now = machine.state.revision();
    for name in names {
        machine.accept(confirm(name, now));
    }
}

const BOTH: [&str; 2] = ["east", "west"];

#[test]
fn rotation_step_waits_for_all_clusters_or_the_owner() {
    let mut machine = Machine::with_clusters(&BOTH);
    publish(&mut machine, 1, &[1]);
    assert_eq!(progress(&machine), None);
    assert_eq!(
        machine.accept(rotate(1, &[])),
        [ItemKey::Bundle(domain("east.lab"))]
    );
    assert_eq!(
        progress(&machine),
        Some((Step::Requested, RotationTarget::New))
    );
    publish(&mut machine, 2, &[1, 2]);
    let announced = machine.state.revision();
    assert_eq!(
        progress(&machine),
        Some((Step::Announced, RotationTarget::New))
    );

    // One confirmation is missing, and one is for an earlier revision.
    machine.accept(confirm("east", announced));
    machine.accept(confirm("west", Revision(announced.0 - 1)));
    assert_eq!(
        progress(&machine),
        Some((Step::Announced, RotationTarget::New))
    );
    let pending: Vec<_> = machine
        .state
        .rotations()
        .values()
        .flat_map(|r| machine.state.pending_clusters(r))
        .collect();
    assert_eq!(
        pending
            .iter()
            .map(|cluster| cluster.id.as_str())
            .collect::<Vec<_>>(),
        ["west"]
    );
    machine.accept(confirm("west", announced));

    for step in [Step::Distributed, Step::Active] {
        assert_eq!(progress(&machine), Some((step, RotationTarget::New)));
        confirm_all(&mut machine, &BOTH);
    }
    // The owner must act.
    assert_eq!(
        progress(&machine),
        Some((Step::Retiring, RotationTarget::New))
    );
    confirm_all(&mut machine, &BOTH);
    assert_eq!(
        progress(&machine),
        Some((Step::Retiring, RotationTarget::New))
    );
    publish(&mut machine, 3, &[2]);
    assert_eq!(
        progress(&machine),
        Some((Step::Removed, RotationTarget::New))
    );
    confirm_all(&mut machine, &BOTH);
    assert_eq!(progress(&machine), None);
    assert!(machine.state.rotations().is_empty());
}

#[test]
fn repeated_request_starts_one_rotation() {
    let mut machine = Machine::with_clusters(&["east"]);
    publish(&mut machine, 1, &[1]);
    machine.accept(rotate(1, &[]));
    assert!(matches!(
        machine.reject(rotate(1, &[])),
        Rejection::RotationUnderWay { .. }
    ));

    publish(&mut machine, 2, &[1, 2]);
    for _ in 0..3 {
        confirm_all(&mut machine, &["east"]);
    }

    publish(&mut machine, 3, &[2]);
    confirm_all(&mut machine, &["east"]);
    assert_eq!(progress(&machine), None);
    assert!(matches!(
        machine.reject(rotate(1, &[])),
        Rejection::StaleBundle {
            given: 1,
            present: 3,
            ..
        }
    ));
}

#[test]
fn aborted_rotation_returns_to_the_old_ca() {
    for steps in 1..=2 {
        let mut machine = Machine::with_clusters(&BOTH);
        publish(&mut machine, 1, &[1]);
        publish(&mut machine, 2, &[1, 2]);
        for _ in 0..steps {
            confirm_all(&mut machine, &BOTH);
        }

        machine.accept(abort());
        assert_eq!(
            progress(&machine),
            Some((Step::Distributed, RotationTarget::Old)),
            "after {steps}"
        );

        // A retry is accepted.
        assert_eq!(machine.accept(abort()), []);

        confirm_all(&mut machine, &BOTH);
        confirm_all(&mut machine, &BOTH);
        assert_eq!(
            progress(&machine),
            Some((Step::Retiring, RotationTarget::Old))
        );

        assert!(matches!(
            machine.reject(abort()),
            Rejection::RotationTooFar { .. }
        ));

        publish(&mut machine, 3, &[1]);
        confirm_all(&mut machine, &BOTH);
        assert!(matches!(
            machine.reject(abort()),
            Rejection::NoRotation { .. }
        ));
    }
}

#[test]
fn rotation_skips_only_disconnected_clusters_on_request() {
    let mut machine = Machine::with_clusters(&["east", "west", "south"]);
    publish(&mut machine, 1, &[1]);
    publish(&mut machine, 2, &[1, 2]);
    assert_eq!(
        machine.reject(rotate(2, &["south"])),
        Rejection::ClusterAlive {
            cluster: cluster("south")
        }
    );

    machine.now = LEASE_MILLIS - 1;
    machine.accept(renew("east", 1));
    machine.accept(renew("west", 1));
    machine.now = LEASE_MILLIS;
    machine.accept(Command::ExpireLeases);
    confirm_all(&mut machine, &BOTH);

    assert_eq!(
        progress(&machine),
        Some((Step::Announced, RotationTarget::New)),
        "south may still serve traffic"
    );

    machine.accept(rotate(2, &["south"]));
    assert_eq!(
        progress(&machine),
        Some((Step::Distributed, RotationTarget::New))
    );

    // It reconnects and must confirm again.
    machine.accept(renew("south", 1));
    confirm_all(&mut machine, &BOTH);
    assert_eq!(
        progress(&machine),
        Some((Step::Distributed, RotationTarget::New))
    );

    confirm_all(&mut machine, &["south"]);
    assert_eq!(
        progress(&machine),
        Some((Step::Active, RotationTarget::New))
    );
}

#[test]
fn rotation_ends_if_the_owner_drops_a_ca_early() {
    let mut machine = Machine::with_clusters(&BOTH);
    publish(&mut machine, 1, &[1]);
    publish(&mut machine, 2, &[1, 2]);
    publish(&mut machine, 3, &[9]);
    assert_eq!(progress(&machine), None);
}

#[test]
fn bundle_lists_revocations_until_they_are_lifted() {
    let mut machine = Machine::with_clusters(&BOTH);
    publish(&mut machine, 1, &[1]);

    let what = Revoked::Identity("spiffe://east.lab/ns/demo/sa/echo".parse().unwrap());
    let revoke = |lifted| Command::Revoke {
        trust_domain: domain("east.lab"),
        what: what.clone(),
        lifted,
        by: ann(),
    };

    let revoked = |machine: &Machine| machine.state.bundles().next().unwrap().revoked;
    assert_eq!(
        machine.accept(revoke(false)),
        [ItemKey::Bundle(domain("east.lab"))]
    );
    assert_eq!(machine.accept(revoke(false)), []);
    assert_eq!(revoked(&machine), BTreeSet::from([what.clone()]));

    // The owner cannot change revocations.
    publish(&mut machine, 2, &[1]);
    assert_eq!(revoked(&machine), BTreeSet::from([what.clone()]));
    assert_eq!(
        machine.accept(revoke(true)),
        [ItemKey::Bundle(domain("east.lab"))]
    );
    assert_eq!(revoked(&machine), BTreeSet::new());
}

#[test]
fn removed_cluster_needs_a_new_token_to_join_again() {
    let mut machine = Machine::with_clusters(&BOTH);
    machine.accept(open("east", 1, 1, 1));
    publish_in(&mut machine, 1);
    machine.accept(put_in(1, 1, export("east", "echo", 1)));

    let vip = machine.state.vip(&service("echo")).copied();
    let remove = || Command::RemoveCluster {
        cluster: cluster("east"),
        by: ann(),
    };

    let token = |hash: u8| Command::CreateToken {
        hash: TokenHash([hash; 32]),
        cluster: cluster("east"),
        expires: UnixMillis(9_999),
        by: None,
    };

    let redeem = |hash: u8| Command::RedeemToken {
        hash: TokenHash([hash; 32]),
        cluster: cluster("east"),
        key: KeyHash([1; 32]),
    };
    machine.accept(token(1));

    let changed = machine.accept(remove());
    for key in [
        ItemKey::Cluster(cluster("east")),
        ItemKey::Bundle(domain("east.lab")),
    ] {
        assert!(changed.contains(&key), "{key:?}");
    }

    assert_eq!(
        (
            machine.state.exports().count(),
            machine.state.bundles().count()
        ),
        (0, 0)
    );

    assert_eq!(machine.state.vip(&service("echo")).copied(), vip);
    assert!(matches!(
        machine.reject(remove()),
        Rejection::UnknownCluster { .. }
    ));

    let removed = Rejection::ClusterRemoved {
        cluster: cluster("east"),
    };
    for command in [register("east", 1), open("east", 1, 2, 2), renew("east", 1)] {
        assert_eq!(machine.reject(command), removed);
    }

    assert_eq!(
        machine.reject(redeem(1)),
        Rejection::UnknownToken,
        "removed with the cluster"
    );

    machine.accept(token(2));
    machine.accept(redeem(2));

    // Session numbers continue, so that late commands are rejected.
    assert!(matches!(
        machine.reject(open("east", 1, 1, 3)),
        Rejection::Fenced { .. }
    ));

    machine.accept(open("east", 1, 2, 3));
    assert!(
        machine
            .state
            .removed_cluster(&cluster("east"))
            .is_some_and(|removed| removed.rejoined)
    );
}

fn publish_in(machine: &mut Machine, session: u64) {
    machine.accept(put_bundle_in(session, "east", bundle(1, &[1])));
}

fn ageing_machine() -> Machine {
    let mut machine = Machine::with_clusters(&BOTH);
    machine.accept(Command::RaiseCommandSet {
        to: crate::command::AGEING_COMMAND_SET,
    });
    publish(&mut machine, 1, &[1]);
    machine
}

#[test]
fn step_waits_for_a_disconnected_cluster_for_a_twelfth_of_the_lifetime() {
    const DAY: u64 = 86_400_000;
    let ca = |days: i64| crate::Lifetime {
        not_before: -3_600,
        not_after: days * 86_400,
    };
    let skip = || Command::SkipInRotation {
        cluster: cluster("east"),
        without: [cluster("west")].into(),
    };

    let mut machine = ageing_machine();
    publish(&mut machine, 2, &[1, 2]);
    confirm_all(&mut machine, &["east"]);
    assert!(matches!(
        machine.reject(skip()),
        Rejection::ClusterAlive { .. }
    ));

    machine.now = DAY;
    machine.accept(renew("east", 1));
    machine.accept(Command::ExpireLeases);
    let rotation = &machine.state.rotations()[&domain("east.lab")];
    let west = machine.state.cluster(&cluster("west")).unwrap();
    for (days, limit) in [(120, 10), (3_650, 30)] {
        assert!(!rotation.has_waited_enough(west, ca(days), UnixMillis(limit * DAY)));
        assert!(rotation.has_waited_enough(west, ca(days), UnixMillis((limit + 1) * DAY)));
    }

    machine.accept(skip());
    assert_eq!(
        progress(&machine),
        Some((Step::Distributed, RotationTarget::New))
    );
}

#[test]
fn rotation_forgets_the_revoked_certificates_of_the_old_ca() {
    let revoke = |what: &Revoked| Command::Revoke {
        trust_domain: domain("east.lab"),
        what: what.clone(),
        lifted: false,
        by: ann(),
    };
    let old = Revoked::Certificate("01".parse().unwrap());
    let new = Revoked::Certificate("02".parse().unwrap());
    let identity = Revoked::Identity("spiffe://east.lab/ns/demo/sa/web".parse().unwrap());

    let mut machine = ageing_machine();
    machine.accept(revoke(&old));
    machine.accept(revoke(&identity));
    publish(&mut machine, 2, &[1, 2]);
    machine.accept(revoke(&new));
    for _ in 0..3 {
        confirm_all(&mut machine, &BOTH);
    }
    publish(&mut machine, 3, &[2]);
    assert_eq!(machine.state.revoked()[&domain("east.lab")].len(), 3);

    confirm_all(&mut machine, &BOTH);
    assert_eq!(progress(&machine), None);
    assert_eq!(
        machine.state.revoked()[&domain("east.lab")],
        [identity, new].into()
    );
}

#[test]
fn catalog_forgets_the_cluster_that_was_removed_first() {
    let mut state = ageing_machine().state;
    assert!(!state.may_have_forgotten_removals());

    for number in 0..=MAX_REMOVED_CLUSTERS as u64 {
        let name = format!("ci-{number}");
        let remove = Command::RemoveCluster {
            cluster: cluster(&name),
            by: ann(),
        };
        let batch = Batch {
            at: UnixMillis(number),
            commands: vec![register(&name, 1), remove],
        };
        let applied = state.apply(Revision(100 + number), &batch);
        assert_eq!(applied.outcomes, [Ok(()), Ok(())]);
    }

    assert!(state.removed_cluster(&cluster("ci-0")).is_none());
    assert!(state.removed_cluster(&cluster("ci-1")).is_some());
    assert!(state.may_have_forgotten_removals());
    assert_eq!(
        state.decisions().iter().count(),
        MAX_REMOVED_CLUSTERS + BOTH.len()
    );
}
