//! The gateway control API on the local Unix socket.

use std::sync::Arc;
use std::time::SystemTime;

use agent_agent::control::GatewayStatus;
use agent_api::gateway::gateway_control_client::GatewayControlClient;
use agent_api::gateway::{IssueRequest, ReportRequest, WatchRequest};
use agent_api::gateway_config::patch;
use agent_data_plane::GatewayConfig;
use agent_harness::LocalApiServer;
use agent_ir::{Clusterset, GatewayEncoder};
use agent_testkit::clusterset::{config, egress, gateway_target, port};
use federation_kit::build_info;
use federation_kit::grpc::connect_local;
use federation_model::release::UPGRADE_FIRST;
use federation_model::{AppProtocol, CaId};
use federation_testkit::ca::Ca;
use federation_testkit::within_deadline;
use federation_trust::{Identity, PrivateKey};
use tonic::Code;
use tonic::transport::Channel;

use crate::support::gateway::{next_config, watch_request};

fn client(agent: &LocalApiServer) -> GatewayControlClient<Channel> {
    GatewayControlClient::new(connect_local(&agent.address))
}

#[tokio::test]
async fn gateway_gets_certificate_for_its_key() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let key = PrivateKey::generate().unwrap();
    let csr = key.csr().unwrap().0;

    let chain = client(&agent)
        .issue(IssueRequest { csr })
        .await
        .unwrap()
        .into_inner()
        .chain;

    let identity = Identity::new(chain.into_iter().map(Into::into).collect(), &key).unwrap();
    assert_eq!(
        identity.id().to_string(),
        "spiffe://east.lab/isthmus/gateway"
    );
    assert!(identity.not_after() > SystemTime::now());
}

#[tokio::test]
async fn invalid_certificate_requests_are_rejected() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let key = PrivateKey::generate().unwrap();
    let mut forged = key.csr().unwrap().0;
    let last = forged.len() - 1;
    forged[last] ^= 1;

    for csr in [Vec::new(), vec![0x30; 100], vec![0; 20_000], forged] {
        let status = client(&agent)
            .issue(IssueRequest { csr })
            .await
            .unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
        assert!(status.message().starts_with("csr: "), "{status}");
    }
}

type Change<'a> = &'a dyn Fn(&mut Clusterset);

#[tokio::test]
async fn patches_lead_to_the_same_configuration_and_version() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let mut expected = config([("east", &east), ("west", &west)]);
    agent.config.set(expected.clone());
    let watch = async |gateway: &str| {
        let request = watch_request(gateway);
        let mut stream = client(&agent).watch(request).await.unwrap().into_inner();
        (stream.message().await.unwrap().unwrap(), stream)
    };
    let (first, mut stream) = watch("running").await;
    let mut version = first.version.clone();
    let mut patched = GatewayConfig::try_from(first).unwrap();

    let set = |config: &mut Clusterset, service: &str, gateway: &str| {
        let port = port(service, 80);
        let groups = [vec![gateway_target(
            gateway.parse().unwrap(),
            "west",
            &port,
        )]];

        config
            .imports
            .insert(port, egress("240.240.0.1", AppProtocol::Http, groups));
    };
    // Each change, and whether it is sent as a patch.
    let changes: [(Change<'_>, bool); 6] = [
        (&|config| set(config, "demo/b", "192.0.2.1:15443"), true),
        (&|config| set(config, "demo/a", "192.0.2.1:15443"), true),
        (&|config| set(config, "demo/b", "192.0.2.2:15443"), true),
        (&|config| config.imports.clear(), false),
        (
            &|config| drop(Arc::make_mut(&mut config.trust).bundles.pop_last()),
            false,
        ),
        (&|config| set(config, "demo/b", "192.0.2.1:15443"), true),
    ];
    for (change, is_patch) in changes {
        change(&mut expected);
        agent.config.set(expected.clone());

        let message = within_deadline(stream.message()).await.unwrap().unwrap();
        let (whole, _) = watch("restarted").await;
        assert_eq!(
            (&message.version, whole.base_version.as_str()),
            (&whole.version, "")
        );

        let base_version = std::mem::replace(&mut version, whole.version);
        assert_ne!(version, base_version);

        patched = if is_patch {
            assert_eq!(
                (&message.base_version, message.egress.len()),
                (&base_version, 1)
            );
            patch::apply(&patched, message).unwrap()
        } else {
            message.try_into().unwrap()
        };

        assert_eq!(patched, GatewayEncoder::default().encode(&expected));
    }
}

