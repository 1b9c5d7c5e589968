//! What `clusters`, `explain`, `failover simulate` and `drain` do with clusters behind NAT, and
//! with relays.

use std::sync::Arc;

use federation_cli::catalog::CatalogView;
use federation_cli::failure::Kind;
use federation_cli::output::Report;
use federation_cli::verbs::explain::{self, Explanation, Outcome, PathState};
use federation_cli::verbs::{clusters, drain, simulate};
use federation_model::failover::scenario::Scenario;
use federation_model::testing::{self, parse};
use federation_model::{Cluster, FederationView, Item};

/// `shop` has no inbound address, and shares its network with `depot`. `south` relays for `shop`
/// and `west`, which export a service each.
fn catalog() -> CatalogView {
    let public = |cluster, address| Cluster {
        gateways: vec![testing::gateway(address)],
        ..cluster
    };

    let private = |mut cluster: Cluster, address| {
        cluster
            .connectivity
            .get_or_insert_default()
            .private_gateways = vec![testing::gateway(address)];
        cluster
    };

    let mut view = FederationView::default();

    for cluster in [
        private(
            Cluster {
                network: parse("shop"),
                ..testing::behind_nat("depot", &[])
            },
            "10.0.0.6:15443",
        ),
        public(testing::with_relays("east", &[]), "192.0.2.1:15443"),
        private(testing::behind_nat("shop", &["south"]), "10.0.0.5:15443"),
        public(testing::relay("south"), "192.0.2.3:15443"),
        private(
            public(testing::with_relays("west", &["south"]), "192.0.2.4:15443"),
            "10.0.0.6:15443",
        ),
    ] {
        view.upsert(Item::Cluster(cluster));
    }

    for (cluster, service) in [("shop", "demo/till"), ("west", "demo/echo")] {
        view.upsert(Item::Export(Arc::new(testing::export(cluster, service))));
    }

    let throughput = [
        ((parse("east"), parse("west")), 18_000),
        ((parse("west"), parse("east")), 500_000),
    ];

    let catalog = CatalogView {
        view,
        throughput: throughput.into(),
        ..CatalogView::default()
    };

    after(
        catalog,
        "rtt(east,west)=27ms, rtt(east,south)=12ms, rtt(south,west)=27ms",
    )
}

fn after(catalog: CatalogView, events: &str) -> CatalogView {
    let scenario: Scenario = parse(events);
    let (view, failover_inputs) = scenario
        .apply(&catalog.view, &catalog.failover_inputs)
        .unwrap();

    CatalogView {
        view,
        failover_inputs,
        ..catalog
    }
}

fn explain(catalog: &CatalogView, service: &str, from: &str) -> Explanation {
    explain::report(catalog, catalog, &parse(service), &parse(from))
}

#[test]
fn clusters_shows_inbound_addresses_relays_and_private_gateways() {
    let report = clusters::report(&catalog());
    let shop = serde_json::to_string_pretty(&report.clusters[2]).unwrap();
    insta::assert_snapshot!("clusters", format!("{}\n{shop}", report.to_text()));
}

#[test]
fn explain_shows_each_path_with_its_addresses_and_figures() {
    let healthy = catalog();
    let cut = after(catalog(), "cut(east,west)");
    let reports = [
        explain(&healthy, "demo/echo", "east"),
        explain(&healthy, "demo/till", "east"),
        explain(&healthy, "demo/till", "depot"),
        explain(&cut, "demo/echo", "east"),
    ];

    assert!(
        reports
            .iter()
            .all(|report| report.outcome == Outcome::Reachable)
    );

    let tables = reports
        .each_ref()
        .map(|report| report.to_text().rsplit_once("\n\n").unwrap().1.to_owned());
    let route = serde_json::to_string_pretty(&reports[3].ports[0].order[0]).unwrap();
    insta::assert_snapshot!("explain", format!("{}\n{route}", tables.join("\n")));
}

#[test]
fn explain_offers_no_unreachable_relay_as_standby() {
    for cut in ["cut(east,south)", "cut(west,south)"] {
        let report = explain(&after(catalog(), cut), "demo/echo", "east");
        let states = Vec::from_iter(report.ports[0].order[0].paths.iter().map(|row| row.state));
        assert_eq!(states, [PathState::Active, PathState::Down], "{cut}");
    }
}

#[test]
fn explain_fails_between_two_clusters_behind_nat_without_a_relay() {
    let mut catalog = catalog();
    let plant = testing::behind_nat("plant", &[]);
    catalog.view.upsert(Item::Cluster(plant));
    catalog.view.clusters.remove(&parse("south"));

    let report = explain(&catalog, "demo/till", "plant");
    assert_eq!(
        (report.outcome, report.ports[0].order[0].share),
        (Outcome::NoUsableExporter, 0)
    );

    assert!(
        report.to_text().ends_with("shop     none\n"),
        "{}",
        report.to_text()
    );
}

#[test]
fn simulate_moves_a_cut_link_to_the_relay_or_fails() {
    let simulate = |events: &str| simulate::report(&catalog(), &parse(events), None);
    let relayed = simulate("cut(east,west), cut(east,shop)").unwrap();
    assert!(relayed.to_result().is_ok());

    let route = serde_json::to_string_pretty(&relayed.moves[0]).unwrap();
    insta::assert_snapshot!("simulation", format!("{}\n{route}", relayed.to_text()));

    for events in ["cut(south,west)", "cut(east,west), cut(south,east)"] {
        let failure = simulate(events).unwrap().to_result().unwrap_err();
        assert_eq!(
            failure.cause(),
            "1 route would have no healthy endpoints",
            "{events}"
        );
    }

    // Neither event stops the gateways of the relay.
    assert!(
        simulate("cut(east,west), down(south), drained(south)")
            .unwrap()
            .to_result()
            .is_ok()
    );

    assert_eq!(
        simulate("cut(east,north)").unwrap_err().kind(),
        Kind::NotFound
    );
}

#[test]
fn drain_finds_private_addresses_unless_they_are_ambiguous() {
    let owner = |address: &str| {
        drain::owner(&catalog().view, parse(address)).map_err(|failure| failure.kind())
    };
    assert_eq!(owner("192.0.2.4:15443"), Ok(parse("west")));
    assert_eq!(owner("10.0.0.5:15443"), Ok(parse("shop")));
    assert_eq!(owner("10.0.0.6:15443"), Err(Kind::Usage));
    assert_eq!(owner("10.0.0.7:15443"), Err(Kind::NotFound));
}

#[test]
fn latency_prints_round_trips_and_cut_links() {
    let report = federation_cli::verbs::latency::report(&after(catalog(), "cut(east,south)"));
    insta::assert_snapshot!("latency", report.to_text());
}
