use super::*;

fn fenced(present: u64) -> Rejection {
    Rejection::Fenced {
        cluster: cluster("east"),
        present: SessionNumber(present),
    }
}

fn stale(given: u64, present: u64) -> Rejection {
    let given = Generation(given);
    let present = Generation(present);
    Rejection::StaleGeneration {
        service: service("echo"),
        given,
        present,
    }
}

fn bundle(sequence: u64) -> Bundle {
    Bundle::new(domain("east.lab"), Vec::new(), sequence, 60)
}

#[test]
fn new_session_fences_the_previous_one() {
    let mut machine = Machine::default();
    machine.accept(open("east", 1, 1, 11));
    machine.accept(put_in(1, 1, export("east", "echo", 1)));
    machine.accept(open("east", 1, 2, 12));
    assert_eq!(
        machine.reject(put_in(1, 1, export("east", "echo", 9))),
        fenced(2)
    );

    assert_eq!(machine.reject(remove_in(1, "east", "echo", 9)), fenced(2));
    assert_eq!(
        machine.reject(put_bundle_in(1, "east", bundle(1))),
        fenced(2)
    );

    machine.accept(put_in(2, 1, export("east", "echo", 2)));
    machine.accept(put_bundle_in(2, "east", bundle(2)));
    machine.accept(remove_in(2, "east", "echo", 3));
}

#[test]
fn session_number_belongs_to_one_stream() {
    let mut machine = Machine::default();
    machine.accept(open("east", 1, 3, 11));

    for (session, stream) in [(3, 12), (2, 11), (2, 12), (0, 11)] {
        assert_eq!(
            machine.reject(open("east", 1, session, stream)),
            fenced(3),
            "{session} {stream}"
        );
    }

    machine.accept(put_in(3, 1, export("east", "echo", 1)));
    machine.accept(remove_in(3, "east", "echo", 2));

    // The stream can register again. Withdrawals stay recorded.
    let moved = Registration {
        region: Some("eu".parse().unwrap()),
        ..registration("east", 1)
    };
    let session = SessionNumber(3);
    let stream = StreamId(11);

    machine.accept(Command::OpenSession {
        session,
        stream,
        registration_seq: 1,
        registration: moved.clone(),
    });

    assert_eq!(machine.accept(open("east", 1, 3, 11)), []);
    assert_eq!(
        machine.state.cluster(&cluster("east")).unwrap().region,
        moved.region
    );
    assert_eq!(
        machine.reject(put_in(3, 1, export("east", "echo", 1))),
        stale(1, 2)
    );
}

#[test]
fn other_agent_opens_a_session_after_the_lease_expired() {
    let mut machine = Machine::default();
    machine.accept(open("east", 1, 1, 11));
    assert!(matches!(
        machine.reject(open("east", 2, 2, 21)),
        Rejection::LeaseHeld { .. }
    ));

    machine.now = LEASE_MILLIS;
    machine.accept(Command::ExpireLeases);

    // The same agent can renew an expired lease in its session.
    machine.accept(renew("east", 1));
    machine.accept(put_in(1, 1, export("east", "echo", 1)));
    machine.now = 2 * LEASE_MILLIS;
    machine.accept(Command::ExpireLeases);
    machine.accept(open("east", 2, 2, 21));
    machine.now = 3 * LEASE_MILLIS;
    machine.accept(Command::ExpireLeases);

    // The lease is free, but commands of the first agent are still rejected.
    assert_eq!(machine.reject(renew("east", 1)), fenced(2));
    assert_eq!(
        machine.reject(put_in(1, 1, export("east", "echo", 5))),
        fenced(2)
    );
    assert_eq!(machine.reject(open("east", 1, 2, 12)), fenced(2));

    machine.accept(renew("east", 2));
}

#[test]
fn late_export_does_not_undo_a_withdrawal() {
    let mut machine = Machine::default();
    machine.accept(open("east", 1, 1, 11));
    machine.accept(put_in(1, 1, export("east", "echo", 1)));
    machine.accept(remove_in(1, "east", "echo", 2));

    for late in [1, 2] {
        assert_eq!(
            machine.reject(put_in(1, 1, export("east", "echo", late))),
            stale(late, 2)
        );
    }

    machine.accept(put_in(1, 1, export("east", "echo", 3)));

    // The withdrawal arrives before the export.
    machine.accept(remove_in(1, "east", "other", 7));
    assert!(matches!(
        machine.reject(put_in(1, 1, export("east", "other", 6))),
        Rejection::StaleGeneration { .. }
    ));

    // A new session starts without withdrawals.
    machine.accept(remove_in(1, "east", "echo", 4));
    machine.accept(open("east", 1, 2, 12));
    machine.accept(put_in(2, 1, export("east", "echo", 3)));
}

#[test]
fn opening_a_session_reports_only_visible_changes() {
    let mut machine = Machine::default();
    assert_eq!(
        machine.accept(open("east", 1, 1, 11)),
        [ItemKey::Cluster(cluster("east"))]
    );
    assert_eq!(machine.accept(open("east", 1, 2, 12)), []);

    machine.now = LEASE_MILLIS;
    machine.accept(Command::ExpireLeases);
    assert_eq!(
        machine.accept(open("east", 2, 3, 21)),
        [ItemKey::Cluster(cluster("east"))]
    );
}

#[test]
fn data_from_before_sessions_is_accepted() {
    let mut old_put = serde_json::to_value(put(1, export("east", "echo", 1))).unwrap();
    old_put["PutExport"]
        .as_object_mut()
        .unwrap()
        .remove("session")
        .unwrap();

    let mut machine = Machine::default();
    machine.accept(register("east", 1));
    machine.accept(serde_json::from_value(old_put.clone()).unwrap());

    let mut old_state = serde_json::to_value(&machine.state).unwrap();
    old_state
        .as_object_mut()
        .unwrap()
        .remove("sessions")
        .unwrap();

    machine.state = serde_json::from_value(old_state).unwrap();
    machine.accept(open("east", 1, 1, 11));
    assert_eq!(
        machine.reject(serde_json::from_value(old_put).unwrap()),
        fenced(1)
    );
    assert_eq!(machine.reject(register("east", 1)), fenced(1));
}
