//! A real Envoy that gets its configuration from the agent, with both variants of xDS.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_harness::LocalApiServer;
use agent_ir::Clusterset;
use agent_testkit::clusterset::{config, egress, gateway_target, plain_target, port};
use agent_testkit::envoy::Envoy;
use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use federation_model::AppProtocol;
use federation_model::SharedMap;
use federation_testkit::addresses::unused_address;
use federation_testkit::ca::{Ca, bundles, trust_domain};
use federation_testkit::http::http_get;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use federation_trust::infra;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::peers::{
    ReceivedCall, closed_address, raw_server, remote_gateway, start_backend,
};
use crate::support::workload;

const ALL_TYPES: [&str; 5] = ["cds", "eds", "lds", "rds", "sds"];

/// Publishes a configuration and waits until Envoy has accepted all of it.
async fn apply(agent: &LocalApiServer, envoy: &Envoy, config: Clusterset) {
    let sequence = agent.config.set(config);
    let status = within_deadline(agent.status.wait_applied(&envoy.node, sequence)).await;
    assert_eq!((status.rejected, status.last_error), (0, None));
}

async fn get(proxy: SocketAddr, host: &str) -> (u16, String) {
    http_get(proxy, host, "/").await.unwrap()
}

/// Waits until the server `name` responds to requests for this host.
async fn wait_served_by(proxy: SocketAddr, host: &str, name: &str) {
    let is_served = async || {
        http_get(proxy, host, "/")
            .await
            .is_ok_and(|response| response == ok(name))
    };

    let served = eventually(DEADLINE, is_served).await;
    assert!(
        served.is_ok(),
        "{host} is not served by {name}: {:?}",
        http_get(proxy, host, "/").await
    );
}

fn ok(body: &str) -> (u16, String) {
    (200, body.to_owned())
}

