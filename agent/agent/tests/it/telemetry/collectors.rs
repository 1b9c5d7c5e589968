//! Spans and access logs for a fake collector, which records what it receives.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use agent_policy::telemetry::{Collector, CollectorProtocol, LogFormat, Provider, Providers};
use agent_testkit::clusterset::port;
use agent_testkit::resources::settings;
use agent_translate::{MeshSettings, Translator};
use axum::body::Bytes;
use axum::http::Uri;
use federation_testkit::addresses::unused_address;
use federation_testkit::{DEADLINE, eventually};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{apply, get, start, telemetry};
use crate::support::mesh::PORT;
use crate::support::scrape::Page;
use crate::support::sidecar::{Answer, Sidecar};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

/// The bodies by path.
type Received = Arc<Mutex<BTreeMap<String, String>>>;

/// A sidecar whose provider `collector` has a protocol. The collector never responds, and has no
/// endpoint unless it `is_up`.
async fn with_collector(protocol: CollectorProtocol, is_up: bool) -> (Sidecar, Received) {
    let listener = TcpListener::bind((unused_address(), 0)).await.unwrap();
    let received = Received::default();
    let mut sidecar = start().await;

    let endpoint = if is_up {
        listener.local_addr().ok()
    } else {
        None
    };

    sidecar.add_endpoints("collector", "undeclared", endpoint.as_slice());

    let bodies = Arc::clone(&received);
    let record = async move |uri: Uri, body: Bytes| {
        bodies
            .lock()
            .unwrap()
            .entry(uri.path().to_owned())
            .or_default()
            .push_str(&String::from_utf8_lossy(&body));
        std::future::pending::<()>().await;
    };

    tokio::spawn(async move {
        axum::serve(listener, axum::Router::new().fallback(record))
            .await
            .unwrap()
    });

    let service = port("demo/collector", PORT);
    let provider = match protocol {
        CollectorProtocol::Zipkin => Provider::Zipkin(service),
        _ => Provider::Otlp(
            Collector { service, protocol },
            LogFormat::Fields(BTreeMap::new()),
        ),
    };

    let providers = Providers {
        by_name: [("collector".to_owned(), provider)].into(),
        ..Providers::default()
    };
    sidecar.translator = Translator::new(MeshSettings {
        telemetry: providers.into(),
        ..settings()
    });

    let to_collector = json!([{ "name": "collector" }]);
    let tags = json!({ "user": { "header": { "name": "x-user" } } });
    let spec = json!({
        "tracing": [{ "providers": to_collector, "randomSamplingPercentage": 0, "customTags": tags }],
        "accessLogging": [{ "providers": to_collector }],
    });
    apply(&mut sidecar, &[telemetry(spec)]).await;
    (sidecar, received)
}

/// Sends a request that is sampled, and returns the headers that the service receives.
async fn send_traced(sidecar: &Sidecar) -> Value {
    let parent = format!("00-{TRACE}-00f067aa0ba902b7-01");
    let response = get(
        sidecar,
        "/orders",
        &[("traceparent", parent.as_bytes()), ("x-user", b"user-ana")],
    )
    .await;

    let headers = Answer::read(response).await.request()["headers"].take();
    assert!(
        headers["traceparent"]
            .as_str()
            .is_some_and(|sent| sent.contains(TRACE) && sent != parent),
        "{headers}"
    );

    headers
}

async fn wait_received(received: &Received, path_end: &str, texts: &[&str]) {
    let has_all = |(path, body): (&String, &String)| {
        path.ends_with(path_end) && texts.iter().all(|text| body.contains(text))
    };
    let waited = eventually(DEADLINE, async || {
        received.lock().unwrap().iter().any(has_all)
    })
    .await;
    assert!(waited.is_ok(), "{path_end}: {received:?}");
}

#[tokio::test]
async fn otlp_collector_receives_spans_and_logs() {
    for (protocol, spans, logs) in [
        (
            CollectorProtocol::OtlpGrpc,
            "TraceService/Export",
            "LogsService/Export",
        ),
        (CollectorProtocol::OtlpHttp, "/v1/traces", "/v1/logs"),
    ] {
        let (sidecar, received) = with_collector(protocol, true).await;
        send_traced(&sidecar).await;

        wait_received(
            &received,
            spans,
            &["client.demo", "user-ana", "istio.cluster_id"],
        )
        .await;
        wait_received(&received, logs, &["client.demo", "/orders", TRACE]).await;

        // The collector hangs, and the percentage applies to a request without a parent.
        let request = Answer::read(get(&sidecar, "/", &[]).await).await.request();
        assert!(
            request["headers"]["traceparent"]
                .as_str()
                .unwrap()
                .ends_with("-00"),
            "{request}"
        );
    }
}

#[tokio::test]
async fn zipkin_continues_a_w3c_trace_with_b3_headers() {
    let (sidecar, received) = with_collector(CollectorProtocol::Zipkin, true).await;
    assert_eq!(send_traced(&sidecar).await["x-b3-traceid"], TRACE);
    wait_received(&received, "/api/v2/spans", &[TRACE, "user-ana"]).await;
}

#[tokio::test]
async fn batches_for_a_stopped_collector_are_counted() {
    let (sidecar, _) = with_collector(CollectorProtocol::OtlpGrpc, false).await;
    send_traced(&sidecar).await;

    let labels = [
        r#"envoy_cluster_name="telemetry/demo/collector_"#,
        r#"envoy_response_code_class="5""#,
    ];

    let is_counted = async || {
        Page::scrape(sidecar.pod)
            .await
            .sum("envoy_cluster_upstream_rq_xx", &labels)
            > 0
    };
    eventually(DEADLINE, is_counted).await.unwrap();
}
