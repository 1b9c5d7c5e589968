//! Steps of the clusterset's clock.

use super::*;
use crate::command::AGEING_COMMAND_SET;
use crate::drain::{DrainOptions, DrainScope, Traffic};
use crate::recovery::Recovery;
use crate::token::TokenHash;

const START: u64 = 1_800_000_000_000;
const HOUR: u64 = 3_600_000;
const YEAR: i64 = 365 * 24 * 3_600_000;

fn machine() -> Machine {
    let mut machine = Machine {
        now: START,
        ..Machine::default()
    };
    machine.accept(Command::RaiseCommandSet {
        to: AGEING_COMMAND_SET,
    });
    machine.accept(register("east", 1));
    machine.accept(register("west", 1));
    machine
}

fn step(machine: &mut Machine, by_ms: i64) {
    let from_offset_ms = machine.state.clock_offset_ms();
    machine.accept(Command::StepClock {
        from_offset_ms,
        by_ms,
    });
}

/// A server starts with a clock that is a year ahead.
fn start_in_the_future(machine: &mut Machine) {
    machine.now += YEAR.unsigned_abs();
    machine.accept(renew("east", 1));
}

fn drain_west_for_an_hour(machine: &mut Machine) {
    machine.accept(Command::StartDrain {
        cluster: cluster("west"),
        scope: DrainScope::Cluster,
        to: Traffic::NONE,
        duration_ms: 0,
        options: DrainOptions {
            expires_after_ms: Some(HOUR),
            ..DrainOptions::default()
        },
        checked_at: None,
        by: crate::Operator::from_certificate("ann"),
    });
}

fn west_after(machine: &mut Machine, millis: u64) -> Traffic {
    machine.now += millis;
    machine.accept(renew("east", 1));
    machine.state.cluster(&cluster("west")).unwrap().traffic
}

#[test]
fn step_back_outlasts_older_entries_and_its_own_repetition() {
    let mut machine = machine();
    let command = Command::StepClock {
        from_offset_ms: 0,
        by_ms: -YEAR,
    };

    machine.accept(command.clone());
    machine.accept(command);
    machine.now += 5;
    machine.accept(renew("east", 1));

    assert_eq!(machine.state.now(), UnixMillis(START + 5).shifted(-YEAR));
    let steps = machine
        .state
        .audit()
        .after(0)
        .filter(|it| it.change.subject() == "by -31536000 s");
    assert_eq!(steps.count(), 1);
}

#[test]
fn steps_end_no_lease_and_no_drain() {
    for by_ms in [YEAR, -YEAR] {
        let mut machine = machine();
        drain_west_for_an_hour(&mut machine);

        step(&mut machine, by_ms);
        assert_eq!(machine.accept(Command::ExpireLeases), []);
        assert_eq!(west_after(&mut machine, HOUR - 1), Traffic::NONE);
        assert_eq!(west_after(&mut machine, 1), Traffic::ALL);

        let expired = machine.accept(Command::ExpireLeases);
        assert_eq!(expired, [ItemKey::Cluster(cluster("west"))]);
    }
}

#[test]
fn drain_that_a_wrong_start_has_ended_resumes() {
    let mut machine = machine();
    drain_west_for_an_hour(&mut machine);
    start_in_the_future(&mut machine);
    assert_eq!(west_after(&mut machine, 0), Traffic::ALL);

    step(&mut machine, -YEAR);
    assert_eq!(west_after(&mut machine, HOUR - 1), Traffic::NONE);
    assert_eq!(west_after(&mut machine, 1), Traffic::ALL);
}

#[test]
fn no_step_prolongs_a_join_token() {
    for (by_ms, remaining_ms) in [(YEAR, 0), (-YEAR, HOUR)] {
        let mut machine = machine();
        let hash = TokenHash([1; 32]);
        machine.accept(Command::CreateToken {
            hash,
            cluster: cluster("south"),
            expires: UnixMillis(START + HOUR),
            by: None,
        });

        step(&mut machine, by_ms);
        let expires = machine.state.token(&hash).unwrap().expires;
        assert_eq!(expires.since(machine.state.now()), remaining_ms);
    }
}

#[test]
fn exports_keep_their_order_and_their_ramp_up_after_a_step_back() {
    let with_ready = |generation, ready| Export {
        localities: vec![testing::locality(ready, 1)],
        ..export("west", "web", generation)
    };
    let mut machine = machine();
    start_in_the_future(&mut machine);
    for (generation, ready) in [(1, 1), (2, 0), (3, 1)] {
        machine.put(with_ready(generation, ready));
    }

    step(&mut machine, -YEAR);
    machine.put(export("east", "web", 1));

    let of = |name| {
        machine
            .state
            .export(&service("web"), &cluster(name))
            .unwrap()
    };
    assert!(of("west").first_seen < of("east").first_seen);
    assert_eq!(
        of("west").recovery,
        Recovery::Recovered {
            since: UnixMillis(START)
        }
    );
}
