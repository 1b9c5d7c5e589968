//! The edges of the service graph that the agent reads from the statistics of a sidecar.

use federation_kit::testing::eventually;
use federation_model::calls::CallStats;
use federation_model::edge::{Edge, Edges, Protocol, Security};
use federation_model::testing::edge;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{apply, get, start, telemetry};
use crate::support::sidecar::Sidecar;
use crate::support::{DEADLINE, unused_address};

fn to(service: &str, server: &str, protocol: Protocol, security: Security) -> Edge {
    Edge {
        protocol,
        security,
        ..edge("demo/client@east", &format!("{service}.demo.svc.cluster.local"), server)
    }
}

/// Adds reports to `sum` until an edge meets a condition.
async fn wait_edge(sidecar: &Sidecar, sum: &mut Edges, edge: &Edge, condition: impl Fn(&CallStats) -> bool) {
    let waited = eventually(DEADLINE, async || {
        for (edge, stats) in sidecar.agent.calls.edges().take().0 {
            sum.entry(edge).or_default().add(&stats);
        }
        sum.get(edge).is_some_and(&condition)
    });
    assert!(waited.await.is_ok(), "{edge:?}: {sum:#?}");
}

#[tokio::test]
async fn edges_have_requests_failures_and_latencies() {
    let (mut sidecar, mut sum) = (start().await, Edges::new());
    sidecar.add_endpoints("empty", "http", &[]);
    let custom = json!({ "tagOverrides": { "user": { "value": "request.headers['x-user']" } } });
    apply(&mut sidecar, &[telemetry(json!({ "metrics": [{ "overrides": [custom] }] }))]).await;
    for path in ["/", "/status/404", "/status/500"] {
        get(&sidecar, path, &[("x-user", b"$;\xff")]).await;
    }
    let web = to("web", "demo/web-0@east", Protocol::Http, Security::Plaintext);
    let samples = |stats: &CallStats| stats.latencies.buckets().map(|(_, count)| count).sum::<u32>();
    wait_edge(&sidecar, &mut sum, &web, |stats| samples(stats) == 3).await;
    // A later flush repeats nothing.
    sidecar.get("empty", "/").await;
    wait_edge(&sidecar, &mut sum, &to("empty", "", Protocol::Http, Security::Unknown), |stats| {
        stats.failed_calls() == 1
    })
    .await;
    let web = &sum[&web];
    assert_eq!((web.calls(), web.failed_calls(), samples(web)), (3, 1, 3));
    assert!(web.bytes_sent > 0 && web.bytes_received > 0, "{web:?}");
}

#[tokio::test]
async fn edge_counts_the_bytes_of_an_open_connection_once() {
    let listener = TcpListener::bind((unused_address(), 0)).await.unwrap();
    let (mut sidecar, mut sum) = (start().await, Edges::new());
    sidecar.add_endpoints("db", "tcp", &[listener.local_addr().unwrap()]);
    apply(&mut sidecar, &[]).await;
    let mut client = TcpStream::connect(sidecar.address("db")).await.unwrap();
    client.write_all(&[0; 100]).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    let db = to("db", "@east", Protocol::Tcp, Security::Plaintext);
    wait_edge(&sidecar, &mut sum, &db, |stats| stats.bytes_sent == 100).await;
    client.write_all(&[0; 20]).await.unwrap();
    server.read_exact(&mut [0; 120]).await.unwrap();
    drop((client, server));
    wait_edge(&sidecar, &mut sum, &db, |stats| {
        (stats.calls(), stats.failed_calls(), stats.bytes_sent) == (1, 0, 120)
    })
    .await;
}
