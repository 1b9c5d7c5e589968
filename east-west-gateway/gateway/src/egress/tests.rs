use std::num::NonZeroU16;

use agent_data_plane::{DEFAULT_CONNECT_TIMEOUT, GatewayConfig, Target, TargetGroup, Via};
use federation_model::AppProtocol;
use federation_testkit::addresses::unused_ports;
use federation_trust::BundleSet;
use prometheus_client::registry::Registry;

use super::*;
use crate::config::Limits;
use crate::metrics::Metrics;

fn port(service: &str, port: u16) -> ServicePortId {
    ServicePortId {
        service: service.parse().unwrap(),
        port: NonZeroU16::new(port).unwrap(),
    }
}

fn applied(version: &str, imports: &[(&str, u16)]) -> Arc<AppliedConfig> {
    let egress = imports.iter().map(|(service, listen)| {
        let vip = vec!["240.240.0.1".parse().unwrap()];
        let outbound = EgressListener {
            vip,
            listen_port: NonZeroU16::new(*listen),
            app: AppProtocol::Tcp,
            connect_timeout: DEFAULT_CONNECT_TIMEOUT,
            sticky: false,
            affinity_seconds: None,
            active_cluster: None,
            groups: Arc::new(vec![TargetGroup {
                targets: vec![Target {
                    address: "127.0.0.1:1".parse().unwrap(),
                    weight: 1,
                    cluster: "east".parse().unwrap(),
                    via: Via::Plain,
                }],
            }]),
        };

        (port(service, 80), outbound)
    });

    let config = GatewayConfig {
        egress: egress.collect(),
        ..agent_data_plane::testing::gateway_config("east")
    };

    Arc::new(AppliedConfig {
        version: version.to_owned(),
        config,
    })
}

fn egress(max_listeners: usize) -> Egress {
    let metrics = Metrics::new(&mut Registry::default());
    let proxy = Arc::new(ProxyState::new(Limits::default(), metrics));
    let listen = vec!["127.0.0.1".parse().unwrap()];

    Egress::new(
        proxy,
        EgressOptions {
            enabled: true,
            listen,
            max_listeners,
        },
        None,
    )
}

/// The listener states of all services, in order.
fn states(egress: &Egress) -> Vec<(String, Option<String>)> {
    let state = egress.subscribe();
    let state = state.borrow();
    let failure = |state: &ListenerState| match state {
        ListenerState::Listening | ListenerState::Refusing => None,
        ListenerState::Failed(error) => Some(error.clone()),
    };

    state
        .listeners
        .iter()
        .map(|l| (l.target.service.name.to_string(), failure(&l.state)))
        .collect()
}

#[tokio::test]
async fn listener_above_limit_fails_until_another_closes() {
    let first = unused_ports(3);
    let mut egress = egress(2);
    let all = [
        ("demo/a", first),
        ("demo/b", first + 1),
        ("demo/c", first + 2),
    ];
    egress
        .proxy
        .apply(applied("v1", &all), BundleSet::default());
    egress.reconcile(&applied("v1", &all)).await;
    let seen = states(&egress);
    assert_eq!((seen[0].1.as_deref(), seen[1].1.as_deref()), (None, None));
    let problem = seen[2].1.clone().unwrap();
    assert!(
        problem.contains("allows only 2") && problem.contains("limit of open files"),
        "{problem}"
    );
    assert_eq!(egress.state.borrow().problems().len(), 1);

    // The retry succeeds because another listener was closed.
    let fewer = applied("v2", &all[1..]);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(60)).await;
    egress.reconcile(&fewer).await;
    assert_eq!(
        states(&egress),
        [("b".to_owned(), None), ("c".to_owned(), None)]
    );
}

#[tokio::test]
async fn port_conflict_is_reported_and_port_can_be_reassigned() {
    let first = unused_ports(1);
    let mut egress = egress(100);
    egress
        .reconcile(&applied("v1", &[("demo/a", first), ("demo/b", first)]))
        .await;

    let seen = states(&egress);
    assert_eq!(seen[0], ("a".to_owned(), None));
    assert_eq!(
        seen[1],
        (
            "b".to_owned(),
            Some("the address is used by demo/a:80".to_owned())
        )
    );

    // The old listener must be closed first, or the address is still in use.
    egress.reconcile(&applied("v2", &[("demo/b", first)])).await;
    assert_eq!(states(&egress), [("b".to_owned(), None)]);

    egress.reconcile(&applied("v3", &[])).await;
    assert_eq!(states(&egress), []);

    std::net::TcpListener::bind(("127.0.0.1", first)).unwrap();
}

#[test]
fn problem_report_is_limited() {
    let failed = |n: u16| ListenerStatus {
        transport: Transport::Tcp,
        listen: (std::net::Ipv4Addr::LOCALHOST, n).into(),
        target: port("demo/a", n),
        state: ListenerState::Failed("no".to_owned()),
    };

    let state = EgressState {
        version: None,
        listeners: (1..=2_000).map(failed).collect(),
    };

    let problems = state.problems();
    assert_eq!(problems.len(), 49);
    assert_eq!(
        problems[48],
        "egress: 1952 more listeners failed, see /status of the gateway"
    );
}
