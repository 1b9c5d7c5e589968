//! Drains of clusters and gateways.

use std::net::SocketAddr;

use super::*;
use crate::drain::{Drain, DrainOptions, Traffic};
use crate::global_host::HostGrant;
use crate::testing::parse;

fn drain(name: &str, percent: u8, duration_ms: u64, force: bool) -> Command {
    let by = crate::Operator::from_certificate("ann");
    Command::Drain {
        cluster: cluster(name),
        to: Traffic::percent(percent),
        duration_ms,
        force,
        by,
    }
}

fn traffic(machine: &Machine, name: &str) -> u8 {
    machine.state.cluster(&cluster(name)).unwrap().traffic.get()
}

#[test]
fn traffic_changes_with_the_time_of_any_log_entry() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    machine.now = 1_000;
    assert_eq!(
        machine.accept(drain("west", 0, 10_000, false)),
        [],
        "no change at the start"
    );

    let west = ItemKey::Cluster(cluster("west"));

    // Time, remaining traffic, whether the cluster is reported as changed.
    for (now, remaining, is_change) in [
        (1_400, 100, false),
        (1_500, 95, true),
        (1_600, 95, false),
        (6_000, 50, true),
        (99_000, 0, true),
    ] {
        machine.now = now;
        let changed = machine.apply(renew("east", 1)).changed;
        assert_eq!(
            (traffic(&machine, "west"), changed.contains(&west)),
            (remaining, is_change),
            "{now}"
        );
    }

    // A registration does not end the drain.
    machine.accept(register("west", 1));
    assert_eq!(traffic(&machine, "west"), 0);

    machine.accept(drain("west", 100, 0, false));
    assert_eq!(
        (traffic(&machine, "west"), machine.state.drains().len()),
        (100, 0)
    );
}

#[test]
fn undrain_starts_from_the_present_traffic() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    machine.accept(drain("west", 0, 10_000, false));
    machine.now += 6_000;
    machine.accept(drain("west", 100, 10_000, false));

    let undrain = Drain::new(
        machine.state.now(),
        10_000,
        Traffic::percent(40),
        Traffic::ALL,
    );

    assert_eq!(machine.state.drains()[&cluster("west")], undrain);
    assert_eq!(traffic(&machine, "west"), 40);
}

#[test]
fn last_exporter_is_drained_only_with_force() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    for (exporter, name) in [("west", "echo"), ("west", "shop"), ("east", "shop")] {
        machine.put(export(exporter, name, 1));
    }

    let last_exporter = Rejection::LastExporter {
        cluster: cluster("west"),
        services: 1,
        first: service("echo"),
    };
    assert_eq!(machine.reject(drain("west", 0, 0, false)), last_exporter);

    machine.accept(drain("west", 0, 0, true));

    // Now east is the last exporter of shop, because west is drained.
    let last_exporter = Rejection::LastExporter {
        cluster: cluster("east"),
        services: 1,
        first: service("shop"),
    };
    assert_eq!(machine.reject(drain("east", 0, 0, false)), last_exporter);

    let unknown = Rejection::UnknownCluster {
        cluster: cluster("south"),
    };
    assert_eq!(machine.reject(drain("south", 0, 0, true)), unknown);
}

fn at(last: u8) -> SocketAddr {
    ([192, 0, 2, last], 15443).into()
}

fn drain_gateway(name: &str, last: u8, percent: u8, duration_ms: u64) -> Command {
    let to = Traffic::percent(percent);
    let by = crate::Operator::from_certificate("ann");
    Command::DrainGateway {
        cluster: cluster(name),
        gateway: at(last),
        to,
        duration_ms,
        by,
    }
}

#[test]
fn gateway_is_drained_while_another_one_remains() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    let register_gateways = |gateways: &[u8]| {
        let gateways = gateways
            .iter()
            .map(|last| testing::gateway(&at(*last).to_string()))
            .collect();
        Command::RegisterCluster(Registration {
            gateways,
            ..registration("west", 1)
        })
    };
    machine.accept(register_gateways(&[1, 2]));
    let traffic = |machine: &Machine| {
        let west = machine.state.cluster(&cluster("west")).unwrap();
        west.gateway_traffic
            .iter()
            .map(|(at, traffic)| (at.to_string(), traffic.get()))
            .collect::<Vec<_>>()
    };
    let first = |percent| vec![(at(1).to_string(), percent)];

    machine.now = 1_000;
    machine.accept(drain_gateway("west", 1, 0, 10_000));
    machine.now = 6_000;
    machine.accept(renew("east", 1));
    assert_eq!(traffic(&machine), first(50));
    let last = Rejection::LastGateway {
        cluster: cluster("west"),
        gateway: at(2),
    };
    assert_eq!(machine.reject(drain_gateway("west", 2, 0, 0)), last);
    let unknown = Rejection::UnknownGateway {
        cluster: cluster("west"),
        gateway: at(3),
    };
    assert_eq!(machine.reject(drain_gateway("west", 3, 0, 0)), unknown);

    // The gateway is replaced and returns at the same address.
    machine.accept(register_gateways(&[2]));
    machine.now = 20_000;
    machine.accept(renew("east", 1));
    assert_eq!(traffic(&machine), []);
    machine.accept(register_gateways(&[1, 2]));
    assert_eq!(traffic(&machine), first(0));
    machine.accept(drain_gateway("west", 1, 100, 0));
    assert_eq!(traffic(&machine), []);
}

