//! The standard metrics.

use agent_inject::scrape::ScrapeTarget;
use agent_testkit::resources::resource;
use axum::routing;
use federation_testkit::addresses::{unused_address, unused_port};
use federation_testkit::{DEADLINE, eventually};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{apply, get, start, telemetry, wait_sum};
use crate::support::scrape::Page;
use crate::support::sidecar::Sidecar;

const REQUESTS: &str = "istio_requests_total";

#[tokio::test]
async fn requests_have_the_standard_labels() {
    let mut sidecar = start().await;
    sidecar.add_endpoints("empty", "http", &[]);
    apply(&mut sidecar, &[]).await;
    for path in ["/", "/", "/status/404"] {
        get(&sidecar, path, &[("host", b"chosen.by.the.client")]).await;
    }
    let page = wait_sum(
        &sidecar,
        "istio_request_duration_milliseconds_count",
        &[],
        3,
    )
    .await;
    let expected = concat!(
        r#"istio_requests_total{reporter="source",source_workload="client",source_workload_namespace="demo",source_app="client","#,
        r#"source_version="unknown",source_canonical_service="client",source_canonical_revision="latest",source_cluster="east","#,
        r#"source_principal="spiffe://east.lab/ns/demo/sa/client",destination_workload="web-0",destination_workload_namespace="demo","#,
        r#"destination_app="server",destination_version="v1",destination_canonical_service="server","#,
        r#"destination_canonical_revision="v1",destination_cluster="east",destination_principal="unknown","#,
        r#"destination_service="web.demo.svc.cluster.local",destination_service_name="web",destination_service_namespace="demo","#,
        r#"request_protocol="http",response_code="200",grpc_response_status="",response_flags="-",connection_security_policy="unknown"}"#,
    );
    assert_eq!(
        page.0.get(expected),
        Some(&2.0),
        "{:#?}",
        page.series(REQUESTS, &[]).collect::<Vec<_>>()
    );
    assert_eq!(page.sum(REQUESTS, &[r#"response_code="404""#]), 1);

    assert_eq!(sidecar.get("empty", "/").await.status, 503);
    let labels = [
        r#"destination_service_name="empty",destination_service_namespace="demo""#,
        r#"response_flags="UH""#,
    ];
    wait_sum(&sidecar, REQUESTS, &labels, 1).await;
}

#[tokio::test]
async fn bytes_of_open_connections_are_counted_once() {
    let listener = TcpListener::bind((unused_address(), 0)).await.unwrap();
    let mut sidecar = start().await;
    sidecar.add_endpoints("db", "tcp", &[listener.local_addr().unwrap()]);
    apply(&mut sidecar, &[]).await;
    let mut client = TcpStream::connect(sidecar.address("db")).await.unwrap();
    client.write_all(&[0; 100]).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    server.read_exact(&mut [0; 100]).await.unwrap();
    server.write_all(&[0; 30]).await.unwrap();
    client.read_exact(&mut [0; 30]).await.unwrap();

    let labels = [
        r#"destination_service_name="db""#,
        r#"request_protocol="tcp""#,
    ];
    let page = wait_sum(&sidecar, "istio_tcp_received_bytes_total", &labels, 100).await;
    assert_eq!(page.sum("istio_tcp_connections_opened_total", &labels), 1);
    assert_eq!(page.sum("istio_tcp_connections_closed_total", &labels), 0);
    drop((client, server));
    let page = wait_sum(&sidecar, "istio_tcp_connections_closed_total", &labels, 1).await;
    assert_eq!(
        ["received", "sent"].map(|way| page.sum(&format!("istio_tcp_{way}_bytes_total"), &labels)),
        [100, 30]
    );
}

#[tokio::test]
async fn overrides_change_labels_and_keep_request_text_as_text() {
    let mut sidecar = start().await;
    let tags = json!({
        "user": { "value": "request.headers['x-user']" },
        "port": { "value": "string(destination.port)" },
        "response_code": { "operation": "REMOVE" },
    });

    let overrides = json!([
        { "disabled": true },
        { "match": { "metric": "REQUEST_COUNT" }, "disabled": false, "tagOverrides": tags },
    ]);

    apply(
        &mut sidecar,
        &[telemetry(
            json!({ "metrics": [{ "overrides": overrides }] }),
        )],
    )
    .await;

    for path in ["/", "/status/404"] {
        get(&sidecar, path, &[("x-user", b"a\"} 1 $\" \xff")]).await;
    }

    get(&sidecar, "/", &[]).await;

    let page = wait_sum(&sidecar, REQUESTS, &[r#"port="15001""#], 3).await;
    assert_eq!(
        page.sum(REQUESTS, &[r#"user="a\"} 1 $\" %FF""#]),
        2,
        "{page:#?}"
    );

    assert_eq!(page.sum(REQUESTS, &[r#"user="unknown""#]), 1);
    assert_eq!(
        page.sum(REQUESTS, &["response_code"]) + page.sum("istio_request_bytes_count", &[]),
        0
    );
}

#[tokio::test]
async fn series_are_bounded_and_drops_are_counted() {
    let mut sidecar = start().await;
    let by_path = json!({ "match": { "metric": "REQUEST_COUNT" }, "tagOverrides": { "path": { "value": "request.path" } } });
    apply(
        &mut sidecar,
        &[telemetry(
            json!({ "metrics": [{ "overrides": [by_path] }] }),
        )],
    )
    .await;

    for number in 0..1_005 {
        sidecar.get("web", &format!("/{number}")).await;
    }

    let page = wait_sum(&sidecar, "envoy_server_stats_overflow_counter", &[], 5).await;
    assert_eq!(page.series(REQUESTS, &[]).count(), 1_000);
}

#[tokio::test]
async fn idle_series_expire() {
    let mut sidecar = Sidecar::start_edited(Some(&[]), |bootstrap| {
        bootstrap["stats_eviction_interval"] = "4s".into()
    })
    .await;
    sidecar.add_service("web", &[("web", "v1")]).await;
    apply(&mut sidecar, &[]).await;

    let is_counted = async || {
        get(&sidecar, "/", &[]).await;
        Page::scrape(sidecar.pod).await.sum(REQUESTS, &[]) > 0
    };
    eventually(DEADLINE, is_counted).await.unwrap();

    let is_empty = async || {
        !Page::scrape(sidecar.pod)
            .await
            .0
            .keys()
            .any(|name| name.starts_with("istio_"))
    };
    eventually(DEADLINE, is_empty).await.unwrap();
}

#[tokio::test]
async fn page_has_the_metrics_of_the_application() {
    let [up, down] = [unused_port().get(), unused_port().get()];
    let targets = [up, down].map(|port| ScrapeTarget {
        port,
        path: "/own?a=1".to_owned(),
    });

    let mut sidecar = Sidecar::start_with(Some(&targets)).await;
    let listener = TcpListener::bind((sidecar.pod, up)).await.unwrap();
    let application =
        axum::Router::new().route("/own", routing::get(async || "orders_total 7\n# EOF\n"));
    tokio::spawn(async move { axum::serve(listener, application).await.unwrap() });

    let page = Page::scrape(sidecar.pod).await;
    assert_eq!(
        (
            page.sum("orders_total", &[]),
            page.sum("envoy_server_live", &[])
        ),
        (7, 1)
    );

    let states = page
        .series("isthmus_application_scrape_up", &[])
        .map(|(_, state)| *state);
    assert_eq!(states.collect::<Vec<_>>(), [1.0, 0.0]);

    let to_path = json!({"to": [{"operation": {"paths": ["/own"]}}]});
    let to_port = json!({"to": [{"operation": {"ports": [up.to_string()]}}]});
    let from_elsewhere = json!({"from": [{"source": {"ipBlocks": ["10.0.0.0/8"]}}]});
    for (policy, orders) in [
        (json!({}), 0),
        (json!({"rules": [to_path]}), 7),
        (json!({"action": "DENY", "rules": [to_port]}), 0),
        (json!({"action": "AUDIT", "rules": [to_port]}), 7),
        (json!({"rules": [from_elsewhere]}), 0),
    ] {
        let policy = resource("AuthorizationPolicy", "metrics", policy);
        sidecar.apply(std::slice::from_ref(&policy)).await;

        let follows_policy = async || {
            let page = Page::scrape(sidecar.pod).await;
            page.sum("orders_total", &[]) == orders && page.sum("envoy_server_live", &[]) == 1
        };
        let followed = eventually(DEADLINE, follows_policy).await;
        assert!(followed.is_ok(), "{policy}");
    }
}
