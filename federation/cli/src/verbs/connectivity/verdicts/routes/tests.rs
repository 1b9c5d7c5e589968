use std::sync::Arc;

use federation_model::policy::Scope;
use federation_model::testing::{self, behind_nat, parse, with_relays};
use federation_model::{Export, FailoverPolicy, Item, Link};

use super::*;
use crate::verbs::connectivity::Outcome;

const PROBE: &str = "mesh/probe";

/// Each cluster exports the probe.
fn catalog() -> CatalogView {
    let at = |address, cluster| Cluster {
        gateways: vec![testing::gateway(address)],
        ..cluster
    };

    let mut office = Cluster {
        network: parse("east"),
        ..behind_nat("office", &[])
    };
    office.connectivity.get_or_insert_default().private_gateways =
        vec![testing::gateway("10.0.0.5:15443")];

    let mut catalog = CatalogView::default();
    for cluster in [
        at("192.0.2.1:443", with_relays("east", &[])),
        at("192.0.2.2:443", with_relays("west", &["south"])),
        at("192.0.2.3:443", testing::relay("south")),
        behind_nat("shop", &["south"]),
        behind_nat("plant", &[]),
        office,
    ] {
        let export = Export {
            ports: vec![testing::port(PORT)],
            ..testing::export(cluster.id.as_str(), PROBE)
        };
        catalog.view.upsert(Item::Export(export.into()));
        catalog.view.upsert(Item::Cluster(cluster));
    }

    catalog
}

/// The path, or `none`, and the text of the route.
fn describe(catalog: &CatalogView, from: &str, to: &str) -> String {
    match Route::find(
        catalog,
        [&parse(from), &parse(to)],
        Some(&parse(PROBE)),
        "kind",
    ) {
        Route::Expected { path, next } => format!("{path}: {next}"),
        Route::Missing(verdict) => {
            assert_eq!(
                (verdict.outcome, verdict.patience_seconds),
                (Outcome::Inconclusive, 0)
            );

            format!(
                "none: {}; {}",
                verdict.problem.unwrap(),
                verdict.next.unwrap()
            )
        }
    }
}

#[track_caller]
fn expect(catalog: &CatalogView, [from, to]: [&str; 2], [start, part]: [&str; 2]) {
    let text = describe(catalog, from, to);
    assert!(
        text.starts_with(start) && text.contains(part),
        "{from} to {to}: {text}"
    );
}

#[test]
fn route_names_the_addresses_of_its_path_or_how_to_get_one() {
    let mut catalog = catalog();
    for (pair, expected) in [
        (["east", "west"], ["direct", "west at 192.0.2.2:443"]),
        (
            ["east", "west"],
            ["direct", "join --context kind --no-inbound"],
        ),
        (
            ["east", "office"],
            [
                "direct",
                "10.0.0.5:15443, or correct these with connectivity.privateGateways",
            ],
        ),
        (
            ["east", "shop"],
            [
                "reverse",
                "let shop reach the east-west gateways of east at 192.0.2.1:443",
            ],
        ),
        (
            ["plant", "shop"],
            ["relay south", "the relay south at 192.0.2.3:443"],
        ),
        (
            ["shop", "plant"],
            ["none", "join --context kind --relays south"],
        ),
    ] {
        expect(&catalog, pair, expected);
    }

    catalog.view.clusters.remove(&parse("south"));
    expect(
        &catalog,
        ["plant", "shop"],
        ["none", "CONTEXT --relay, and"],
    );
}

#[test]
fn route_follows_the_links_and_the_policy_of_the_caller() {
    let mut catalog = catalog();
    let cut = Link {
        relays: vec![parse("south")],
        ..Link::default()
    };
    Arc::make_mut(catalog.failover_inputs.entry(parse("east")).or_default())
        .links
        .insert(parse("west"), cut);
    expect(&catalog, ["east", "west"], ["relay south", "192.0.2.3:443"]);

    let policy = FailoverPolicy {
        allowed_regions: Some([parse("eu")].into()),
        ..FailoverPolicy::default()
    };
    Arc::make_mut(catalog.failover_inputs.entry(parse("plant")).or_default())
        .policies
        .insert(Scope::All, policy);
    expect(&catalog, ["plant", "shop"], ["none", "allowedRegions"]);
}
