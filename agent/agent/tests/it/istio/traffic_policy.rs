//! Settings of DestinationRules.

use agent_ir::ClusterLocality;
use federation_testkit::namespace::with_connection_tracking;
use tokio::net::TcpListener;

use super::*;
use crate::support::backend::Backend;

#[tokio::test]
async fn connection_pool_sets_http_version_and_keepalive() {
    let mut sidecar = sidecar().await;
    let backend = Backend::start("backend").await;
    sidecar.add_endpoints("store", "http", &[backend.address()]);

    let rule = "
DestinationRule store:
  host: store
  trafficPolicy:
    connectionPool: {http: {h2UpgradePolicy: $0}, tcp: {tcpKeepalive: {time: 900s}}}";

    for (policy, version) in [("DO_NOT_UPGRADE", "HTTP/1.1"), ("UPGRADE", "HTTP/2.0")] {
        apply(&mut sidecar, &yaml(rule, &[&policy])).await;
        assert_eq!(sidecar.get("store", "/version").await.body, version);
    }

    // The kernel shows the keepalive timer as kind 2, in hundredths of a second. The default is 30
    // s.
    federation_testkit::eventually(federation_testkit::DEADLINE, async || {
        let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let peer = format!(":{:04X}", backend.port);
        let sockets = sockets
            .lines()
            .map(|line| Vec::from_iter(line.split_whitespace()))
            .filter(|it| it[2].ends_with(&peer));
        sockets
            .filter_map(|it| u32::from_str_radix(it[5].strip_prefix("02:")?, 16).ok())
            .find(|ticks| *ticks > 3_000)
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn tcp_timeouts_close_only_the_connections_of_their_service() {
    let mut sidecar = sidecar().await;
    let backend = Backend::start("backend").await;
    for name in ["limited", "other"] {
        sidecar.add_endpoints(name, "tcp", &[backend.address()]);
    }

    apply(&mut sidecar, &[]).await;
    let mut open = TcpStream::connect(sidecar.address("other")).await.unwrap();
    open.write_all(b"GET / HTTP/1.1\r\nhost: other\r\n")
        .await
        .unwrap();
    let rule = "DestinationRule limited: {host: limited, trafficPolicy: {connectionPool: {tcp: {$0: 50ms}}}, $1}";

    for (field, scope, stat, count) in [
        ("idleTimeout", "", "idle_timeout", 1),
        (
            "maxConnectionDuration",
            "",
            "max_downstream_connection_duration",
            1,
        ),
        (
            "idleTimeout",
            "workloadSelector: {matchLabels: {app: client}}",
            "idle_timeout",
            2,
        ),
    ] {
        apply(&mut sidecar, &yaml(rule, &[&field, &scope])).await;
        let mut silent = TcpStream::connect(sidecar.address("limited"))
            .await
            .unwrap();
        let _ = within_deadline(silent.read_to_end(&mut Vec::new())).await;
        sidecar
            .envoy
            .wait_stat(&format!("tcp.outbound.{stat}"), count)
            .await;
    }

    open.write_all(b"connection: close\r\n\r\n").await.unwrap();
    let mut response = String::new();
    within_deadline(open.read_to_string(&mut response))
        .await
        .unwrap();
    assert_has(&response, "HTTP/1.1 200");
}

#[tokio::test]
async fn unanswered_ping_ends_the_requests_of_a_connection() {
    let mut sidecar = sidecar().await;
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    sidecar.add_endpoints("store", "http2", &[silent.local_addr().unwrap()]);

    let rule = "
DestinationRule store:
  host: store
  trafficPolicy: {connectionPool: {http: {http2KeepAlive: {interval: 50ms, timeout: 50ms}}}}";
    apply(&mut sidecar, &yaml(rule, &[])).await;
    assert_has(
        &exchange(sidecar.address("store"), "", "/", "").await,
        "connection termination",
    );
}

#[tokio::test]
async fn retry_budget_limits_parallel_retries() {
    let mut sidecar = sidecar().await;
    let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    sidecar.add_endpoints("store", "http", &[server.local_addr().unwrap()]);

    let resources = "
VirtualService store: {hosts: [store], http: [{retries: {attempts: 1, retryOn: 5xx}, route: [{destination: {host: store}}]}]}
DestinationRule store: {host: store, trafficPolicy: {retryBudget: {percent: 1, minRetryConcurrency: 1}}}";
    apply(&mut sidecar, &yaml(resources, &[])).await;

    let fail_next_request = async || {
        let (mut stream, _) = within_deadline(server.accept()).await.unwrap();
        within_deadline(stream.read_u8()).await.unwrap();
        stream
            .write_all(b"HTTP/1.1 500 \r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
            .await
            .unwrap();
        stream
    };

    let _first = tokio::spawn(exchange(sidecar.address("store"), "", "/", ""));
    let _failed = fail_next_request().await;

    // The server responds to no retry.
    let _retry = within_deadline(server.accept()).await.unwrap();
    let (second, _) = tokio::join!(
        exchange(sidecar.address("store"), "", "/", ""),
        fail_next_request()
    );
    assert_has(&second, "HTTP/1.1 500");
}

#[test]
fn passthrough_keeps_the_address_of_the_client() {
    with_connection_tracking(async {
        let mut sidecar = sidecar().await;
        let backend = Backend::start("backend").await;
        let listed = sidecar.start_pod("listed").await;

        let resources = "
ServiceEntry api:
  hosts: [shop.example.com]
  ports: [{number: 15001, targetPort: $0, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: $1}]
DestinationRule api: {host: shop.example.com, trafficPolicy: {loadBalancer: {simple: PASSTHROUGH}}}";

        apply(
            &mut sidecar,
            &yaml(resources, &[&backend.port, &listed.ip()]),
        )
        .await;

        assert_has(
            &exchange(sidecar.address("outside"), "", "/address", "").await,
            &OUTSIDE.to_string(),
        );
    });
}

#[tokio::test]
async fn subset_has_its_own_hash_key() {
    let mut sidecar = sidecar().await;
    let resources = "
VirtualService web: {hosts: [web], http: [{route: [{destination: {host: web, subset: all}}]}]}
DestinationRule web:
  host: web
  subsets: [{name: all, trafficPolicy: {loadBalancer: {consistentHash: {httpHeaderName: x-user, ringHash: {minimumRingSize: 64}}}}}]";

    apply(&mut sidecar, &yaml(resources, &[])).await;
    for user in ["ana", "bo", "cy"] {
        let pods = pods(&sidecar, "web", &[("x-user", user)]).await;
        assert!(["v1", "v2", "v3"].contains(&pods.as_str()), "{pods}");
    }
}

#[tokio::test]
async fn locality_settings_prefer_the_zone_of_the_client() {
    let mut sidecar = sidecar().await;
    let locality = ClusterLocality {
        network: "east".parse().unwrap(),
        region: None,
        zone: "a".parse().ok(),
    };

    sidecar.gateways.localities = std::sync::Arc::new([("east".parse().unwrap(), locality)].into());

    for slice in sidecar
        .cluster
        .iter_mut()
        .filter(|resource| resource["kind"] == "EndpointSlice")
    {
        slice["endpoints"][0]["zone"] = if slice["metadata"]["name"] == "web-1" {
            "a"
        } else {
            "b"
        }
        .into();
    }

    for (policy, expected) in [
        ("loadBalancer: {zoneAwareLbSetting: {enabled: true}}", "v2"),
        (
            "loadBalancer: {localityLbSetting: {enabled: false}}, outlierDetection: {}",
            "v1 v2 v3",
        ),
        (
            "loadBalancer: {localityLbSetting: {enabled: true}}, outlierDetection: {}",
            "v2",
        ),
        (
            "loadBalancer: {localityLbSetting: {enabled: true}}",
            "v1 v2 v3",
        ),
        ("outlierDetection: {}", "v2"),
    ] {
        apply(
            &mut sidecar,
            &yaml(
                "DestinationRule web: {host: web, trafficPolicy: {$0}}",
                &[&policy],
            ),
        )
        .await;
        assert_eq!(pods(&sidecar, "web", &[]).await, expected, "{policy}");
    }
}
