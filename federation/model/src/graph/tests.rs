use super::*;
use crate::edge::Name;
use crate::testing::{edge, parse};

fn clusters() -> [TrafficReport; 2] {
    let requests = |requests, failed_requests| TrafficStats {
        requests,
        failed_requests,
        ..TrafficStats::default()
    };

    let plaintext = |edge| Edge {
        security: Security::Plaintext,
        ..edge
    };

    let east = [
        (
            edge(
                "shop/ingress@east",
                "web.shop.svc.cluster.local",
                "shop/web-v1@east",
            ),
            requests(60, 0),
        ),
        (
            edge(
                "shop/web-v1@east",
                "db.data.svc.clusterset.local",
                "data/db@west",
            ),
            requests(30, 0),
        ),
        (
            edge("shop/web-v1@east", "db.data.svc.clusterset.local", ""),
            requests(10, 10),
        ),
    ];

    let west = [
        (
            plaintext(edge("", "db.data.svc.cluster.local", "data/db@west")),
            requests(30, 0),
        ),
        (
            edge("data/db@west", "backup.example.com", "@west"),
            requests(1, 0),
        ),
    ];

    let report = |interval_ms, edges: Vec<(Edge, TrafficStats)>| TrafficReport {
        interval_ms,
        edges: edges
            .into_iter()
            .map(|(edge, stats)| (edge.into(), stats))
            .collect(),
        ..TrafficReport::default()
    };
    [report(60_000, east.into()), report(30_000, west.into())]
}

fn edges(grouping: Grouping, cluster: Option<&str>) -> Vec<String> {
    let clusters = clusters();
    let graph = Graph::new(&clusters, grouping, cluster.map(parse).as_ref());
    graph
        .edges
        .iter()
        .map(|((from, to), traffic)| format!("{from} {to} {}", traffic.figures().per_minute))
        .collect()
}

#[test]
fn workload_graph_ends_at_the_service_if_no_workload_answered() {
    let expected = [
        "shop/ingress@east shop/web-v1@east 60",
        "shop/web-v1@east svc/data/db 10",
        "shop/web-v1@east data/db@west 30",
    ];
    assert_eq!(edges(Grouping::Workload, Some("east")), expected);
}

#[test]
fn service_graph_merges_workloads_clusters_and_both_names() {
    let expected = [
        "(unknown) svc/data/db 60",
        "svc/data/db backup.example.com 2",
        "shop/ingress svc/shop/web 60",
        "svc/shop/web svc/data/db 40",
    ];

    assert_eq!(edges(Grouping::Service, None), expected);
    assert_eq!(
        edges(Grouping::Namespace, Some("east")),
        ["ns/shop ns/data 40", "ns/shop ns/shop 60"]
    );
}

#[test]
fn node_adds_the_rates_of_all_clusters_and_has_the_weakest_security() {
    let clusters = clusters();
    let graph = Graph::new(&clusters, Grouping::Service, None);
    let (_, NodeTraffic { inbound, .. }) = graph
        .nodes
        .iter()
        .find(|(node, _)| node.name == "db")
        .unwrap();

    let Figures {
        per_minute,
        failed_share,
        ..
    } = inbound.figures();

    assert_eq!((inbound.total, per_minute, failed_share), (70, 100.0, 100));
    assert_eq!(
        (inbound.security, inbound.crosses_clusters),
        (Security::Plaintext, true)
    );
}

#[test]
fn name_drops_markup_and_control_characters() {
    assert_eq!(Name::<8>::new("<b>\u{1b}[2Ja.b-cdef").as_str(), "b2Ja.b-c");
}
