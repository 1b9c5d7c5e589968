//! Spill-over and drains of zones, as an east-west gateway sees them.

use std::fs;
use std::ops::Range;
use std::sync::Arc;

use agent_api::gateway::CalledRequest;
use agent_api::gateway::gateway_control_client::GatewayControlClient;
use agent_data_plane::GatewayConfig;
use federation_kit::grpc::connect_local;
use federation_model::testing::{self, parse};
use federation_model::traffic::TrafficStats;
use federation_model::{Cluster, Item, Traffic, VipRanges};
use federation_testkit::fake_federation::{FakeServer, Federation};
use federation_testkit::http::http_get;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use tempfile::TempDir;

use super::{ECHO, EXPORT, config, create_root};
use crate::support::agent::RunningAgent;
use crate::support::gateway::{next_config, watch_request};

/// East has one endpoint in zone `a`, which takes 100 calls per second. West has no limit.
async fn start() -> (Arc<Federation>, FakeServer, TempDir, RunningAgent) {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = create_root(&federation);
    let echo = ECHO.replace("[127.0.0.1]", "[127.0.0.1], zone: a");
    let export = EXPORT.replace(
        "demo}",
        "demo, annotations: {isthmus.dev/capacity: 100rps}}",
    );

    fs::write(
        root.path().join("objects/echo.yaml"),
        format!("{echo}---{export}"),
    )
    .unwrap();

    federation.catalog.send_modify(|catalog| {
        let gateways = vec![testing::gateway("127.0.0.2:15443")];
        let mut export = testing::export("west", "demo/echo");
        export.ports = vec![testing::named_port("http", 80)];
        catalog.put(Item::Cluster(Cluster {
            gateways,
            ..testing::cluster("west")
        }));

        catalog.put(Item::Export(export.into()));
        catalog.put(Item::Vip(
            parse("demo/echo"),
            VipRanges::DEFAULT.nth(4).unwrap(),
        ));
    });

    let agent = RunningAgent::start(config(root.path(), &server))
        .await
        .unwrap();
    agent
        .wait_status("capacity", |page| page["loads"][0]["capacity"] == 100.0)
        .await;
    (federation, server, root, agent)
}

/// Waits for a configuration in which these clusters have the first priority.
async fn wait_for_targets(agent: &RunningAgent, expected: &[&str]) -> GatewayConfig {
    let mut client = GatewayControlClient::new(connect_local(&agent.addresses.local));
    let request = watch_request("gateway");
    let mut configs = client.watch(request).await.unwrap().into_inner();

    let mut last = None;
    loop {
        let message = within_deadline(configs.message()).await.unwrap().unwrap();
        let config = next_config(last.as_ref(), message);
        let first = &config.egress[&parse("demo/echo:80")].groups[0].targets;
        if first
            .iter()
            .map(|target| target.cluster.as_str())
            .eq(expected.iter().copied())
        {
            return config;
        }
        last = Some(config);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_spills_over_without_servers_until_the_calls_stop() {
    let (_federation, server, _root, agent) = start().await;
    drop(server);

    let stats = TrafficStats {
        connections: 150,
        failed_attempts: 500,
        ..TrafficStats::default()
    };

    let report = testing::measured_imports([((parse("demo/echo"), Some(parse("east"))), stats)]);
    let gateway = GatewayControlClient::new(connect_local(&agent.addresses.local));

    let spills_over = eventually(DEADLINE, async || {
        gateway
            .clone()
            .called(CalledRequest::from(&report))
            .await
            .unwrap();

        let load = &agent.status.render()["loads"][0];
        let is_within = |field: &str, range: Range<f64>| {
            load[field].as_f64().is_some_and(|it| range.contains(&it))
        };
        is_within("demand", 140.0..151.0)
            && is_within("remote_ratio", 0.39..0.44)
            && load["spills_over"] == true
    });

    spills_over.await.unwrap();
    let (_, metrics) = http_get(agent.addresses.http, "localhost", "/metrics")
        .await
        .unwrap();
    let capacity =
        r#"isthmus_agent_service_capacity{service_namespace="demo",service_name="echo"} 100"#;
    assert!(metrics.contains(capacity), "{metrics}");

    agent
        .wait_status("no demand", |page| page["loads"][0]["demand"] == 0.0)
        .await;
    wait_for_targets(&agent, &["east"]).await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_publishes_the_endpoints_of_a_drained_zone_as_not_ready() {
    let (federation, _server, _root, agent) = start().await;
    let partial_traffic = [(parse("zone=a"), Traffic::NONE)].into();
    let closing = [parse("zone=a")].into();

    let east = Cluster {
        partial_traffic,
        closing,
        ..testing::cluster("east")
    };

    federation
        .catalog
        .send_modify(|catalog| _ = catalog.put(Item::Cluster(east)));

    let config = wait_for_targets(&agent, &["west"]).await;
    let drain = &config.drains[&parse("zone=a")];
    assert_eq!(
        (drain.closes, &drain.endpoints),
        (true, &[parse("127.0.0.1")].into())
    );
    assert!(config.ingress[&parse("demo/echo:80")].endpoints.is_empty());

    let is_published = |(_, item): &(_, Item)| matches!(item, Item::Export(it) if it.cluster.as_str() == "east" && (it.ready(), it.total()) == (0, 1));
    eventually(DEADLINE, async || {
        federation.catalog.borrow().items.values().any(is_published)
    })
    .await
    .unwrap();
    agent.stop().await;
}
