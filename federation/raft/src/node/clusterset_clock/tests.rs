use federation_model::cluster::LEASE_MILLIS;
use federation_model::command::Registration;
use federation_model::testing;
use federation_model::{Batch, ClusterId, Command, Revision, State};
use proptest::prelude::*;

use super::*;

const HOUR: i64 = 3_600_000;
/// Any date, in milliseconds since the Unix epoch.
const DAY: u64 = 1_800_000_000_000;

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn at(millis: u64) -> UnixMillis {
    UnixMillis(DAY + millis)
}

#[test]
fn first_batch_uses_the_wall_clock() {
    let mut clock = ClustersetClock::default();
    assert_eq!(clock.read(secs(5), at(0)), at(0));
    assert_eq!(clock.next_batch_time(secs(5), at(0)), at(0));
    assert_eq!(clock.read(secs(7), at(9_999_999)), at(2_000));
}

#[test]
fn wall_clock_jump_changes_time_by_a_thousandth() {
    let hour = HOUR.unsigned_abs();
    for (wall, expected) in [
        (at(10_000), 10_000),
        (at(10_000 + hour), 10_010),
        (UnixMillis(at(10_000).0 - hour), 9_990),
        (at(10_003), 10_003),
        (UnixMillis(0), 9_990),
        (UnixMillis(u64::MAX), 10_010),
    ] {
        let mut clock = ClustersetClock::default();
        clock.next_batch_time(secs(0), at(0));
        assert_eq!(
            clock.next_batch_time(secs(10), wall),
            at(expected),
            "{wall}"
        );
    }
}

#[test]
fn small_steps_follow_the_wall_clock_like_a_large_one() {
    let mut clock = ClustersetClock::default();
    clock.next_batch_time(secs(0), at(0));
    for step in 1..=100_000_u64 {
        clock.next_batch_time(Duration::from_micros(step * 100), at(HOUR.unsigned_abs()));
    }
    assert_eq!(clock.read(secs(10), at(0)), at(10_010));
}

#[test]
fn new_leader_continues_from_the_last_batch() {
    for wall in [at(0), UnixMillis(0), at(HOUR.unsigned_abs())] {
        let mut clock = ClustersetClock::default();
        clock.observe(at(0), secs(100), BatchSource::Live);
        assert_eq!(clock.read(secs(103), wall), at(3_000));
        let stamped = clock.next_batch_time(secs(103), wall);
        assert!((at(2_997)..=at(3_003)).contains(&stamped), "{stamped}");
    }
}

#[test]
fn restart_of_all_servers_uses_the_wall_clock_but_not_before_the_log() {
    for (wall, expected) in [(at(60_000), at(60_000)), (at(0), at(5_000))] {
        let mut clock = ClustersetClock::default();
        clock.observe(at(5_000), secs(0), BatchSource::Replayed);
        assert_eq!(clock.read(secs(1), wall), expected);
        assert_eq!(clock.next_batch_time(secs(1), wall), expected);
    }

    // A live batch from another server is more reliable than the wall clock.
    let mut clock = ClustersetClock::default();
    clock.observe(at(5_000), secs(0), BatchSource::Replayed);
    clock.observe(at(6_000), secs(1), BatchSource::Live);
    assert_eq!(clock.read(secs(2), at(HOUR.unsigned_abs())), at(7_000));
}

#[test]
fn own_batches_do_not_slow_the_leaders_clock() {
    let mut clock = ClustersetClock::default();
    let first = clock.next_batch_time(secs(0), at(0));

    for second in 1..=60 {
        // Each batch is applied half a second after its time was taken.
        clock.observe(
            first,
            secs(second) - Duration::from_millis(500),
            BatchSource::Live,
        );
        let wall = at(second * 1_000);
        assert_eq!(clock.next_batch_time(secs(second), wall), wall);
    }
}

#[test]
fn repeated_batch_time_does_not_slow_the_clock() {
    let mut clock = ClustersetClock::default();
    clock.observe(at(0), secs(1), BatchSource::Live);
    // From a leader that received the previous batch one second late.
    clock.observe(at(0), secs(2), BatchSource::Live);
    assert_eq!(clock.read(secs(3), at(0)), at(2_000));
}

/// An event at one of three servers.
#[derive(Debug, Clone)]
enum Event {
    Nothing,
    WallJumps(usize, i64),
    Leads(usize),
}

fn event() -> impl Strategy<Value = (u64, Event)> {
    let event = prop_oneof![
        4 => Just(Event::Nothing),
        2 => (0..3_usize, prop_oneof![Just(HOUR), Just(-HOUR), -5_000..5_000_i64])
            .prop_map(|(server, by)| Event::WallJumps(server, by)),
        1 => (0..3_usize).prop_map(Event::Leads),
    ];
    (100..3_000_u64, event)
}

proptest! {
    /// A cluster renews its lease with every batch, at most three seconds after the previous one.
    /// Leaders change, and each expires leases once it has led for the length of a lease. Followers
    /// apply batches up to a second late.
    #[test]
    fn leases_survive_clock_jumps_and_time_never_decreases(
        events in proptest::collection::vec((event(), 0..1_000_u64), 1..400),
        offsets in [-HOUR..HOUR, -HOUR..HOUR, -HOUR..HOUR],
    ) {
        let cluster: ClusterId = "east".parse().unwrap();
        let instance: federation_model::InstanceId = "0".repeat(32).parse().unwrap();
        let register = Command::RegisterCluster(Registration { instance: instance.clone(), ..testing::registration(cluster.as_str(), 1) });
        let mut clocks: [ClustersetClock; 3] = Default::default();
        let mut walls = offsets;
        let mut state = State::default();
        let mut revision = 0;
        let mut now = 0_u64;
        let mut leader = 0_usize;
        let mut leads_since = 0_u64;
        let mut last = None;
        for ((passed, event), late) in events {
            now += passed;
            match event {
                Event::Nothing => {}
                Event::WallJumps(server, by) => walls[server] += by,
                Event::Leads(server) if server == leader => {}
                Event::Leads(server) => (leader, leads_since) = (server, now),
            }
            let wall = UnixMillis(DAY.saturating_add_signed(walls[leader]) + now);
            let stamped = clocks[leader].next_batch_time(Duration::from_millis(now), wall);
            if let Some((before, then)) = last {
                prop_assert!(stamped >= before);
                let gone = stamped.since(before);
                // A delay counts at most twice: when it occurs and when it is corrected.
                prop_assert!(gone <= (now - then) + (now - then) / 1_000 + 1_001, "{gone} in {}", now - then);
            }
            last = Some((stamped, now));
            let first = if revision == 0 { register.clone() } else {
                Command::RenewLease { cluster: cluster.clone(), instance: instance.clone() }
            };
            let mut commands = vec![first];
            if now - leads_since >= LEASE_MILLIS {
                // Before the renewal, as if it had arrived too late for this entry.
                commands.insert(0, Command::ExpireLeases);
            }
            revision += 1;
            state.apply(Revision(revision), &Batch { at: stamped, commands });
            prop_assert!(state.cluster(&cluster).unwrap().lease.is_held());
            let held = state.next_lease_due();
            prop_assert!(held > Some(stamped));
            for clock in &mut clocks {
                clock.observe(stamped, Duration::from_millis(now + late), BatchSource::Live);
            }
        }
    }
}
