//! A configuration does not change when it is sent or stored. Invalid ones are rejected with the path of the field.

use agent_api::gateway;
use agent_data_plane::GatewayConfig;
use proptest::prelude::*;
use prost::Message;

use crate::damage::{damaged, damages, error_after};
use crate::strategies;

fn check_config(bytes: &[u8]) -> Result<(), TestCaseError> {
    let Ok(message) = gateway::GatewayConfig::decode(bytes) else { return Ok(()) };
    if let Ok(config) = GatewayConfig::try_from(message) {
        prop_assert_eq!(GatewayConfig::try_from(gateway::GatewayConfig::from(&config)), Ok(config));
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
        (|c| c.ingress.push(c.ingress[0].clone()), "ingress[1]: duplicate of a previous element"),
        (|c| c.egress.push(c.egress[0].clone()), "egress[1]: duplicate of a previous element"),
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
        (|c| c.ingress[0].endpoints.push("x".to_owned()), "ingress[0].endpoints[0]: not an ip:port"),
        (|c| c.egress[0].groups[0].targets.clear(), "egress[0].groups[0].targets: missing"),
        (
            |c| c.egress[0].groups[0].targets[0].weight = 0,
            "egress[0].groups[0].targets[0].weight: 0 is not between 1 and 4294967295",
        ),
        (|c| *expect(c) = None, "egress[0].groups[0].targets[0].mtls.expect: missing"),
        (|c| c.egress[0].vip = vec!["127.0.0.1".to_owned(); 3], "egress[0].vip: has 3 elements, more than 2"),
    ];
    for (change, expected) in cases {
        assert_eq!(error_after::<_, GatewayConfig>(valid_config(), change), expected);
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
    let (namespace, service) = ("demo".to_owned(), "echo".to_owned());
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
            groups: vec![gateway::TargetGroup { targets: vec![target] }],
            ..gateway::EgressListener::default()
        }],
        ..gateway::GatewayConfig::default()
    }
}
