//! A sample catalog: a disconnected cluster, a service with conflicting exports, a headless one,
//! one that is exported to a single cluster, one without ready endpoints, and a VIP without a
//! service.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_cli::catalog::CatalogView;
use federation_model::testing::{self, parse};
use federation_model::{
    Cluster, ClusterId, Export, ExportKind, ExportScope, FederationView, Item, Lease, MtlsMode,
    Revision, ServiceId, ServicePort, UnixMillis, VipRanges,
};

const NOW: u64 = 1_000_000_000;

/// Parses `namespace/name`.
pub(crate) fn service(text: &str) -> ServiceId {
    text.parse().unwrap()
}

/// The whole catalog.
pub(crate) fn catalog() -> CatalogView {
    let mut view = FederationView {
        revision: Revision(120),
        ..FederationView::default()
    };

    for item in items() {
        view.upsert(item);
    }

    CatalogView {
        view,
        now: UnixMillis(NOW),
        ..CatalogView::default()
    }
}

/// The part of the catalog that one cluster may see.
pub(crate) fn visible_to(cluster: &str) -> CatalogView {
    let cluster: ClusterId = cluster.parse().unwrap();
    let mut visible = catalog();
    let all = std::mem::take(&mut visible.view.exports);

    for export in all
        .values()
        .flat_map(|exporters| exporters.values())
        .filter(|e| e.visible_to(&cluster))
    {
        visible.view.upsert(Item::Export(Arc::clone(export)));
    }

    let vips = std::mem::take(&mut visible.view.vips);
    let with_export = vips
        .iter()
        .filter(|(service, _)| visible.view.exports.contains_key(*service));
    visible.view.vips = with_export
        .map(|(service, vip)| (service.clone(), *vip))
        .collect();
    visible
}

fn items() -> Vec<Item> {
    let http = ServicePort {
        name: Some(parse("http")),
        app_protocol: Some("http".to_owned()),
        ..testing::port(8080)
    };

    let export = |cluster, service, ready, total| Export {
        first_seen: UnixMillis(NOW - 3_600_000),
        ports: vec![http.clone()],
        localities: vec![testing::locality(ready, total)],
        ..testing::export(cluster, service)
    };

    let exports = [
        export("east", "demo/whoami", 1, 1),
        Export {
            first_seen: UnixMillis(NOW - 86_400_000 * 3),
            labels: BTreeMap::from([("tier".to_owned(), "gold".to_owned())]),
            ..export("west", "demo/whoami", 2, 3)
        },
        export("south", "demo/whoami", 4, 4),
        Export {
            kind: ExportKind::Headless,
            ..export("west", "demo/peers", 2, 2)
        },
        Export {
            scope: ExportScope::Clusters([parse("south")].into()),
            mtls: MtlsMode::EndToEnd {
                identities: Default::default(),
            },
            ..export("west", "demo/reports", 1, 1)
        },
        export("west", "demo/asleep", 0, 2),
    ];

    let held = Lease::Held {
        instance: testing::instance(1),
        until: UnixMillis(NOW + 7_500),
    };
    let expired = Lease::Expired {
        at: UnixMillis(NOW - 240_000),
    };
    let vip = |index, name: &str| Item::Vip(service(name), VipRanges::DEFAULT.nth(index).unwrap());

    let mut items = vec![
        cluster(
            "east",
            "192.0.2.4:15443",
            held.clone(),
            "eu-1",
            Some("eu-1a"),
        ),
        cluster("west", "192.0.2.4:15443", held, "us-1", Some("us-1a")),
        cluster("south", "192.0.2.5:15443", expired, "eu-1", None),
        vip(0, "demo/whoami"),
        vip(1, "demo/peers"),
        vip(2, "demo/reports"),
        vip(3, "demo/asleep"),
        vip(4, "demo/forgotten"),
    ];

    items.extend(
        ["east.lab", "west.lab", "south.lab"]
            .map(|name| Item::Bundle(testing::bundle(name, 1, &[0]))),
    );
    items.extend(exports.map(|export| Item::Export(Arc::new(export))));
    items
}

fn cluster(id: &str, gateway: &str, lease: Lease, region: &str, zone: Option<&str>) -> Item {
    Item::Cluster(Cluster {
        region: Some(parse(region)),
        zone: zone.map(parse),
        gateways: vec![testing::gateway(gateway)],
        lease,
        ..testing::cluster(id)
    })
}