#[test]
fn drain_needs_force_if_a_caller_has_no_path_to_the_other_exporters() {
    let mut machine = Machine::with_clusters(&["east", "shop", "west"]);
    let upgrade = |machine: &mut Machine, upgraded: Cluster| {
        let mut registration = registration(upgraded.id.as_str(), 1);
        registration.connectivity = upgraded.connectivity;
        machine.accept(Command::RegisterCluster(registration));
    };

    upgrade(&mut machine, testing::behind_nat("shop", &[]));
    upgrade(&mut machine, testing::with_relays("west", &[]));
    for exporter in ["shop", "west"] {
        machine.put(export(exporter, "echo", 1));
    }

    assert!(matches!(
        machine.reject(drain("west", 0, 0, false)),
        Rejection::LastExporter { .. }
    ));

    upgrade(&mut machine, testing::with_relays("east", &[]));
    machine.accept(drain("west", 0, 0, false));
}

/// A full drain of a part of `west` within a second.
fn start_drain(scope: &str, options: DrainOptions, checked_at: Option<u64>) -> Command {
    let scope = parse(scope);
    let by = crate::Operator::from_certificate("ann");
    Command::StartDrain {
        cluster: cluster("west"),
        scope,
        to: Traffic::NONE,
        duration_ms: 1_000,
        options,
        checked_at,
        by,
    }
}

#[test]
fn drain_closes_connections_and_expires_in_each_scope() {
    let options = DrainOptions {
        expires_after_ms: Some(5_000),
        close_after_ms: Some(2_000),
        ..DrainOptions::default()
    };

    for scope in ["*", "demo/echo", "zone=a"] {
        let mut machine = Machine::with_clusters(&["east", "west"]);
        machine.now = 1_000;
        machine.accept(start_drain(scope, options, None));

        for (now, expected) in [
            (1_500, (50, 0)),
            (3_999, (0, 0)),
            (4_000, (0, 1)),
            (6_500, (50, 0)),
            (7_000, (100, 0)),
        ] {
            machine.now = now;
            machine.accept(register("west", 1));
            let west = machine.state.cluster(&cluster("west")).unwrap();
            assert_eq!(
                (west.traffic_in(&parse(scope)).get(), west.closing.len()),
                expected,
                "{scope} at {now}"
            );
        }

        assert_eq!(machine.state.all_drains().count(), 0);
        assert!(
            machine
                .state
                .cluster(&cluster("west"))
                .unwrap()
                .partial_traffic
                .is_empty()
        );
    }
}

#[test]
fn drain_is_rejected_if_another_has_started_since_its_check() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    let checked_at = Some(machine.state.drain_sequence());
    machine.accept(start_drain("zone=a", DrainOptions::default(), checked_at));
    assert_eq!(
        machine.reject(start_drain("zone=b", DrainOptions::default(), checked_at)),
        Rejection::DrainsChanged
    );
}

#[test]
fn abort_returns_the_traffic_of_only_the_drain_that_it_names() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    machine.accept(start_drain("*", DrainOptions::default(), None));

    let started_at = machine.state.now();
    let abort = |started_at| Command::AbortDrain {
        cluster: cluster("west"),
        scope: parse("*"),
        started_at,
        service: service("echo"),
        failed_share: 125,
    };

    machine.now += 2_000;
    machine.accept(renew("east", 1));
    assert_eq!(
        machine.reject(abort(started_at.plus(1))),
        Rejection::NoDrain {
            cluster: cluster("west")
        }
    );
    assert_eq!(traffic(&machine, "west"), 0);

    machine.accept(abort(started_at));
    assert_eq!(
        (
            traffic(&machine, "west"),
            machine.state.all_drains().count()
        ),
        (100, 0)
    );

    assert_eq!(
        machine
            .state
            .audit()
            .before(u64::MAX)
            .next()
            .unwrap()
            .change
            .action(),
        "drain_aborted"
    );
}

#[test]
fn grant_replaces_the_earlier_ones_and_survives_a_registration() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    let grant = |name: &str| Command::GrantHost {
        host: parse("www.example.com"),
        grants: [(cluster(name), HostGrant::default())].into(),
        by: crate::Operator::from_certificate("ann"),
    };

    machine.accept(grant("east"));
    assert_eq!(machine.accept(grant("west")).len(), 2);
    assert_eq!(
        machine.reject(grant("south")),
        Rejection::UnknownCluster {
            cluster: cluster("south")
        }
    );

    machine.accept(register("west", 1));
    assert_eq!(
        Vec::from_iter(machine.state.clusters().map(|it| it.host_grants.len())),
        [0, 1]
    );
}
