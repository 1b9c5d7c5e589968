use super::*;
use crate::ClusterId;

const NOW: UnixMillis = UnixMillis(1_000_500);

fn counter(limit: &str) -> Counter {
    Counter::new(limit, "", 1_000, NOW)
}

fn allowed(counts: &mut ClusterCounts, limits: &[(Counter, u64, bool)]) -> usize {
    let results = std::iter::repeat_with(|| counts.count("demo", limits, NOW));
    results
        .take(100)
        .take_while(|counted| *counted == Counted::Allowed)
        .count()
}

#[test]
fn counters_differ_by_limit_client_and_interval() {
    let of =
        |limit, client, interval, now| Counter::new(limit, client, interval, UnixMillis(now)).id;
    let first = of("a", "b", 1_000, 5_000);
    assert_eq!(first, of("a", "b", 1_000, 5_999));

    for other in [
        of("ab", "", 1_000, 5_000),
        of("a", "b", 2_000, 5_000),
        of("a", "b", 1_000, 6_000),
    ] {
        assert_ne!(first, other);
    }

    assert_eq!(counter("a").ends, UnixMillis(1_001_000));
}

#[test]
fn refused_requests_use_up_no_other_limit() {
    let mut counts = ClusterCounts::default();
    let [a, b] = [counter("a"), counter("b")];
    assert_eq!(allowed(&mut counts, &[(a, 2, false), (b, 5, false)]), 2);
    assert_eq!(
        counts.count("demo", &[(a, 2, false)], NOW),
        Counted::Refused(a.ends)
    );

    assert_eq!(allowed(&mut counts, &[(b, 5, false)]), 3);
    assert_eq!(
        counts.count(
            "demo",
            &[(Counter::new("a", "", 1_000, a.ends), 2, false)],
            a.ends
        ),
        Counted::Allowed
    );
}

#[test]
fn too_many_counters_are_refused_until_old_ones_end() {
    let mut counts = ClusterCounts::default();
    for client in 0..MAX_COUNTERS {
        let counter = Counter::new("a", &client.to_string(), 1_000, NOW);
        assert_eq!(
            counts.count("demo", &[(counter, 1, false)], NOW),
            Counted::Allowed
        );
    }

    assert_eq!(
        counts.count("demo", &[(counter("b"), 1, false)], NOW),
        Counted::Full
    );

    let later = counter("b").ends;
    assert_eq!(
        counts.count(
            "demo",
            &[(Counter::new("b", "", 1_000, later), 1, false)],
            later
        ),
        Counted::Allowed
    );
}

#[test]
fn clusters_share_a_limit_through_the_servers() {
    let clusters: [ClusterId; 2] = ["east", "west"].map(|id| id.parse().unwrap());
    let [mut east, mut west] = [ClusterCounts::default(), ClusterCounts::default()];
    let mut server = ClustersetCounts::default();
    let limit = counter("a");
    for _ in 0..3 {
        assert_eq!(
            east.count("demo", &[(limit, 5, true), (counter("b"), 5, false)], NOW),
            Counted::Allowed
        );
    }
    let sent = east.take_unsent();
    assert_eq!(
        sent,
        [RequestCount {
            counter: limit,
            requests: 3
        }],
        "the other limit is not shared"
    );
    assert!(server.record(&clusters[0], sent[0], NOW));
    assert!(
        !server.record(
            &clusters[0],
            RequestCount {
                requests: 2,
                ..sent[0]
            },
            NOW
        ),
        "it is older"
    );
    assert_eq!(server.of_others(&clusters[0], &mut 0), []);
    west.learn(server.of_others(&clusters[1], &mut 0));
    assert_eq!(allowed(&mut west, &[(limit, 5, true)]), 2);

    let mut seen = server.last_change();
    assert_eq!(server.of_others(&clusters[0], &mut seen), []);
    west.take_unsent();
    west.resend();
    for count in west.take_unsent() {
        server.record(&clusters[1], count, NOW);
    }
    assert_eq!(
        server.of_others(&clusters[0], &mut seen),
        [RequestCount {
            counter: limit,
            requests: 2
        }]
    );
    assert_eq!(seen, server.last_change());
}

