use std::collections::BTreeMap;

use agent_data_plane::{DEFAULT_CONNECT_TIMEOUT, TargetGroup, Via};
use federation_model::AppProtocol;
use proptest::prelude::*;

use super::*;

fn target(port: u16, weight: u32) -> Target {
    Target {
        address: SocketAddr::from(([127, 0, 0, 1], port)),
        weight,
        cluster: "east".parse().unwrap(),
        via: Via::Plain,
    }
}

fn listener(groups: &[&[(u16, u32)]]) -> EgressListener {
    let group = |targets: &&[(u16, u32)]| TargetGroup {
        targets: targets
            .iter()
            .map(|(port, weight)| target(*port, *weight))
            .collect(),
    };

    EgressListener {
        vip: vec![],
        listen_port: None,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        sticky: false,
        affinity_seconds: None,
        active_cluster: None,
        app: AppProtocol::Tcp,
        groups: groups.iter().map(group).collect::<Vec<_>>().into(),
    }
}

fn ports(order: &[&Target]) -> Vec<u16> {
    order.iter().map(|target| target.address.port()).collect()
}

/// A unique number for each call.
fn rand() -> u64 {
    static NEXT: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
}

fn at_random(random: u64) -> Choice {
    Choice::new(random, None)
}

fn healthy(_: &Target) -> TargetHealth {
    TargetHealth::Healthy
}

#[test]
fn ejected_targets_come_last_or_are_left_out() {
    let port = listener(&[&[(1, 1), (2, 100), (3, 100)], &[(4, 1), (5, 1)]]);
    let health = |target: &Target| match target.address.port() {
        1 => TargetHealth::RetryDue,
        2 | 5 => TargetHealth::LastResort,
        3 => TargetHealth::Unresponsive,
        _ => TargetHealth::Healthy,
    };

    for random in 0..50 {
        assert_eq!(
            ports(&targets(&port, at_random(random), 16, health)),
            [1, 4, 2, 5]
        );
        assert_eq!(
            ports(&targets(&port, at_random(random), 3, health)),
            [1, 4, 2]
        );
    }

    let no_response = |_: &Target| TargetHealth::Unresponsive;
    assert!(
        targets(&port, at_random(7), 16, no_response).is_empty(),
        "targets without a response are left out"
    );
}

#[test]
fn groups_are_tried_in_order() {
    let port = listener(&[&[(1, 1), (2, 1)], &[(3, 100)], &[(4, 1)]]);

    for random in 0..200 {
        let order = ports(&targets(&port, at_random(random), 16, healthy));
        assert_eq!(order.len(), 4);
        assert!(
            order[..2].contains(&1) && order[..2].contains(&2),
            "{order:?}"
        );
        assert_eq!(order[2..], [3, 4]);
    }
}

#[test]
fn limit_applies_to_all_groups_together() {
    let port = listener(&[&[(1, 1), (2, 1)], &[(3, 1), (4, 1)]]);
    assert_eq!(targets(&port, at_random(7), 3, healthy).len(), 3);
    assert_eq!(targets(&port, at_random(7), 0, healthy).len(), 0);
    assert_eq!(targets(&listener(&[]), at_random(7), 3, healthy).len(), 0);
}

#[test]
fn first_target_is_chosen_by_weight() {
    let port = listener(&[&[(1, 1), (2, 3), (3, 6)]]);
    let mut counts = BTreeMap::new();
    for random in 0..20_000_u64 {
        let first = ports(&targets(&port, at_random(random), 1, healthy))[0];
        *counts.entry(first).or_insert(0_u32) += 1;
    }

    for (port, expected) in [(1, 2_000), (2, 6_000), (3, 12_000)] {
        let found = counts[&port];
        assert!(
            found.abs_diff(expected) < 500,
            "{port}: {found}, not about {expected}"
        );
    }
}

