//! What node proxies accept from waypoints, and when clients use them.

use agent_ambient::{Hop, Inbound};
use agent_objects::source_state::Reason;
use agent_testkit::clusterset::config;
use agent_testkit::resources::{Resources, resource, service, settings};
use agent_translate::analysis::{Analyzer, Inventory};
use federation_model::testing::parse;
use serde_json::{Value, json};

use super::{Cluster, WEB, policy};

pub(super) const ENVOY: &str = "10.0.0.9:15008";

/// Only `web` uses the waypoint.
pub(super) fn cluster(resources: Vec<Value>) -> Cluster {
    let listener = json!({"name": "mesh", "port": 15008, "protocol": "HBONE"});
    let mut gateway = resource(
        "Gateway",
        "way",
        json!({"gatewayClassName": "isthmus-waypoint", "listeners": [listener]}),
    );

    gateway["apiVersion"] = "gateway.networking.k8s.io/v1".into();
    let class = resource(
        "GatewayClass",
        "isthmus-waypoint",
        json!({"controllerName": "isthmus.dev/gateway"}),
    );

    let envoys = service("way-isthmus", "10.96.0.9", ("tcp", 15_008), &[parse(ENVOY)]);
    Cluster {
        labels: json!({"isthmus.dev/use-waypoint": "way"}),
        ..Cluster::new([vec![class, gateway], envoys, resources].concat())
    }
}

fn inbound(account: &str, hop: Hop) -> Inbound {
    let client = Some(parse(&format!("spiffe://east.lab/ns/demo/sa/{account}")));
    Inbound {
        client,
        routed_for: None,
        source: parse("10.0.0.9"),
        destination: parse(WEB),
        server_name: String::new(),
        service: None,
        hop,
    }
}

#[test]
fn only_the_waypoint_can_skip_policies_or_name_a_client() {
    let config = cluster(vec![policy(
        "DENY",
        json!({"to": [{"operation": {"paths": ["/admin"]}}]}),
    )])
    .config();
    let member = config.pods["web"].member.as_ref().unwrap();
    let allows = |account, hop| {
        member
            .authorize(config.federation.as_ref().unwrap(), &inbound(account, hop))
            .is_ok()
    };
    assert!(allows("way-isthmus", Hop::FromWaypoint) && allows("db", Hop::ToWaypoint));
    assert_eq!(
        [Hop::FromWaypoint, Hop::NotHttp, Hop::Direct].map(|hop| allows("db", hop)),
        [false; 3]
    );

    let resolve = |account, named: &str| {
        let mut inbound = inbound(account, Hop::ToWaypoint);
        inbound
            .resolve_client(
                member.waypoint.as_ref(),
                &[format!("isthmus-client {named}").as_bytes().into()],
            )
            .ok()?;
        Some(format!("{} {}", inbound.source, inbound.client?))
    };
    let admin = "10.0.0.7 spiffe://east.lab/ns/demo/sa/admin";
    assert_eq!(
        [
            resolve("way-isthmus", admin),
            resolve("db", admin),
            resolve("way-isthmus", "10.0.0.7 -")
        ],
        [Some(admin.to_owned()), None, None]
    );
}

#[test]
fn clients_use_a_waypoint_only_if_it_serves_all_endpoints() {
    let target = |protocol, endpoints: &[_]| {
        let route = cluster(service("web", "10.96.0.1", (protocol, 80), endpoints))
            .config()
            .route("demo/web", parse("10.96.0.1:80"))
            .unwrap();

        route
            .http
            .as_ref()?
            .port
            .targets()
            .next()
            .map(|target| target.address)
    };

    assert_eq!(target("grpc", &[parse(WEB)]), Some(parse(ENVOY)));
    assert_eq!(target("grpc", &[parse(WEB), parse("10.0.0.2:8080")]), None);
    assert_eq!(target("grpc", &[]), None);
    assert_eq!(target("tcp", &[parse(WEB)]), None);
}

#[test]
fn analysis_warns_about_a_waypoint_and_http_policies_on_an_undeclared_port() {
    let findings = |protocol| {
        let policies = vec![
            policy(
                "DENY",
                json!({"to": [{"operation": {"paths": ["/admin"]}}]}),
            ),
            resource("RequestAuthentication", "all", json!({})),
            resource(
                "RateLimitPolicy",
                "all",
                json!({"limits": [{"requests": 10}]}),
            ),
        ];

        let cluster = cluster(
            [
                service("web", "10.96.0.1", (protocol, 80), &[parse(WEB)]),
                policies,
            ]
            .concat(),
        );

        let objects = Resources::decode(&cluster.resources).objects;
        let translation = cluster.translation(config([]));
        let all = Analyzer::new(settings())
            .update(&objects, Inventory::new(&translation))
            .unwrap();
        let undeclared = all
            .into_iter()
            .filter(|finding| finding.reason == Reason::UndeclaredProtocol);

        undeclared
            .map(|finding| finding.resource().unwrap().0.kind)
            .collect::<Vec<_>>()
    };

    assert_eq!(
        findings("web"),
        [
            "Service",
            "AuthorizationPolicy",
            "RequestAuthentication",
            "RateLimitPolicy"
        ]
    );
    assert!(findings("http").is_empty() && findings("tcp").is_empty());
}
