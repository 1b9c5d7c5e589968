//! The check of a drain. A property test in `agent-imports` compares it with the plans of the
//! agents.

use std::sync::Arc;

use super::*;
use crate::drain::{Drain, DrainScope};
use crate::endpoint_list::{EndpointId, ListedEndpoint};
use crate::export::{ExportKind, ExportScope, Locality};
use crate::failover_inputs::{CLUSTER_LABEL, RoutedSubset};
use crate::item::Item;
use crate::testing::parse;

/// `east` and `west` export the service; `south` only calls it.
fn routing(edit_west: impl FnOnce(&mut Cluster, &mut Export)) -> Routing {
    let cluster = |id: &str| Cluster {
        gateways: vec![testing::gateway("192.0.2.1:15443")],
        ..testing::cluster(id)
    };

    let in_zone = |zone: &str| Locality {
        zone: Some(parse(zone)),
        ready: 1,
        total: 1,
    };

    let east = Export {
        localities: vec![in_zone("a"), in_zone("b")],
        ..testing::export("east", "demo/echo")
    };
    let mut export = testing::export("west", "demo/echo");
    let mut west = cluster("west");
    edit_west(&mut west, &mut export);

    let mut routing = Routing::default();
    [cluster("east"), cluster("south"), west]
        .into_iter()
        .for_each(|it| routing.view.upsert(Item::Cluster(it)));
    [east, export]
        .into_iter()
        .for_each(|it| routing.view.upsert(Item::Export(it.into())));
    routing
}

fn stranded(routing: &Routing, scope: &str) -> String {
    let stranded = routing.stranded_by(&parse("east"), &parse(scope));
    Vec::from_iter(stranded.iter().map(|it| it.client.as_str())).join(" ")
}

#[test]
fn drain_strands_the_clients_that_cannot_use_the_other_exporter() {
    let mut restricted = routing(|_, _| {});
    let policy = FailoverPolicy {
        allowed_regions: Some([].into()),
        ..FailoverPolicy::default()
    };

    let inputs = FailoverInputs {
        policies: [(Scope::All, policy)].into(),
        ..FailoverInputs::default()
    };
    restricted.inputs.insert(parse("east"), inputs.into());

    for (case, routing, expected) in [
        ("healthy", routing(|_, _| {}), ""),
        ("policy", restricted, "east"),
        (
            "cut link",
            routing(|_, _| {}).after(&parse("cut(south,west)")).unwrap(),
            "south",
        ),
        (
            "scope",
            routing(|_, it| it.scope = ExportScope::Clusters([parse("east")].into())),
            "south",
        ),
        (
            "other port",
            routing(|_, it| it.ports = vec![testing::named_port("admin", 81)]),
            "east south west",
        ),
        (
            "other kind",
            routing(|_, it| it.kind = ExportKind::Headless),
            "east south west",
        ),
        (
            "not ready",
            routing(|_, it| it.localities = vec![testing::locality(0, 1)]),
            "east south west",
        ),
        (
            "no gateway",
            routing(|it, _| it.gateways.clear()),
            "east south",
        ),
        (
            "no agent",
            routing(|it, _| it.lease = Lease::Expired { at: UnixMillis(1) }),
            "east south",
        ),
    ] {
        for scope in ["*", "demo/echo"] {
            assert_eq!(stranded(&routing, scope), expected, "{case}, {scope}");
        }
        assert_eq!(
            stranded(&routing, "zone=a") + &stranded(&routing, "demo/other"),
            "",
            "{case}"
        );
    }
}

#[test]
fn drains_that_have_just_started_count_as_complete() {
    let mut routing = routing(|_, _| {});
    let drain = Drain::new(UnixMillis(0), 60_000, Traffic::ALL, Traffic::NONE);
    routing.complete_drains([(&parse("west"), &DrainScope::Cluster, &drain)]);
    assert_eq!(
        [stranded(&routing, "*"), stranded(&routing, "zone=b")],
        ["east south west", ""]
    );

    routing.complete_drains([(&parse("east"), &parse("zone=a"), &drain)]);
    assert_eq!(stranded(&routing, "zone=b"), "east south west");
}

#[test]
fn drain_strands_the_clients_of_a_subset_or_port_that_only_the_drained_cluster_serves() {
    let with_pod = |export: &Export, pod: ListedEndpoint| Export {
        endpoint_list: Some([(EndpointId(1), pod)].into_iter().collect()),
        ..export.clone()
    };
    let v1 = testing::listed_endpoint(&[("version", "v1")]);
    let mut without_port = v1.clone();
    Arc::make_mut(&mut without_port.class).ports.clear();

    for (pod_of_west, label, expected) in [
        (&v1, ("version", "v1"), ""),
        (&v1, ("version", "v2"), "south"),
        (&v1, (CLUSTER_LABEL, "east"), "south"),
        (&without_port, ("version", "v1"), "east south west"),
    ] {
        let mut routing = routing(|_, it| *it = with_pod(it, pod_of_west.clone()));
        let v2 = testing::listed_endpoint(&[("version", "v2")]);
        routing.view.upsert(Item::Export(
            with_pod(&testing::export("east", "demo/echo"), v2).into(),
        ));

        let subset = RoutedSubset {
            service: parse("demo/echo"),
            labels: [(label.0.to_owned(), label.1.to_owned())].into(),
        };
        let inputs = FailoverInputs {
            subsets: [subset].into(),
            ..FailoverInputs::default()
        };
        routing.inputs.insert(parse("south"), inputs.into());

        assert_eq!(stranded(&routing, "*"), expected, "{label:?}");
    }
}
