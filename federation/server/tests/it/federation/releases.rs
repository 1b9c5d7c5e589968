//! Data and components of earlier releases.

use std::path::Path;

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_kit::build_info::VERSION;
use federation_kit::daemon::Process;
use federation_kit::exit::Failure;
use federation_model::command::{OLDEST_COMMAND_SET, OWNERS_COMMAND_SET};
use federation_model::release::UPGRADE_FIRST;
use federation_model::testing::parse;
use federation_model::{Command, ServerId};
use federation_server::app::{App, Listeners};
use federation_server::config::{Config, MemberConfig};
use federation_testkit::eventually;
use tonic::Code;

use super::reason;
use crate::harness::{Federation, LONG, config, create_ca, hello, instance};
use crate::streams::Publisher;

#[tokio::test(flavor = "multi_thread")]
async fn earlier_catalog_accepts_no_write_while_a_server_is_down() {
    let federation = Federation::start_at(OLDEST_COMMAND_SET - 1, |config| config).await;
    let request = wire::CreateTokenRequest {
        cluster: "east".to_owned(),
        ttl_seconds: 60,
        ..Default::default()
    };

    let refusal = federation.admin(0).create_token(request).await.unwrap_err();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::Unavailable, "not_upgraded")
    );
    assert!(refusal.message().contains(UPGRADE_FIRST), "{refusal}");
    let status = federation.admin(0).status(wire::StatusRequest {}).await;
    assert_eq!(status.unwrap().into_inner().clusterset, "lab");

    federation.raise_command_set(OLDEST_COMMAND_SET).await;
    federation.token("east").await;
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_before_release_0_5_is_told_to_upgrade_first() {
    let federation = Federation::start().await;
    let agent = || federation.agent(0, "east");
    let hello_of = |version: &str| {
        Request::Hello(wire::Registration {
            version: version.to_owned(),
            ..hello("east", '1')
        })
    };

    let mut publisher = Publisher::open(agent()).await.unwrap();
    publisher.commit(hello_of(VERSION)).await;
    let published = publisher.request(hello_of("0.4.0")).await;

    let report = wire::ReportRequest {
        instance: instance('1'),
        version: "0.4.0".to_owned(),
        ..Default::default()
    };
    let leases = agent().report(tokio_stream::iter([report])).await;
    let reported = leases.unwrap().into_inner().message().await;
    let watched = agent().watch(wire::WatchRequest::default()).await;

    for refusal in [published.err(), reported.err(), watched.err()] {
        let refusal = refusal.unwrap();
        assert_eq!(reason(&refusal), "agent_too_old");
        assert!(refusal.message().contains(UPGRADE_FIRST), "{refusal}");
    }
    federation.stop().await;
}

/// Opens the data directory of a single server, and runs none of its tasks.
async fn open(directory: &Path, drains_are_last_resort: Option<bool>) -> Result<App, Failure> {
    let (_trigger, process) = Process::new("isthmus-server");
    let mut config = Config {
        drains_are_last_resort,
        ..config(ServerId(1), directory)
    };

    let listeners = Listeners::bind(&config, &process).await?;
    config.members = vec![MemberConfig {
        id: config.id,
        api: listeners.api_addr().to_string(),
        raft: listeners.raft_addr().to_string(),
    }];
    App::build(config, listeners, &process).await
}

#[tokio::test(flavor = "multi_thread")]
async fn server_with_fences_by_default_starts_only_after_a_choice() {
    let directory = tempfile::tempdir().unwrap();
    create_ca(&parse("lab"), directory.path());

    // The clusterset has begun with release 0.3, and runs release 0.5.
    let node = open(directory.path(), None).await.unwrap().node();
    for to in [OWNERS_COMMAND_SET, OLDEST_COMMAND_SET] {
        let raise = vec![Command::RaiseCommandSet { to }];
        eventually(LONG, async || node.propose(raise.clone()).await.is_ok())
            .await
            .unwrap();
    }

    // A server saves its commit index only once a second, or after a large entry.
    let large_entry = vec![Command::RaiseCommandSet { to: 0 }; 1_000];
    node.propose(large_entry).await.unwrap();
    node.shutdown().await;
    drop(node);

    let failure = open(directory.path(), None).await.unwrap_err();
    assert!(failure.to_string().contains("--fence"), "{failure}");

    let app = open(directory.path(), Some(true)).await.unwrap();
    app.node().shutdown().await;
}
