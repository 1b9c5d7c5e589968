//! A configuration does not change when it is sent or stored. Invalid ones are rejected with the
//! path of the field.

use agent_api::gateway;
use agent_api::gateway_config::patch;
use agent_data_plane::GatewayConfig;
use proptest::prelude::*;
use prost::Message;

use crate::strategies;
use federation_testkit::protobuf::damage::{damaged, damages, error_after};

fn check_config(bytes: &[u8]) -> Result<(), TestCaseError> {
    let Ok(message) = gateway::GatewayConfig::decode(bytes) else {
        return Ok(());
    };

    if let Ok(config) = GatewayConfig::try_from(message) {
        prop_assert_eq!(
            GatewayConfig::try_from(gateway::GatewayConfig::from(&config)),
            Ok(config)
        );
    }

    Ok(())
}

proptest! {
    #[test]
    fn configuration_survives_protobuf_and_json(config in strategies::gateway_config()) {
        let bytes = gateway::GatewayConfig::from(&config).encode_to_vec();
        prop_assert_eq!(&GatewayConfig::try_from(gateway::GatewayConfig::decode(bytes.as_slice())?)?, &config);
        prop_assert_eq!(serde_json::from_str::<GatewayConfig>(&serde_json::to_string(&config)?)?, config);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        check_config(&bytes)?;
    }

    #[test]
    fn damaged_configurations_never_panic(config in strategies::gateway_config(), damages in damages()) {
        check_config(&damaged(&gateway::GatewayConfig::from(&config), &damages))?;
    }
}

#[test]
fn invalid_gateway_configurations_are_rejected_with_the_field() {
    type Change = fn(&mut gateway::GatewayConfig);
    fn expect(config: &mut gateway::GatewayConfig) -> &mut Option<gateway::mtls::Expect> {
        match &mut config.egress[0].groups[0].targets[0].via {
            Some(gateway::target::Via::Mtls(mtls)) => &mut mtls.expect,
            other => panic!("the valid configuration has an mTLS target, not {other:?}"),
        }
    }

    let cases: [(Change, &str); 11] = [
        (|_| {}, ""),
        (
            |c| c.ingress.push(c.ingress[0].clone()),
            "ingress[1]: duplicate of a previous element",
        ),
        (
            |c| c.egress.push(c.egress[0].clone()),
            "egress[1]: duplicate of a previous element",
        ),
        (
            |c| c.bundles = vec![gateway::TrustBundle::default()],
            "bundles[0].trust_domain: trust domain is empty",
        ),
        (
            |c| {
                let domain = |cluster: &str| gateway::ClusterDomain {
                    trust_domain: "east.lab".to_owned(),
                    cluster: cluster.to_owned(),
                };
                c.cluster_domains = vec![domain("east"), domain("west")];
            },
            "cluster_domains[1]: duplicate of a previous element",
        ),
        (
            |c| c.ingress[0].clusters.push("west".to_owned()),
            "ingress[0].clusters: must be empty if all_clusters is set",
        ),
        (
            |c| c.ingress[0].endpoints.push("x".to_owned()),
            "ingress[0].endpoints[0]: not an ip:port",
        ),
        (
            |c| c.egress[0].groups[0].targets.clear(),
            "egress[0].groups[0].targets: missing",
        ),
        (
            |c| c.egress[0].groups[0].targets[0].weight = 0,
            "egress[0].groups[0].targets[0].weight: 0 is not between 1 and 4294967295",
        ),
        (
            |c| *expect(c) = None,
            "egress[0].groups[0].targets[0].mtls.expect: missing",
        ),
        (
            |c| c.egress[0].vip = vec!["127.0.0.1".to_owned(); 3],
            "egress[0].vip: has 3 elements, more than 2",
        ),
    ];

    for (change, expected) in cases {
        assert_eq!(
            error_after::<_, GatewayConfig>(valid_config(), change),
            expected
        );
    }
}

fn valid_config() -> gateway::GatewayConfig {
    let target = gateway::Target {
        address: "127.0.0.1:15443".to_owned(),
        weight: 1,
        cluster: "west".to_owned(),
        via: Some(gateway::target::Via::Mtls(gateway::Mtls {
            sni: "outbound_.80_._.echo.demo.svc.clusterset.local".to_owned(),
            trust_domain: "west.lab".to_owned(),
            expect: Some(gateway::mtls::Expect::AnyOfNamespace("demo".to_owned())),
        })),
    };

    let namespace = "demo".to_owned();
    let service = "echo".to_owned();

    gateway::GatewayConfig {
        cluster: "east".to_owned(),
        trust_domain: "east.lab".to_owned(),
        ingress: vec![gateway::IngressRoute {
            namespace: namespace.clone(),
            service: service.clone(),
            port: 80,
            all_clusters: true,
            ..gateway::IngressRoute::default()
        }],
        egress: vec![gateway::EgressListener {
            namespace,
            service,
            port: 80,
            app: gateway::AppProtocol::Http.into(),
            undeclared: false,
            groups: vec![gateway::TargetGroup {
                targets: vec![target],
            }],
            ..gateway::EgressListener::default()
        }],
        ..gateway::GatewayConfig::default()
    }
}

fn drain(scope: &str, endpoints: &[&str]) -> gateway::CompletedDrain {
    let endpoints = endpoints.iter().map(ToString::to_string).collect();
    gateway::CompletedDrain {
        scope: scope.to_owned(),
        closes: true,
        endpoints,
    }
}

#[test]
fn drains_survive_protobuf_and_json_and_are_not_sent_as_a_patch() {
    let base = GatewayConfig::try_from(valid_config()).unwrap();
    assert!(!serde_json::to_string(&base).unwrap().contains("drains"));

    let drains = vec![
        drain("*", &[]),
        drain("demo/echo", &[]),
        drain("zone=a", &["10.0.0.1", "fd00::1"]),
    ];

    for message in [
        gateway::GatewayConfig {
            drains,
            ..valid_config()
        },
        gateway::GatewayConfig {
            withheld_endpoints: vec!["10.0.0.1".to_owned()],
            ..valid_config()
        },
    ] {
        let config = GatewayConfig::try_from(message.clone()).unwrap();
        assert_eq!(gateway::GatewayConfig::from(&config), message);
        assert_eq!(
            serde_json::from_str::<GatewayConfig>(&serde_json::to_string(&config).unwrap())
                .unwrap(),
            config
        );
        assert!(!patch::is_possible(&base, &config) && !patch::is_possible(&config, &base));
    }
}

#[test]
fn invalid_drains_are_rejected_with_the_field() {
    for (drains, expected) in [
        (
            vec![drain("*", &[]); 2],
            "drains[1]: duplicate of a previous element",
        ),
        (
            vec![drain("*", &[]); 258],
            "drains: has 258 elements, more than 257",
        ),
        (vec![drain("echo", &[])], "drains[0].scope: "),
        (
            vec![drain("*", &["10.0.0.1"])],
            "drains[0].endpoints: must be empty unless the scope is a zone",
        ),
        (
            vec![drain("zone=a", &["10.0.0.1:80"])],
            "drains[0].endpoints[0]: ",
        ),
    ] {
        let error = GatewayConfig::try_from(gateway::GatewayConfig {
            drains,
            ..valid_config()
        })
        .unwrap_err();
        assert!(error.to_string().starts_with(expected), "{error}");
    }
}
