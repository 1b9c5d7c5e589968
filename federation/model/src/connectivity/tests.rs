use super::*;
use crate::testing::{self, parse};

/// `old` was stored without a connectivity. `shop` and `depot` share a network, in which `depot` has a private
/// address.
fn clusters() -> SharedMap<ClusterId, Cluster> {
    let mut depot = Cluster {
        network: parse("shop"),
        ..testing::behind_nat("depot", &["west", "gone"])
    };
    depot.connectivity.get_or_insert_default().private_gateways =
        vec![testing::gateway("10.0.0.1:15443")];

    let all = [
        testing::cluster("old"),
        testing::with_relays("east", &[]),
        testing::with_relays("west", &["south"]),
        testing::relay("south"),
        testing::behind_nat("shop", &["south"]),
        testing::behind_nat("factory", &["south"]),
        depot,
    ];

    all.into_iter()
        .map(|cluster| (cluster.id.clone(), cluster))
        .collect()
}

#[test]
fn paths_follow_inbound_addresses_and_the_consent_of_both_sides() {
    let clusters = clusters();
    let cluster = |id: &str| clusters.get(&parse(id)).unwrap();

    for (caller, exporter, expected) in [
        ("east", "west", "direct, relay south"),
        ("west", "east", "direct"),
        ("south", "west", "direct"),
        ("east", "shop", "reverse, relay south"),
        ("south", "shop", "reverse"),
        ("factory", "shop", "relay south"),
        ("shop", "east", "direct"),
        // Neither of its relays has agreed.
        ("factory", "depot", ""),
        ("shop", "depot", "direct"),
        ("old", "west", "direct"),
        ("old", "shop", ""),
        ("shop", "old", "direct"),
    ] {
        let paths = cluster(exporter).paths_from(cluster(caller), &clusters);
        let found: Vec<String> = paths.iter().map(ToString::to_string).collect();
        assert_eq!(found.join(", "), expected, "from {caller} to {exporter}");
    }
}

#[test]
fn reverse_sessions_lead_to_relays_and_to_callers_that_cannot_connect() {
    let clusters = clusters();

    for (id, expected) in [
        ("east", ""),
        ("west", "south"),
        ("shop", "depot east south west"),
    ] {
        let own = clusters.get(&parse(id)).unwrap();
        let others = clusters
            .values()
            .filter(|other| own.opens_reverse_sessions_to(other));

        assert_eq!(
            others
                .map(|other| other.id.as_str())
                .collect::<Vec<_>>()
                .join(" "),
            expected,
            "{id}"
        );
    }
}

#[test]
fn only_current_clusters_of_the_same_network_dial_private_addresses() {
    let [public, private] =
        ["192.0.2.1:15443", "10.0.0.1:15443"].map(|at| vec![testing::gateway(at)]);
    let mut west = Cluster {
        gateways: public.clone(),
        ..testing::with_relays("west", &[])
    };

    west.connectivity
        .get_or_insert_default()
        .private_gateways
        .clone_from(&private);

    let in_west = |cluster| Cluster {
        network: parse("west"),
        ..cluster
    };

    for (caller, expected) in [
        (in_west(testing::with_relays("east", &[])), &private),
        (testing::with_relays("east", &[]), &public),
        (in_west(testing::cluster("old")), &public),
    ] {
        assert_eq!(west.gateways_for(&caller), Some(expected.as_slice()));
    }
}