async fn envoy_routes_traffic_and_accepts_changes(protocol: XdsProtocol) {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let trusted = bundles([&east, &west]);
    let gateway_id = infra::gateway_id(&trust_domain("west"));
    let (remote, calls) = remote_gateway(&west, &gateway_id, trusted.clone(), "west").await;
    let local = start_backend("east").await;
    let address = unused_address();
    let proxy = SocketAddr::new(address, 15001);

    let echo = port("demo/echo", 80);
    let mut sticky = egress(
        "240.240.0.2",
        AppProtocol::Http,
        [vec![plain_target(local)]],
    );
    Arc::make_mut(&mut sticky).port.sticky = true;
    let mut db = egress(
        &address.to_string(),
        AppProtocol::Tcp,
        [
            vec![plain_target(closed_address().await)],
            vec![plain_target(local)],
        ],
    );
    Arc::make_mut(&mut db).port.sticky = true;
    let mut config = config([("east", &east), ("west", &west)]);
    config.imports = SharedMap::from([
        (
            echo.clone(),
            egress(
                "240.240.0.1",
                AppProtocol::Http,
                [vec![gateway_target(remote, "west", &echo)]],
            ),
        ),
        (port("demo/local", 8080), sticky),
        (
            port("demo/h2", 9090),
            egress(
                "240.240.0.3",
                AppProtocol::Http2,
                [vec![plain_target(local)]],
            ),
        ),
        (port("data/db", 5432), db),
        (
            port("data/none", 1),
            egress("240.240.0.4", AppProtocol::Http, []),
        ),
    ]);
    agent.config.set(config.clone());
    let meta = NodeMeta {
        outbound: Some(proxy),
        bind_vips: true,
        ..workload()
    };
    let envoy = agent
        .start_envoy("client", protocol, meta, &ALL_TYPES)
        .await;
    envoy.wait_ready(2).await;

    // Envoy reaches the gateway over mTLS, with the SNI of the service and its own identity.
    let echo_host = "echo.demo.svc.clusterset.local";
    assert_eq!(get(proxy, echo_host).await, ok("west"));
    let call = ReceivedCall {
        sni: "outbound_.80_._.echo.demo.svc.clusterset.local".to_owned(),
        alpn: "istio".to_owned(),
        client: "spiffe://east.lab/ns/demo/sa/client".to_owned(),
    };
    assert_eq!(calls.lock().unwrap().as_slice(), [call]);
    // A service has several names. Other names are unknown.
    for host in [
        "echo.demo.svc.clusterset.local:80",
        "240.240.0.1",
        "240.240.0.1:80",
    ] {
        assert_eq!(get(proxy, host).await.0, 200, "{host}");
    }
    assert_eq!(
        get(proxy, "local.demo.svc.clusterset.local:8080").await,
        ok("east")
    );
    assert_eq!(get(proxy, "other.demo.svc.clusterset.local").await.0, 404);
    assert_eq!(get(proxy, "none.data.svc.clusterset.local").await.0, 503);
    // A TCP service is reachable at its VIP, once Envoy has ejected the first target.
    wait_served_by(SocketAddr::new(address, 5432), "db", "east").await;

    // Add a service whose first target is down: Envoy retries the request at the second one. Also
    // replace the mTLS target of `echo` by a plain one: Envoy replaces the cluster, and needs its
    // endpoints again.
    let added = port("demo/added", 80);
    let added_host = "added.demo.svc.clusterset.local";
    let groups = [
        vec![plain_target(closed_address().await)],
        vec![gateway_target(remote, "west", &added)],
    ];
    config.imports.insert(
        added.clone(),
        egress("240.240.0.5", AppProtocol::Http, groups),
    );
    config.imports.insert(
        echo,
        egress(
            "240.240.0.1",
            AppProtocol::Http,
            [vec![plain_target(local)]],
        ),
    );
    apply(&agent, &envoy, config.clone()).await;
    assert_eq!(get(proxy, added_host).await, ok("west"));
    wait_served_by(proxy, echo_host, "east").await;
    envoy.wait_stat("cluster_manager.warming_clusters", 0).await;

    // Change only endpoints.
    let (other, _) = remote_gateway(&west, &gateway_id, trusted, "west-2").await;
    let groups = [vec![gateway_target(other, "west", &added)]];
    config.imports.insert(
        added.clone(),
        egress("240.240.0.5", AppProtocol::Http, groups),
    );
    apply(&agent, &envoy, config.clone()).await;
    wait_served_by(proxy, added_host, "west-2").await;

    // Remove the other services.
    config.imports.retain(|id, _| *id == added);
    apply(&agent, &envoy, config).await;
    assert_eq!(get(proxy, echo_host).await.0, 404);
    envoy
        .wait_stat("listener_manager.total_listeners_active", 1)
        .await;
    envoy.wait_stat("cluster_manager.active_clusters", 3).await; // The service, the agent and the timer.
    envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn envoy_routes_traffic_and_accepts_changes_with_delta_xds() {
    envoy_routes_traffic_and_accepts_changes(XdsProtocol::Delta).await;
}

#[tokio::test]
async fn envoy_routes_traffic_and_accepts_changes_with_sotw_xds() {
    envoy_routes_traffic_and_accepts_changes(XdsProtocol::Sotw).await;
}

async fn envoy_keeps_serving_while_the_agent_restarts(protocol: XdsProtocol) {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let gateway_id = infra::gateway_id(&trust_domain("west"));
    let (remote, _) = remote_gateway(&west, &gateway_id, bundles([&east, &west]), "west").await;
    let mut config = config([("east", &east), ("west", &west)]);
    let add_service = |config: &mut Clusterset, service: &str, vip: &str| {
        let id = port(service, 80);
        let groups = [vec![gateway_target(remote, "west", &id)]];
        config
            .imports
            .insert(id, egress(vip, AppProtocol::Http, groups));
    };
    add_service(&mut config, "demo/echo", "240.240.0.1");
    agent.config.set(config.clone());
    let proxy = SocketAddr::new(unused_address(), 15001);
    let meta = NodeMeta {
        outbound: Some(proxy),
        ..workload()
    };
    let envoy = agent
        .start_envoy("client", protocol, meta, &ALL_TYPES)
        .await;
    envoy.wait_ready(1).await;

    let agent = agent.restart(&east).await;
    let echo_host = "echo.demo.svc.clusterset.local";
    assert_eq!(get(proxy, echo_host).await, ok("west"));
    // The new agent sends nothing before it has a configuration.
    within_deadline(agent.status.wait_for(|nodes| nodes.contains_key("client"))).await;
    assert_eq!(get(proxy, echo_host).await, ok("west"));
    add_service(&mut config, "demo/added", "240.240.0.2");
    agent.config.set(config.clone());
    wait_served_by(proxy, "added.demo.svc.clusterset.local", "west").await;
    let modified_clusters = envoy.stat("cluster_manager.cluster_modified").await;
    assert_eq!(
        modified_clusters,
        Some(0),
        "unchanged clusters are not replaced"
    );
    assert_eq!(get(proxy, echo_host).await, ok("west"));
    config.imports.remove(&port("demo/echo", 80));
    apply(&agent, &envoy, config.clone()).await;
    envoy.wait_stat("cluster_manager.active_clusters", 3).await;

    // The cluster changes while the agent restarts. Its endpoints are the same, but Envoy needs
    // them again.
    let agent = agent.restart(&east).await;
    Arc::make_mut(config.imports.get_mut(&port("demo/added", 80)).unwrap())
        .port
        .sticky = true;
    apply(&agent, &envoy, config).await;
    envoy.wait_stat("cluster_manager.cluster_modified", 1).await;
    envoy.wait_stat("cluster_manager.warming_clusters", 0).await;
    envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn envoy_keeps_serving_while_the_agent_restarts_with_delta_xds() {
    envoy_keeps_serving_while_the_agent_restarts(XdsProtocol::Delta).await;
}

#[tokio::test]
async fn envoy_keeps_serving_while_the_agent_restarts_with_sotw_xds() {
    envoy_keeps_serving_while_the_agent_restarts(XdsProtocol::Sotw).await;
}

#[tokio::test]
async fn envoy_retries_requests_that_a_gateway_could_not_deliver() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let unreached = b"HTTP/1.1 503 Service Unavailable\r\nisthmus-unreached: unreachable\r\n\
        content-length: 0\r\nconnection: close\r\n\r\n";

    // SETTINGS, and a GOAWAY with the last stream id 0: the server processed no request.
    let go_away = &[
        0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
    ];

    let mut config = config([("east", &east)]);
    let groups = [
        vec![plain_target(raw_server(unreached).await)],
        vec![plain_target(start_backend("south").await)],
    ];
    config.imports.insert(
        port("demo/echo", 80),
        egress("240.240.0.1", AppProtocol::Http, groups),
    );

    let groups = [
        vec![plain_target(raw_server(go_away).await)],
        vec![plain_target(raw_server(go_away).await)],
    ];
    config.imports.insert(
        port("demo/grpc", 80),
        egress("240.240.0.2", AppProtocol::Http2, groups),
    );
    agent.config.set(config);

    let proxy = SocketAddr::new(unused_address(), 15001);
    let meta = NodeMeta {
        outbound: Some(proxy),
        ..workload()
    };
    let envoy = agent
        .start_envoy("client", XdsProtocol::Delta, meta, &ALL_TYPES[..4])
        .await;
    envoy.wait_ready(1).await;

    for _ in 0..10 {
        assert_eq!(
            get(proxy, "echo.demo.svc.clusterset.local").await,
            ok("south")
        );
    }

    // Requests that are not idempotent are retried as well, because no workload has received them.
    let mut stream = TcpStream::connect(proxy).await.unwrap();
    let request = "POST / HTTP/1.1\r\nhost: echo.demo.svc.clusterset.local\r\ncontent-length: 3\r\nconnection: close\r\n\r\nabc";
    stream.write_all(request.as_bytes()).await.unwrap();

    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(
        response.starts_with("HTTP/1.1 200 ") && response.ends_with("south"),
        "{response}"
    );

    assert_eq!(get(proxy, "grpc.demo.svc.clusterset.local").await.0, 503);
    assert_eq!(
        envoy.stat("cluster.demo/grpc_80.upstream_rq_retry").await,
        Some(2)
    );

    envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn envoy_rejects_gateways_with_an_unexpected_identity() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let trusted = bundles([&east, &west]);
    let workload_id = "spiffe://west.lab/ns/demo/sa/other".parse().unwrap();
    let (workload_server, _) =
        remote_gateway(&west, &workload_id, trusted.clone(), "workload").await;
    let east_id = infra::gateway_id(&trust_domain("east"));
    let (east_gateway, _) = remote_gateway(&east, &east_id, trusted, "east").await;

    // Each service expects the gateway of `west`. One target is a workload of `west`; the other has
    // a certificate of another trust domain.
    let workload_port = port("demo/workload", 80);
    let east_port = port("demo/east", 80);
    let mut config = config([("east", &east), ("west", &west)]);
    let groups = [vec![gateway_target(
        workload_server,
        "west",
        &workload_port,
    )]];
    config.imports.insert(
        workload_port,
        egress("240.240.0.1", AppProtocol::Http, groups),
    );
    let groups = [vec![gateway_target(east_gateway, "west", &east_port)]];
    config
        .imports
        .insert(east_port, egress("240.240.0.2", AppProtocol::Http, groups));
    agent.config.set(config);
    let proxy = SocketAddr::new(unused_address(), 15001);
    let meta = NodeMeta {
        outbound: Some(proxy),
        ..workload()
    };
    let envoy = agent
        .start_envoy("client", XdsProtocol::Delta, meta, &ALL_TYPES)
        .await;
    envoy.wait_ready(1).await;
    for service in ["workload", "east"] {
        let (status, body) = get(proxy, &format!("{service}.demo.svc.clusterset.local")).await;
        assert_eq!(status, 503, "{service}: {body}");

        let errors = envoy
            .stats(&format!("^cluster.demo/{service}_80.ssl.fail_verify"))
            .await;
        assert!(
            errors.values().any(|count| *count > 0),
            "{service}: {errors:?}"
        );
    }
    envoy.assert_no_rejections().await;
}
