//! Ingress gateways, waypoints and the Secrets of DestinationRules are enabled separately.

use agent_testkit::clusterset::config;
use agent_testkit::resources::{Resources, pod, resource, service, settings};
use agent_translate::Translator;
use federation_testkit::ca::Ca;
use serde_json::{Value, json};

fn gateway(name: &str, class: &str, port: u16, protocol: &str) -> [Value; 2] {
    let listener = json!({"name": "main", "port": port, "protocol": protocol});
    let mut gateway = resource(
        "Gateway",
        name,
        json!({"gatewayClassName": class, "listeners": [listener]}),
    );

    gateway["apiVersion"] = "gateway.networking.k8s.io/v1".into();
    [
        gateway,
        resource(
            "GatewayClass",
            class,
            json!({"controllerName": "isthmus.dev/gateway"}),
        ),
    ]
}

#[test]
fn agent_with_only_waypoints_runs_no_ingress_gateway() {
    let server =
        json!({"port": {"number": 80, "name": "http", "protocol": "HTTP"}, "hosts": ["*"]});
    let mut of_istio = resource(
        "Gateway",
        "old",
        json!({"selector": {"istio": "edge"}, "servers": [server]}),
    );

    of_istio["apiVersion"] = "networking.istio.io/v1".into();
    let mut resources = vec![of_istio];
    resources.extend(gateway("public", "isthmus", 80, "HTTP"));
    resources.extend(gateway("way", "isthmus-waypoint", 15_008, "HBONE"));

    for (has_ingress, classes, gateways) in [
        (
            true,
            vec!["isthmus", "isthmus-waypoint"],
            vec!["istio=edge", "public", "way"],
        ),
        (false, vec!["isthmus-waypoint"], vec!["way"]),
    ] {
        let mut settings = settings();
        settings.ingress.enabled = has_ingress;
        settings.ingress.waypoints = true;
        assert_eq!(settings.ingress.classes(), classes);

        let federation = config([("east", &Ca::new("east"))]);
        let translation =
            Resources::decode(&resources).translate(&mut Translator::new(settings), federation);
        let planned: Vec<_> = translation
            .ingresses
            .gateways
            .keys()
            .map(|key| &*key.name)
            .collect();

        assert_eq!(planned, gateways);
    }
}

#[test]
fn agent_reads_the_secret_of_a_destination_rule_only_if_a_setting_allows_it() {
    let rule = json!({
        "host": "db", "workloadSelector": {"matchLabels": {"app": "client"}},
        "trafficPolicy": {"tls": {"mode": "MUTUAL", "credentialName": "db-client"}},
    });

    let mut resources = service("db", "10.96.0.1", ("tcp", 5_432), &[]);
    resources.push(pod(
        "client",
        "client",
        "10.0.0.1",
        json!({"app": "client"}),
    ));

    resources.push(resource("DestinationRule", "db", rule));

    for (has_ingress, read_secrets, is_read) in [
        (true, false, true),
        (false, true, true),
        (false, false, false),
    ] {
        let mut settings = settings();
        settings.ingress.enabled = has_ingress;
        settings.read_secrets = read_secrets;
        settings.semantics = agent_policy::Semantics::Istio;

        let federation = config([("east", &Ca::new("east"))]);
        let translation =
            Resources::decode(&resources).translate(&mut Translator::new(settings), federation);
        assert_eq!(
            !translation.references.is_empty(),
            is_read,
            "{has_ingress} {read_secrets}"
        );
    }
}
