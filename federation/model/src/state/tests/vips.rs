use super::*;

const KEEP: Command = Command::ReleaseUnusedVips { keep_ms: 1_000 };

fn vip(machine: &Machine, name: &str) -> Option<u8> {
    machine
        .state
        .vips()
        .find(|(id, _)| **id == service(name))
        .map(|(_, vip)| vip.v4.octets()[3])
}

/// A machine with room for two VIPs.
fn machine() -> Machine {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    let vips = VipRanges {
        v4: "10.0.0.0/30".parse().unwrap(),
        ..VipRanges::DEFAULT
    };
    machine.accept(Command::Configure { vips });
    machine.put(export("east", "a", 1));
    machine.put(export("east", "b", 1));
    machine
}

#[test]
fn service_that_returns_in_time_keeps_its_vip() {
    let mut machine = machine();
    machine.accept(remove("east", "a", 1));
    assert_eq!(machine.accept(KEEP), []);
    machine.now = 999;
    assert_eq!(machine.accept(KEEP), []);
    machine.put(export("west", "a", 1));
    machine.now = 5_000;
    assert_eq!(machine.accept(KEEP), []);
    assert_eq!(vip(&machine, "a"), Some(1));

    // The time starts again with each withdrawal.
    machine.accept(remove("west", "a", 1));
    assert_eq!(machine.accept(KEEP), []);
    assert_eq!(vip(&machine, "a"), Some(1));
}

#[test]
fn released_vip_is_reused_only_when_the_range_is_exhausted() {
    let mut machine = machine();
    machine.accept(remove("east", "a", 1));
    assert_eq!(
        machine.reject(put(1, export("east", "c", 1))),
        Rejection::VipsExhausted
    );

    machine.accept(KEEP);
    machine.now = 1_000;
    assert_eq!(machine.accept(KEEP), [ItemKey::Vip(service("a"))]);
    assert_eq!(vip(&machine, "a"), None);

    machine.put(export("east", "c", 1));
    assert_eq!((vip(&machine, "b"), vip(&machine, "c")), (Some(2), Some(1)));
    assert_eq!(
        machine.reject(put(1, export("east", "a", 2))),
        Rejection::VipsExhausted
    );
}

#[test]
fn exhausted_range_releases_only_the_oldest_unused_vip() {
    const DAY_MS: u64 = 86_400_000;

    let due = |machine: &Machine| {
        machine
            .state
            .early_vip_release(UnixMillis(machine.now), DAY_MS)
    };

    let mut machine = machine();
    assert_eq!(due(&machine), None, "all VIPs are in use");

    for (name, now) in [("b", 1_000), ("a", 2_000)] {
        machine.now = now;
        machine.accept(remove("east", name, 1));
        assert!(due(&machine).is_some());
        assert_eq!(
            machine.accept(Command::ReleaseUnusedVips { keep_ms: DAY_MS }),
            []
        );
    }

    machine.now = 3_000;
    let keep_ms = due(&machine).unwrap();
    assert_eq!(
        machine.accept(Command::ReleaseUnusedVips { keep_ms }),
        [ItemKey::Vip(service("b"))]
    );
    assert_eq!(due(&machine), None, "the reserve is available");

    machine.put(export("west", "c", 1));
    assert_eq!((vip(&machine, "a"), vip(&machine, "c")), (Some(1), Some(2)));
}

/// Servers of the previous release read the snapshots and must write the same ones.
#[test]
fn state_without_released_vips_is_stored_as_before() {
    let stored = serde_json::to_value(&machine().state).unwrap();
    assert!(stored.get("unused_vips").is_none() && stored.get("free_vips").is_none());
}

#[test]
fn provisional_vip_stays_and_is_not_assigned_again() {
    let mut machine = Machine::default();
    let vips = VipRanges {
        v4: "10.0.0.0/30".parse().unwrap(),
        ..VipRanges::DEFAULT
    };
    machine.accept(Command::Configure { vips });
    machine.accept(Command::RaiseCommandSet {
        to: crate::command::CLAIMS_COMMAND_SET,
    });

    let mut hello = registration("east", 1);
    hello.provisional_vips.insert(service("a"));
    machine.accept(Command::RegisterCluster(hello));
    machine.put(export("east", "a", 1));
    machine.put(export("east", "b", 1));

    assert_eq!([vip(&machine, "a"), vip(&machine, "b")], [Some(2), Some(1)]);
    assert_eq!(
        machine.reject(put(1, export("east", "c", 1))),
        Rejection::VipsExhausted
    );

    machine.accept(remove("east", "a", 1));
    machine.accept(Command::ReleaseUnusedVips { keep_ms: 0 });
    machine.put(export("east", "c", 1));
    assert_eq!(vip(&machine, "c"), Some(2));
}
