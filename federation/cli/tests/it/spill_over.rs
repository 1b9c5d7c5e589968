//! `failover simulate` and `explain` with measured traffic and declared capacities.

use std::sync::Arc;

use federation_cli::catalog::CatalogView;
use federation_cli::output::Report;
use federation_cli::verbs::{explain, simulate};
use federation_model::export::Locality;
use federation_model::testing::{self, parse};
use federation_model::{
    Cluster, Export, FederationView, Item, Rate, Revision, Traffic, UnixMillis,
};

use crate::reports::text_and_json;

/// `east` and `west` export `shop/web` with one endpoint for 50 calls per second in each of the
/// zones `a` and `b`. Their clients make this many calls per second.
pub(crate) fn catalog(east: u32, west: u32) -> CatalogView {
    let mut view = FederationView {
        revision: Revision(120),
        ..FederationView::default()
    };

    for (id, gateway) in [("east", "192.0.2.4:15443"), ("west", "192.0.2.5:15443")] {
        let gateways = vec![testing::gateway(gateway)];
        view.upsert(Item::Cluster(Cluster {
            gateways,
            ..testing::with_relays(id, &[])
        }));

        view.upsert(Item::Export(Arc::new(Export {
            capacity: Some(Rate::per_second(50)),
            localities: ["a", "b"]
                .map(|zone| Locality {
                    zone: Some(parse(zone)),
                    ready: 1,
                    total: 1,
                })
                .into(),
            ..testing::export(id, "shop/web")
        })));
    }

    let clients =
        [("east", east), ("west", west)].map(|(id, calls)| (parse(id), Rate::per_second(calls)));
    let demand = [(parse("shop/web"), clients.into())].into();
    CatalogView {
        view,
        demand,
        now: UnixMillis(5_000),
        ..CatalogView::default()
    }
}

pub(crate) fn cluster<'a>(catalog: &'a mut CatalogView, id: &str) -> &'a mut Cluster {
    catalog.view.clusters.get_mut(&parse(id)).unwrap()
}

#[test]
fn simulate_compares_the_measured_load_with_the_capacity() {
    let simulation = simulate::report(&catalog(120, 50), &parse("down(east)"), None).unwrap();
    assert!(
        simulation
            .to_text()
            .contains("west would get 170 % of its capacity for shop/web")
    );
    assert_eq!(simulation.to_result(), Ok(()));
    insta::assert_snapshot!("simulation", text_and_json(&simulation));
}

#[test]
fn simulate_assumes_equal_traffic_without_calls() {
    let load = simulate::report(&catalog(0, 0), &parse("down(east)"), None)
        .unwrap()
        .load;
    assert!(!load.is_measured && load.capacity.is_empty());

    let shares = Vec::from_iter(
        load.clusters
            .iter()
            .map(|it| (it.before, it.after, it.calls_per_second_after)),
    );
    assert_eq!(shares, [(500, 0, None), (500, 1_000, None)]);
}

fn explain(catalog: &CatalogView) -> explain::Explanation {
    explain::report(catalog, catalog, &parse("shop/web"), &parse("east"))
}

#[test]
fn explain_shows_spill_over() {
    insta::assert_snapshot!("explain", text_and_json(&explain(&catalog(120, 20))));
}

#[test]
fn explain_and_simulate_count_the_clients_of_other_clusters() {
    let shares = |catalog: &CatalogView| {
        Vec::from_iter(explain(catalog).ports[0].order.iter().map(|it| it.share))
    };
    assert_eq!(shares(&catalog(80, 20)), [1_000, 0]);

    let idle = catalog(120, 0);
    let busy = catalog(120, 80);
    assert!(shares(&busy)[1] < shares(&idle)[1]);

    let simulated = simulate::report(&busy, &parse("down(west)"), None).unwrap();
    assert_eq!(
        Vec::from_iter(simulated.moves[0].before.values().copied()),
        shares(&busy)
    );
}

#[test]
fn explain_shows_the_drains_of_the_service_and_of_its_zones() {
    let mut catalog = catalog(10, 10);
    let drains = [
        ("shop/web", 40),
        ("shop/cart", 0),
        ("zone=a", 0),
        ("zone=c", 0),
    ];

    cluster(&mut catalog, "east").partial_traffic = drains
        .map(|(scope, to)| (parse(scope), Traffic::percent(to)))
        .into();
    insta::assert_snapshot!("explain_drained", explain(&catalog).to_text());
}
