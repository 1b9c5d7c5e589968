use std::sync::Arc;

use std::time::Duration;

use federation_model::link::{LinkMeasurement, Percentiles};
use federation_model::testing::{self, parse};
use federation_model::{Item, UnixMillis};

use super::*;
use crate::json::typed;

fn view(clusters: impl IntoIterator<Item = Cluster>) -> FederationView {
    let mut view = FederationView::default();
    for cluster in clusters {
        view.upsert(Item::Cluster(cluster));
    }
    view
}

/// The link after these probes.
fn link(answers: &[bool]) -> Link {
    let p50 = Duration::from_millis(20);
    let update = |link: Option<Link>, &reachable: &bool| {
        let round_trip = if reachable {
            Some(Percentiles {
                p50,
                p90: p50,
                p99: p50,
            })
        } else {
            None
        };

        let measured = LinkMeasurement {
            reachable,
            round_trip,
            ..LinkMeasurement::default()
        };
        Some(Link::update(link.as_ref(), &measured, UnixMillis(1)))
    };

    answers.iter().fold(None, update).unwrap()
}

fn observe(others: &[&str], links: &[(&str, &str, &Link)]) -> Observation {
    let shop = Cluster {
        gateways: vec![testing::gateway("10.0.0.5:15443")],
        ..testing::cluster("shop")
    };

    let view = view(
        others
            .iter()
            .map(|name| testing::cluster(name))
            .chain([shop]),
    );

    let mut catalog = CatalogView {
        view,
        ..CatalogView::default()
    };

    for (from, to, link) in links {
        Arc::make_mut(catalog.failover_inputs.entry(parse(from)).or_default())
            .links
            .insert(parse(to), (*link).clone());
    }

    Observation::new(&parse("shop"), &catalog)
}

#[test]
fn cluster_needs_no_inbound_only_if_it_reaches_others_and_was_never_reached() {
    let up = &link(&[true]);
    let down = &link(&[false]);
    let lost = &link(&[true, false]);
    let relayed = &Link {
        relays: vec![parse("west")],
        ..up.clone()
    };

    let one_way =
        "shop has reached east, but no cluster has reached its gateways at 10.0.0.5:15443";
    let out = ("shop", "east", up);
    let one_way = Observation::OneWay(one_way.to_owned());

    for (links, expected) in [
        (vec![out, ("east", "shop", down)], &one_way),
        (vec![out, ("east", "shop", relayed)], &one_way),
        (
            vec![out, ("east", "shop", down), ("west", "shop", up)],
            &Observation::Reachable,
        ),
        (vec![out, ("east", "shop", lost)], &Observation::Reachable),
        (vec![out], &Observation::Unclear),
        (
            vec![("shop", "east", down), ("east", "shop", down)],
            &Observation::Unclear,
        ),
    ] {
        assert_eq!(&observe(&["east", "west"], &links), expected, "{links:?}");
    }

    assert_eq!(observe(&[], &[]), Observation::Reachable);

    let catalog = CatalogView {
        view: view([testing::cluster("shop")]),
        ..CatalogView::default()
    };

    assert!(matches!(
        Observation::new(&parse("shop"), &catalog),
        Observation::NoAddress(_)
    ));
    assert_eq!(
        Observation::new(&parse("plant"), &catalog),
        Observation::Unclear
    );
}

#[test]
fn values_about_the_inbound_address_prevent_the_detection() {
    assert!(may_detect(&typed(
        &json!({"connectivity": {"relays": ["east"]}, "gateway": {"service": {"type": "NodePort"}}})
    )));

    for values in [
        json!({"connectivity": {"inbound": true}}),
        json!({"connectivity": {"relay": true}}),
        json!({"connectivity": {"privateGateways": ["10.0.0.5:15443"]}}),
        json!({"agent": {"gateways": [{"address": "198.51.100.7:443"}]}}),
    ] {
        assert!(!may_detect(&typed(&values)), "{values}");
    }
}

#[test]
fn only_the_load_balancer_of_a_controller_gets_more_time() {
    let status = json!({"conditions": [{"type": "Ready", "status": "True"}], "addresses": [{"address": "10.0.0.5"}]});
    let facts = Facts::new(vec![json!({"kind": "Node", "status": status})]).unwrap();
    let cleanup = json!(["service.kubernetes.io/load-balancer-cleanup"]);

    for (kind, finalizers, ingress, expected) in [
        ("LoadBalancer", &cleanup, json!([]), true),
        (
            "LoadBalancer",
            &cleanup,
            json!([{"hostname": "lb.example"}]),
            true,
        ),
        ("LoadBalancer", &cleanup, json!([{"ip": "10.0.0.5"}]), false),
        ("LoadBalancer", &json!([]), json!([]), false),
        ("NodePort", &cleanup, json!([]), false),
    ] {
        let status = json!({"loadBalancer": {"ingress": ingress}});
        let service = json!({"metadata": {"finalizers": finalizers}, "spec": {"type": kind}, "status": status});
        assert_eq!(
            may_be_starting(&typed(&service), &facts),
            expected,
            "{service}"
        );
    }
}

#[test]
fn relay_that_does_not_relay_gives_a_warning() {
    let view = view([
        testing::relay("east"),
        testing::with_relays("west", &[]),
        testing::behind_nat("plant", &[]),
    ]);

    let values = json!({"connectivity": {"relays": ["east", "shop", "west", "plant", "typo"]}});
    let warnings = unusable_relays(&parse("shop"), &typed(&values), &view);

    let expected = [
        "west has not opted in",
        "plant has no inbound",
        "typo is not in",
    ];

    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
    assert!(
        warnings
            .iter()
            .zip(expected)
            .all(|(it, text)| it.cause().contains(text)),
        "{warnings:?}"
    );
}

#[test]
fn member_keeps_the_address_of_its_load_balancer() {
    let balancer: [Service; 1] = [typed(
        &json!({"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}),
    )];
    let keeps = |is_member, services| {
        without_inbound(is_member, services)["connectivity"]["keepServiceType"] == true
    };

    assert_eq!(
        [
            keeps(true, &balancer),
            keeps(false, &balancer),
            keeps(true, &[])
        ],
        [true, false, false]
    );
}
