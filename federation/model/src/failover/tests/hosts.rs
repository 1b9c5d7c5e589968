//! The DNS answers for global hosts.

use super::*;
use crate::global_host::{HostGrant, IngressHost};
use crate::item::Item;
use crate::testing::parse;

const NEAREST: [HostGrant; 3] = [HostGrant {
    priority: 0,
    weight: None,
}; 3];

/// `east`, `south` and `west` publish `*.example.com`, and have these grants for it.
fn routing(grants: [HostGrant; 3]) -> Routing {
    let mut routing = Routing::default();
    for (id, grant) in ["east", "south", "west"].into_iter().zip(grants) {
        let ingress = IngressHost {
            addresses: [parse("192.0.2.1")].into(),
            alias: None,
            is_ready: true,
        };

        let ingress_hosts = [(parse("*.example.com"), ingress)].into();
        let host_grants = [(parse("*.example.com"), grant)].into();

        routing.view.upsert(Item::Cluster(Cluster {
            ingress_hosts,
            host_grants,
            ..testing::cluster(id)
        }));
    }

    routing
        .after(&parse("rtt(east,west)=80ms, rtt(east,south)=200ms"))
        .unwrap()
}

fn cluster<'a>(routing: &'a mut Routing, id: &str) -> &'a mut Cluster {
    routing
        .view
        .clusters
        .get_mut(&parse::<ClusterId>(id))
        .unwrap()
}

fn stop_ingress(routing: &mut Routing, id: &str) {
    cluster(routing, id)
        .ingress_hosts
        .values_mut()
        .for_each(|host| host.is_ready = false);
}

/// The answers of the name server in `east`.
fn answers(routing: &Routing, are_leases_current: bool) -> String {
    let evidence = HostEvidence {
        are_leases_frozen: !are_leases_current,
        ..HostEvidence::default()
    };
    answers_with(routing, &evidence)
}

fn rank(routing: &Routing, evidence: &HostEvidence) -> Vec<HostTarget> {
    routing
        .caller(&parse("east"), &NO_LOADS)
        .rank_host(&parse("www.example.com"), evidence)
}

fn answers_with(routing: &Routing, evidence: &HostEvidence) -> String {
    let targets = rank(routing, evidence);
    let used = targets.iter().filter(|target| target.share > 0);
    Vec::from_iter(used.map(|target| format!("{} {}", target.cluster, target.share))).join(", ")
}

#[test]
fn answers_follow_distance_order_and_weights() {
    let ordered = [2, 0, 1].map(|priority| HostGrant {
        priority,
        weight: None,
    });
    let weighted = [2, 1, 1].map(|weight| HostGrant {
        priority: 0,
        weight: Some(weight),
    });

    for (grants, expected) in [
        (NEAREST, "east 1000"),
        (ordered, "south 1000"),
        (weighted, "east 500, south 250, west 250"),
    ] {
        assert_eq!(answers(&routing(grants), true), expected);
    }
}

#[test]
fn answers_follow_drains_and_health_and_are_never_empty() {
    let mut routing = routing(NEAREST);
    cluster(&mut routing, "east").traffic = Traffic::percent(40);
    assert_eq!(answers(&routing, true), "east 400, west 600");

    cluster(&mut routing, "east").traffic = Traffic::NONE;
    for (stopped, expected) in [
        ("west", "south 1000"),
        ("south", "east 1000"),
        ("east", "east 334, west 333, south 333"),
    ] {
        stop_ingress(&mut routing, stopped);
        assert_eq!(answers(&routing, true), expected, "{stopped}");
    }
}

#[test]
fn cluster_is_removed_only_if_probes_fail_and_no_lease_contradicts_them() {
    let mut healthy = routing(NEAREST);
    stop_ingress(&mut healthy, "east");

    let mut cut = healthy.after(&parse("cut(east,west)")).unwrap();
    assert_eq!(
        [answers(&cut, true), answers(&cut, false)],
        ["west 1000", "south 1000"]
    );

    for routing in [&mut healthy, &mut cut] {
        cluster(routing, "west").lease = Lease::Expired { at: UnixMillis(1) };
    }

    // A gateway that answers probes says nothing about the ingress, but an agent does.
    let answering = HostEvidence {
        answering: [parse("west")].into(),
        ..HostEvidence::default()
    };
    assert_eq!(
        [answers(&healthy, true), answers(&cut, true)],
        ["south 1000", "south 1000"]
    );
    assert_eq!(answers_with(&healthy, &answering), "west 1000");
}

#[test]
fn recovered_host_gets_its_answers_back_in_steps() {
    let healthy = routing(NEAREST);
    let mut failed = healthy.clone();
    stop_ingress(&mut failed, "east");

    let mut evidence = HostEvidence::default();
    for routing in [&healthy, &failed, &healthy] {
        evidence.observe(
            &parse("www.example.com"),
            &rank(routing, &evidence),
            routing.now,
        );
    }

    let after = |seconds: u64| {
        answers_with(
            &Routing {
                now: healthy.now.plus(seconds * 1_000),
                ..healthy.clone()
            },
            &evidence,
        )
    };
    assert_eq!(
        [after(29), after(42), after(60)],
        ["west 1000", "east 500, west 500", "east 1000"]
    );
}

#[test]
fn specific_grant_excludes_the_clusters_of_a_wildcard() {
    let mut routing = routing(NEAREST);
    cluster(&mut routing, "south")
        .host_grants
        .insert(parse("www.example.com"), HostGrant::default());
    stop_ingress(&mut routing, "south");
    assert_eq!(answers(&routing, true), "south 1000");
    cluster(&mut routing, "south").ingress_hosts.clear();
    assert_eq!(answers(&routing, true), "");
}