#[test]
fn shares_of_a_spill_over_hold_for_connections_and_for_flows() {
    // 567:433 between three local endpoints and two gateways.
    let first = [(1, 378), (2, 378), (3, 378), (4, 433), (5, 433)];
    let port = listener(&[&first, &[(6, 1_000)]]);
    let flow = |number| Choice::Client(ClientKey::of_port(([10, 0, 0, 1], number).into()));
    let choices: [fn(u16) -> Choice; 2] = [|number| at_random(number.into()), flow];

    for choice in choices {
        let mut counts = BTreeMap::new();
        for number in 0..20_000 {
            *counts
                .entry(ports(&targets(&port, choice(number), 1, healthy))[0])
                .or_insert(0_u32) += 1;
        }

        assert_eq!(counts.len(), first.len());

        for (port, weight) in first {
            assert!(counts[&port].abs_diff(weight * 10) < 200, "{counts:?}");
        }
    }
}

#[test]
fn client_keeps_its_target_while_it_is_healthy() {
    let both = listener(&[&[(1, 1), (2, 1)], &[(3, 1)]]);

    for last in 0..50 {
        let client = ClientKey::of([10, 0, 0, last].into());
        let order = |port: &EgressListener, health: fn(&Target) -> TargetHealth| {
            ports(&targets(
                port,
                Choice::new(rand(), Some(client)),
                16,
                health,
            ))
        };

        let order_when_healthy = order(&both, healthy);
        assert_eq!((order_when_healthy.len(), order_when_healthy[2]), (3, 3));
        assert_eq!(
            order(&both, healthy),
            order_when_healthy,
            "independent of the random number"
        );

        let first_fails = |target: &Target| match target.address.port() {
            1 => TargetHealth::Unresponsive,
            _ => TargetHealth::Healthy,
        };
        assert_eq!(order(&both, first_fails), [2, 3]);

        let all = (1..=9)
            .map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
            .collect();
        let endpoint = || endpoints(&all, Choice::new(rand(), Some(client)), 1);
        assert_eq!(endpoint(), endpoint());
    }
}

#[test]
fn endpoints_are_equally_likely_at_every_position() {
    let all: BTreeSet<SocketAddr> = (1..=5)
        .map(|port| SocketAddr::from(([127, 0, 0, 1], port)))
        .collect();

    let mut counts = BTreeMap::new();
    for random in 0..20_000_u64 {
        for (rank, endpoint) in endpoints(&all, at_random(random), 3).iter().enumerate() {
            *counts.entry((rank, endpoint.port())).or_insert(0_u32) += 1;
        }
    }

    assert_eq!(counts.len(), 15);

    for (key, found) in counts {
        assert!(
            found.abs_diff(4_000) < 400,
            "{key:?}: {found}, not about 4000"
        );
    }
}

proptest! {
    #[test]
    fn targets_are_not_repeated(weights in proptest::collection::vec(0_u32.., 0..12), random: u64, limit in 0_usize..16) {
        let listed: Vec<(u16, u32)> = (1..).zip(weights.iter().copied()).collect();
        let port = listener(&[&listed]);
        let order = ports(&targets(&port, at_random(random), limit, healthy));
        let unique: BTreeSet<_> = order.iter().collect();
        prop_assert_eq!(unique.len(), order.len());
        prop_assert_eq!(order.len(), limit.min(weights.len()));
        prop_assert_eq!(ports(&targets(&port, at_random(random), limit, healthy)), order);
    }

    #[test]
    fn endpoints_are_not_repeated(count in 0_u16..40, random: u64, limit in 0_usize..50) {
        let all: BTreeSet<SocketAddr> = (1..=count).map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect();
        let sample = endpoints(&all, at_random(random), limit);
        let unique: BTreeSet<_> = sample.iter().collect();
        prop_assert_eq!(unique.len(), sample.len());
        prop_assert_eq!(sample.len(), limit.min(all.len()));
        prop_assert!(sample.iter().all(|endpoint| all.contains(endpoint)));
    }
}
