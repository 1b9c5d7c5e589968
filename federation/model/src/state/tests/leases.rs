use super::*;
use crate::cluster::{Lease, MAX_GATEWAYS};

fn lease(machine: &Machine, name: &str) -> Lease {
    machine.state.cluster(&cluster(name)).unwrap().lease.clone()
}

fn held(agent: u8, until: u64) -> Lease {
    Lease::Held {
        instance: instance(agent),
        until: UnixMillis(until),
    }
}

#[test]
fn registration_takes_the_lease() {
    let mut machine = Machine {
        now: 100,
        ..Machine::default()
    };
    assert_eq!(
        machine.accept(register("east", 1)),
        [ItemKey::Cluster(cluster("east"))]
    );

    assert_eq!(lease(&machine, "east"), held(1, 100 + LEASE_MILLIS));
    assert_eq!(
        machine.state.next_lease_due(),
        Some(UnixMillis(100 + LEASE_MILLIS))
    );
}

#[test]
fn second_registration_replaces_the_first() {
    let mut machine = Machine::with_clusters(&["east"]);
    let moved = Registration {
        region: Some("eu".parse().unwrap()),
        ..registration("east", 1)
    };

    assert_eq!(
        machine.accept(Command::RegisterCluster(moved.clone())),
        [ItemKey::Cluster(cluster("east"))]
    );
    assert_eq!(
        machine.state.cluster(&cluster("east")).unwrap().region,
        moved.region
    );
}

#[test]
fn second_agent_is_rejected_until_the_lease_expires() {
    let mut machine = Machine::with_clusters(&["east"]);
    let bundle = Bundle::new(domain("east.lab"), Vec::new(), 1, 60);
    let session = SessionNumber(0);

    let commands = [
        register("east", 2),
        renew("east", 2),
        put(2, export("east", "echo", 1)),
        Command::RemoveExport {
            cluster: cluster("east"),
            instance: instance(2),
            session,
            service: service("echo"),
            generation: Generation(1),
        },
        Command::PutBundle {
            cluster: cluster("east"),
            instance: instance(2),
            session,
            bundle,
        },
    ];

    let rejection = Rejection::LeaseHeld {
        cluster: cluster("east"),
        until: UnixMillis(LEASE_MILLIS),
    };

    for command in commands {
        assert_eq!(machine.reject(command), rejection);
    }

    // Only a log entry expires a lease, so that all servers agree.
    machine.now = LEASE_MILLIS;
    assert_eq!(machine.reject(register("east", 2)), rejection);

    machine.accept(Command::ExpireLeases);
    machine.accept(register("east", 2));
    assert_eq!(lease(&machine, "east"), held(2, 2 * LEASE_MILLIS));
    assert!(matches!(
        machine.reject(renew("east", 1)),
        Rejection::LeaseHeld { .. }
    ));
}

#[test]
fn only_due_leases_expire_and_exports_remain() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.put(export("east", "echo", 1));
    machine.now = 1;
    machine.accept(register("west", 1));
    machine.now = LEASE_MILLIS - 1;
    assert_eq!(machine.accept(Command::ExpireLeases), []);

    machine.now = LEASE_MILLIS;
    assert_eq!(
        machine.accept(Command::ExpireLeases),
        [ItemKey::Cluster(cluster("east"))]
    );

    assert_eq!(
        lease(&machine, "east"),
        Lease::Expired {
            at: UnixMillis(LEASE_MILLIS)
        }
    );
    assert_eq!(lease(&machine, "west"), held(1, LEASE_MILLIS + 1));
    assert_eq!(machine.state.exports().count(), 1);

    // An expired lease does not change again.
    assert_eq!(machine.accept(Command::ExpireLeases), []);
}

#[test]
fn renewal_is_reported_only_after_an_expiry() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.now = 3_000;
    assert_eq!(machine.accept(renew("east", 1)), []);
    assert_eq!(lease(&machine, "east"), held(1, 3_000 + LEASE_MILLIS));

    machine.now = 60_000;
    machine.accept(Command::ExpireLeases);
    assert_eq!(machine.state.next_lease_due(), None);
    assert_eq!(
        machine.accept(renew("east", 1)),
        [ItemKey::Cluster(cluster("east"))]
    );
    assert_eq!(lease(&machine, "east"), held(1, 60_000 + LEASE_MILLIS));
}

#[test]
fn leader_with_slow_clock_does_not_shorten_leases() {
    for renewal in [renew("east", 1), register("east", 1)] {
        let mut machine = Machine {
            now: 5_000,
            ..Machine::default()
        };
        machine.accept(register("east", 1));
        machine.now = 2_000;
        machine.accept(renewal);
        assert_eq!(lease(&machine, "east"), held(1, 5_000 + LEASE_MILLIS));
    }
}

#[test]
fn time_never_goes_back() {
    let mut machine = Machine {
        now: 5_000,
        ..Machine::with_clusters(&["east"])
    };
    machine.accept(Command::ExpireLeases);
    machine.now = 2_000;
    machine.put(export("east", "echo", 1));

    let export = machine
        .state
        .export(&service("echo"), &cluster("east"))
        .unwrap();
    assert_eq!(
        (export.first_seen, machine.state.now()),
        (UnixMillis(5_000), UnixMillis(5_000))
    );

    // An old state without a time starts at zero.
    let mut old = serde_json::to_value(&machine.state).unwrap();
    old.as_object_mut().unwrap().remove("now");
    let old: State = serde_json::from_value(old).unwrap();
    assert_eq!(old.now(), UnixMillis(0));
}

#[test]
fn unregistered_cluster_is_rejected() {
    let mut machine = Machine::default();
    let unknown = Rejection::UnknownCluster {
        cluster: cluster("east"),
    };

    for command in [
        renew("east", 1),
        put(1, export("east", "echo", 1)),
        remove("east", "echo", 1),
    ] {
        assert_eq!(machine.reject(command), unknown);
    }
}

#[test]
fn number_of_gateways_is_limited() {
    let gateway = testing::gateway("127.0.0.1:15443");
    let with = |count| {
        let gateways = vec![gateway.clone(); count];
        Command::RegisterCluster(Registration {
            gateways,
            ..registration("east", 1)
        })
    };

    let mut machine = Machine::default();
    machine.accept(with(MAX_GATEWAYS));

    let rejection = machine.reject(with(MAX_GATEWAYS + 1));
    assert_eq!(
        rejection,
        Rejection::TooMany {
            what: "gateways".to_owned(),
            given: 65,
            max: 64
        }
    );
}

#[test]
fn rejected_command_does_not_affect_the_batch() {
    let mut state = State::default();
    let commands = vec![
        register("east", 1),
        renew("west", 1),
        put(1, export("east", "echo", 1)),
    ];

    let applied = state.apply(
        Revision(7),
        &Batch {
            at: UnixMillis(1),
            commands,
        },
    );

    let rejection = Err(Rejection::UnknownCluster {
        cluster: cluster("west"),
    });
    assert_eq!(applied.outcomes, [Ok(()), rejection, Ok(())]);
    assert_eq!(state.revision(), Revision(7));

    assert_eq!(
        applied.changed,
        [
            ItemKey::Cluster(cluster("east")),
            ItemKey::Vip(service("echo")),
            ItemKey::Export(service("echo"), cluster("east")),
        ]
    );
}
