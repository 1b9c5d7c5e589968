use proptest::prelude::*;

use super::*;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[test]
fn one_connection_at_a_time_retries_with_back_off() {
    let mut target = FailedTarget::new(Failure::NoResponse, ms(0));

    let mut retries = Vec::new();
    for now in (0..30_000).map(ms) {
        if target.health(now) == TargetHealth::RetryDue {
            retries.push(now);
            target.begin_retry(now);
            assert!(
                target.health(now) > TargetHealth::RetryDue,
                "others do not retry"
            );
            target.record_failure(Failure::NoResponse, now);
        }
    }

    let pauses: Vec<Duration> = retries.windows(2).map(|pair| pair[1] - pair[0]).collect();
    assert_eq!(
        pauses[..5],
        [ms(500), ms(1_000), ms(2_000), ms(4_000), ms(5_000)]
    );
    assert!(
        pauses[5..].iter().all(|pause| *pause == ms(5_000)),
        "{pauses:?}"
    );
}

#[test]
fn recovered_target_gets_traffic_unless_it_fails_repeatedly() {
    let mut target = FailedTarget::new(Failure::Refused, ms(0));
    assert_eq!(target.health(ms(1)), TargetHealth::LastResort);
    assert_eq!(target.failure(), Some((Failure::Refused, ms(0))));

    target.record_success(ms(2));
    assert_eq!(
        (target.health(ms(2)), target.failure()),
        (TargetHealth::Healthy, None)
    );

    // The second ejection ends at once as well.
    target.record_failure(Failure::Refused, ms(10));
    target.record_success(ms(20));
    assert_eq!(target.health(ms(20)), TargetHealth::Healthy);

    // The third one has a minimum time.
    target.record_failure(Failure::Refused, ms(30));
    target.record_success(ms(40));
    assert_eq!(target.health(ms(2_029)), TargetHealth::LastResort);
    assert_eq!(target.health(ms(2_030)), TargetHealth::RetryDue);

    target.record_success(ms(2_031));
    assert_eq!(target.health(ms(2_031)), TargetHealth::Healthy);
    assert!(!target.is_outdated(ms(2_031)) && target.is_outdated(ms(2_031) + MEMORY));
}

#[test]
fn short_stall_leaves_a_target_as_last_resort() {
    let mut target = FailedTarget::new(Failure::NoResponse, ms(0));
    assert_eq!(target.health(ms(1)), TargetHealth::LastResort);

    target.record_failure(Failure::NoResponse, UNRESPONSIVE_AFTER);
    assert_eq!(
        target.health(UNRESPONSIVE_AFTER),
        TargetHealth::Unresponsive
    );

    // The third ejection outlasts a success, but the target is usable.
    for at in [4_000, 5_000] {
        target.record_success(ms(at));
        target.record_failure(Failure::NoResponse, ms(at + 1));
    }

    target.record_success(ms(5_002));
    assert_eq!(target.health(ms(5_003)), TargetHealth::LastResort);
}

proptest! {
    #[test]
    fn unstable_target_rarely_gets_traffic(
        steps in proptest::collection::vec((1_u64..3_000, any::<bool>()), 1..2_000),
    ) {
        let mut target = FailedTarget::new(Failure::Refused, ms(0));
        let mut now = ms(0);
        let mut returns = 0_u64;
        let mut good = false;
        for (after, works) in steps {
            now += ms(after);
            if works { target.record_success(now) } else { target.record_failure(Failure::Refused, now) }
            let is_good = target.health(now) == TargetHealth::Healthy;
            prop_assert!(works || !is_good, "a target gets traffic right after a failure");
            returns += u64::from(is_good && !good);
            good = is_good;
        }
        // Two at once, then after 2, 4, 8, 16 and 32 seconds, then one per minute.
        let most = 8 + now.as_secs() / 60;
        prop_assert!(returns <= most, "{returns} returns in {now:?}");
    }
}

#[test]
fn slow_connections_cause_no_minimum_ejection() {
    let mut target = FailedTarget::new(Failure::Slow, ms(0));
    for at in (1_000..20_000).step_by(1_000) {
        target.record_success(ms(at));
        assert_eq!(target.health(ms(at)), TargetHealth::Healthy);
        target.record_failure(Failure::Slow, ms(at + 900));
        assert_eq!(target.health(ms(at + 900)), TargetHealth::LastResort);
    }
}

#[test]
fn outage_is_certain_after_two_refusals_or_three_seconds() {
    let certain = |target: &FailedTarget, now| {
        let outage = target.outage(ms(now))?;
        Some((
            outage.is_certain_for_endpoint(),
            outage.is_certain_for_gateway(),
        ))
    };

    let mut refusing = FailedTarget::new(Failure::Refused, ms(0));
    assert_eq!(certain(&refusing, 60_000), Some((false, false)));
    refusing.record_failure(Failure::Refused, ms(10));
    assert_eq!(certain(&refusing, 10), Some((true, false)));
    assert_eq!(certain(&refusing, 3_000), Some((true, true)));
    refusing.record_success(ms(3_000));
    assert_eq!(certain(&refusing, 3_000), None);

    let mut silent = FailedTarget::new(Failure::NoResponse, ms(0));
    silent.record_failure(Failure::NoResponse, ms(1_000));
    assert_eq!(certain(&silent, 1_000), Some((false, false)));
    assert_eq!(certain(&silent, 3_000), Some((true, true)));
}
