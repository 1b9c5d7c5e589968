use agent_data_plane::testing::gateway_config;
use east_west_gateway_route::RefusalReason;
use federation_model::testing::parse;

use super::*;

fn key(service: &str) -> SeriesKey {
    SeriesKey::new(Reporter::Source, &parse(service), None)
}

/// The values of the series whose lines contain `text`.
fn scrape(registry: &Registry, text: &str) -> Vec<u64> {
    let mut page = String::new();
    prometheus_client::encoding::text::encode(&mut page, registry).unwrap();
    let lines = page
        .lines()
        .filter(|line| !line.starts_with('#') && line.contains(text));
    lines
        .map(|line| parse(line.rsplit(' ').next().unwrap()))
        .collect()
}

#[test]
fn connection_has_the_labels_of_its_peer() {
    let mut registry = Registry::default();
    let metrics = StandardMetrics::register(&mut registry, "isthmus_gateway");
    let config = gateway_config("west");

    let inbound = SeriesKey {
        reporter: Reporter::Destination,
        peer: Some(parse("spiffe://east.lab/ns/shop/sa/web")),
        description: Some("web-v2:shop:web:v2:web:v2:east:".into()),
        ..key("data/db")
    };

    let connection = metrics
        .count(
            inbound,
            &config.trust.cluster,
            &config.trust.cluster_domains,
        )
        .unwrap();

    connection.moved(Direction::ToClient, 30);
    connection.moved(Direction::ToServer, 100);

    let labels = concat!(
        r#"{reporter="destination",source_workload="web-v2",source_workload_namespace="shop",source_app="web",source_version="v2","#,
        r#"source_canonical_service="web",source_canonical_revision="v2",source_cluster="east","#,
        r#"source_principal="spiffe://east.lab/ns/shop/sa/web",destination_workload="unknown",destination_workload_namespace="data","#,
        r#"destination_app="unknown",destination_version="unknown",destination_canonical_service="unknown","#,
        r#"destination_canonical_revision="unknown",destination_cluster="west",destination_principal="unknown","#,
        r#"destination_service="db.data.svc.clusterset.local",destination_service_name="db",destination_service_namespace="data","#,
        r#"request_protocol="tcp",response_flags="-",connection_security_policy="mutual_tls"}"#,
    );

    assert_eq!(scrape(&registry, labels), [1, 0, 30, 100]);

    drop(connection);
    assert_eq!(scrape(&registry, "istio_tcp_connections_closed_total"), [1]);

    metrics.count(
        key("data/db").failed(RefusalReason::NoEndpoint),
        &config.trust.cluster,
        &config.trust.cluster_domains,
    );
    assert_eq!(scrape(&registry, r#"response_flags="UH""#), [0, 1, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn series_are_bounded_and_expire_without_connections() {
    let mut registry = Registry::default();
    let metrics = StandardMetrics::register(&mut registry, "isthmus_gateway");
    let config = gateway_config("west");

    let _open = metrics.count(
        key("demo/open"),
        &config.trust.cluster,
        &config.trust.cluster_domains,
    );

    for number in 0..MAX_SERIES + 4 {
        metrics.count(
            key(&format!("demo/s{number}")),
            &config.trust.cluster,
            &config.trust.cluster_domains,
        );
    }

    assert_eq!(scrape(&registry, "opened_total").len(), MAX_SERIES);
    assert_eq!(
        scrape(&registry, "isthmus_gateway_telemetry_dropped_total"),
        [5]
    );

    tokio::time::advance(EXPIRY).await;
    assert_eq!(scrape(&registry, "opened_total"), [1]);
}