#[tokio::test]
async fn watch_sends_configuration_and_changes() {
    let east = Ca::new("east");
    let west = Ca::new("west");
    let agent = LocalApiServer::start(&east).await;
    let mut client = client(&agent);
    let watching = tokio::spawn({
        let mut client = client.clone();
        async move {
            client
                .watch(watch_request("gw-0"))
                .await
                .unwrap()
                .into_inner()
        }
    });
    let connected = agent.gateways.wait_for(|all| {
        all.get("gw-0")
            .is_some_and(|gateway| gateway.open_watches == 1)
    });
    within_deadline(connected).await;

    let mut expected = config([("east", &east), ("west", &west)]);
    agent.config.set(expected.clone());
    let mut stream = within_deadline(watching).await.unwrap();
    let first = stream.message().await.unwrap().unwrap();
    assert!(!first.version.is_empty());
    let version = first.version.clone();
    let first = GatewayConfig::try_from(first).unwrap();
    assert_eq!(first, GatewayEncoder::default().encode(&expected));

    let echo = port("demo/echo", 80);
    let groups = [vec![gateway_target(
        "192.0.2.1:15443".parse().unwrap(),
        "west",
        &echo,
    )]];
    expected
        .imports
        .insert(echo, egress("240.240.0.1", AppProtocol::Http, groups));
    agent.config.set(expected.clone());
    let second = within_deadline(stream.message()).await.unwrap().unwrap();
    assert_ne!(second.version, version);
    let version = second.version.clone();
    assert_eq!(
        next_config(Some(&first), second),
        GatewayEncoder::default().encode(&expected)
    );
    // Other gateways get the same version of the same configuration.
    let mut other = client
        .watch(watch_request("gw-1"))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(other.message().await.unwrap().unwrap().version, version);

    let report = ReportRequest {
        gateway: "gw-0".to_owned(),
        version: version.clone(),
        problems: vec![
            "cannot listen on 240.240.0.1:80".to_owned(),
            "x".repeat(10_000),
        ],
        authority: vec![7; 32],
        drained_connections: vec![agent_api::gateway::DrainedConnections {
            scope: "*".to_owned(),
            open: 3,
        }],
        certificate: None,
    };
    client.report(report).await.unwrap();
    let problems = vec![
        "cannot listen on 240.240.0.1:80".to_owned(),
        "x".repeat(512),
    ];
    let ca = Some(CaId([7; 32]));
    let version = Some(version);
    let applied_sequence = 2;
    let status = GatewayStatus {
        program_version: build_info::version().to_owned(),
        version,
        problems,
        open_watches: 1,
        applied_sequence,
        ca,
        drained_connections: [(federation_model::DrainScope::Cluster, 3)].into(),
        ..GatewayStatus::default()
    };
    assert_eq!(agent.gateways.all()["gw-0"], status);

    agent.stop.cancel();
    assert!(within_deadline(stream.message()).await.unwrap().is_none());
    assert!(within_deadline(other.message()).await.unwrap().is_none());
    within_deadline(agent.task).await.unwrap();
    assert_eq!(agent.gateways.all()["gw-0"].open_watches, 0);
}

#[tokio::test]
async fn gateway_of_a_release_before_0_5_is_rejected_with_the_next_step() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    agent.config.set(config([("east", &east)]));
    let watch = async |version: &str| {
        let request = WatchRequest {
            version: version.to_owned(),
            ..watch_request("gateway")
        };
        client(&agent).watch(request).await.map(drop)
    };

    for version in ["", "0.4.0 (69e45f08)"] {
        let status = watch(version).await.unwrap_err();
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(status.message().ends_with(UPGRADE_FIRST), "{status}");
    }
    assert!(agent.gateways.all().is_empty());

    watch("0.5.0 (6616b36c)").await.unwrap();
}

#[tokio::test]
async fn number_and_length_of_gateway_names_are_limited() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let mut client = client(&agent);

    for gateway in [String::new(), "x".repeat(300)] {
        let report = ReportRequest {
            gateway: gateway.clone(),
            ..ReportRequest::default()
        };
        assert_eq!(
            client.report(report).await.unwrap_err().code(),
            Code::InvalidArgument
        );

        assert_eq!(
            client
                .watch(watch_request(&gateway))
                .await
                .unwrap_err()
                .code(),
            Code::InvalidArgument
        );
    }

    // Above the limit, a new gateway replaces the oldest one without a watch.
    for n in 0..65 {
        client
            .report(ReportRequest {
                gateway: format!("gw-{n}"),
                ..ReportRequest::default()
            })
            .await
            .unwrap();
    }

    let gateways = agent.gateways.all();
    assert_eq!(
        (
            gateways.len(),
            gateways.contains_key("gw-0"),
            gateways.contains_key("gw-1")
        ),
        (64, false, true)
    );

    // Gateways with a watch are not replaced.
    agent.config.set(config([("east", &east)]));

    let mut watches = Vec::new();
    for n in 0..64 {
        let gateway = format!("watcher-{n}");
        watches.push(client.watch(watch_request(&gateway)).await.unwrap());
    }

    let report = ReportRequest {
        gateway: "one-more".to_owned(),
        ..ReportRequest::default()
    };
    assert_eq!(
        client.report(report).await.unwrap_err().code(),
        Code::ResourceExhausted
    );
}