#[test]
fn servers_forget_ended_intervals_and_refuse_those_too_far_away() {
    let mut server = ClustersetCounts::default();
    let cluster = "east".parse().unwrap();
    let count = RequestCount {
        counter: counter("a"),
        requests: 1,
    };
    assert!(server.record(&cluster, count, NOW));
    assert!(!server.record(&cluster, count, count.counter.ends));

    let mut seen = 0;
    assert_eq!(server.of_others(&"west".parse().unwrap(), &mut seen), []);
    assert_eq!(
        seen,
        server.last_change(),
        "a reader would ask for the ended interval forever"
    );

    let ends = NOW.plus(10 * MAX_INTERVAL_MS);
    let distant = RequestCount {
        counter: Counter {
            ends,
            ..count.counter
        },
        requests: 1,
    };
    assert!(!server.record(&cluster, distant, NOW));
}

/// Different counters, which end after those of [`counter`].
fn many(number: usize) -> impl Iterator<Item = RequestCount> {
    (0..number as u128).map(|id| RequestCount {
        counter: Counter {
            id: id.to_be_bytes(),
            ends: NOW.plus(60_000),
        },
        requests: 1,
    })
}

#[test]
fn namespaces_get_equal_shares_of_the_counters() {
    let mut counts = ClusterCounts::default();
    let mut new = many(3 * MAX_COUNTERS);
    let mut fill = |counts: &mut ClusterCounts, namespace| {
        let results = new
            .by_ref()
            .map(|new| counts.count(namespace, &[(new.counter, 1, false)], NOW));
        results
            .take_while(|counted| *counted == Counted::Allowed)
            .count()
    };

    assert_eq!(fill(&mut counts, "many"), MAX_COUNTERS);
    assert_eq!(allowed(&mut counts, &[(counter("a"), 2, false)]), 2);
    assert_eq!(fill(&mut counts, "many"), 0);
    assert_eq!(fill(&mut counts, "more"), MAX_COUNTERS / 2 - 1);
    assert_eq!(
        counts.count("demo", &[(counter("a"), 2, false)], NOW),
        Counted::Refused(counter("a").ends)
    );
}

#[test]
fn repeated_limit_in_one_request_takes_one_counter() {
    let mut counts = ClusterCounts::default();
    assert_eq!(
        counts.count("many", &vec![(counter("a"), 1, false); MAX_COUNTERS], NOW),
        Counted::Allowed
    );
    assert_eq!(
        counts.count("many", &[(counter("b"), 1, false)], NOW),
        Counted::Allowed
    );
}

#[test]
fn counters_of_other_clusters_displace_no_local_or_newer_counter() {
    let mut counts = ClusterCounts::default();
    let [a, b] = [counter("a"), counter("b")];
    counts.learn([RequestCount {
        counter: a,
        requests: 1,
    }]);
    assert_eq!(counts.count("demo", &[(a, 5, true)], NOW), Counted::Allowed);

    counts.learn(many(cluster::MAX_FOREIGN + 1));
    counts.learn([RequestCount {
        counter: b,
        requests: 4,
    }]);
    assert_eq!(
        [a, b].map(|counter| allowed(&mut counts, &[(counter, 5, true)])),
        [3, 1]
    );
}

#[test]
fn server_evicts_the_stalest_counter_of_a_full_cluster() {
    let [east, west]: [ClusterId; 2] = ["east", "west"].map(|id| id.parse().unwrap());
    let mut server = ClustersetCounts::default();
    let first = many(1).next().unwrap();
    server.record(&west, first, NOW);

    for count in many(MAX_COUNTERS) {
        server.record(&east, count, NOW);
    }

    let new = RequestCount {
        counter: counter("a"),
        requests: 1,
    };

    assert!(server.record(&east, new, NOW));
    assert_eq!(server.of(&east, new.counter), Some(new));
    assert_eq!(
        [&east, &west].map(|cluster| server.of(cluster, first.counter)),
        [None, Some(first)]
    );
}
