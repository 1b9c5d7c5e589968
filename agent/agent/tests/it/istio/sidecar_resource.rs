//! Sidecar resources, and policies for the connections to a pod.

use agent_testkit::clusterset::port;
use agent_testkit::resources::service;
use federation_testkit::ca::bundles;

use super::*;
use crate::support::backend::Backend;
use crate::support::peers;

/// Forwards the port for redirected connections to an application.
pub(super) const INGRESS: &str = "
Sidecar client:
  workloadSelector: {labels: {app: client}}
  ingress: [{port: {number: 15006, name: http, protocol: HTTP}, defaultEndpoint: '$0'}]
";

#[tokio::test]
async fn egress_hosts_have_ports_and_exclusions() {
    let mut sidecar = sidecar().await;

    // Addresses near those of pods are always reachable.
    let server = sidecar.start_pod("store").await;
    sidecar.cluster.extend(service(
        "store",
        &OUTSIDE.to_string(),
        ("http", 15_001),
        &[server],
    ));

    for (egress, is_allowed) in [
        ("{hosts: ['*/*', '~other/*']}", true),
        (
            "{hosts: ['*/*', '~demo/store.demo.svc.cluster.local']}",
            false,
        ),
        (
            "{port: {number: 15001, protocol: HTTP}, hosts: [./store.demo.svc.cluster.local, ./idle.demo.svc.cluster.local]}",
            true,
        ),
        (
            "{port: {number: 80, protocol: HTTP}, hosts: [./*]}, {hosts: [./idle.demo.svc.cluster.local]}",
            false,
        ),
        (
            "{port: {number: 15001, protocol: HTTP}, hosts: [./idle.demo.svc.cluster.local]}, {hosts: [./*]}",
            false,
        ),
    ] {
        apply(
            &mut sidecar,
            &yaml(
                "Sidecar default: {outboundTrafficPolicy: {mode: REGISTRY_ONLY}, egress: [$0]}",
                &[&egress],
            ),
        )
        .await;

        assert_eq!(
            exchange(sidecar.address("outside"), "", "/", "")
                .await
                .contains("store"),
            is_allowed,
            "{egress}"
        );
    }
}

#[tokio::test]
async fn ingress_forwards_a_port_within_the_inbound_limits() {
    let mut sidecar = sidecar().await;
    let backend = Backend::start("application").await;
    let inbound = (sidecar.pod, 15_006).into();

    for (listens, reached) in [
        ("127.0.0.1", "127.0.0.1".to_owned()),
        ("0.0.0.0", sidecar.pod.to_string()),
    ] {
        apply(
            &mut sidecar,
            &yaml(INGRESS, &[&format!("{listens}:{}", backend.port)]),
        )
        .await;

        assert_has(
            &exchange(inbound, "", "/address", "").await,
            &format!("{reached}:{}", backend.port),
        );
    }

    let application = sidecar.start_pod("application").await;
    apply(
        &mut sidecar,
        &yaml(
            &[
                INGRESS,
                "  inboundConnectionPool: {http: {http2MaxRequests: 1}}",
            ]
            .concat(),
            &[&application],
        ),
    )
    .await;

    tokio::spawn(exchange(inbound, "", "/slow", ""));
    while within_deadline(sidecar.received.recv()).await.unwrap().1 != "/slow" {}
    assert_has(&exchange(inbound, "", "/", "").await, "overflow");
}

#[tokio::test]
async fn policies_in_istio_system_apply_to_the_mesh() {
    let mut sidecar = sidecar().await;
    let application = sidecar.start_pod("application").await;
    let inbound = (sidecar.pod, 15_006).into();
    sidecar.cluster.extend(yaml(INGRESS, &[&application]));

    let policies = "
AuthorizationPolicy istio-system/door: {action: DENY, rules: [{to: [{operation: {notPaths: [/door/*, /gate/**]}}]}]}
RequestAuthentication istio-system/door: {jwtRules: [{issuer: doorman}]}";
    apply(&mut sidecar, &yaml(policies, &[])).await;

    // The issuer of this token is `doorman`.
    let token = "authorization: Bearer eyJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJkb29ybWFuIn0.c2ln\r\n";
    for (path, headers, status) in [
        ("/door/a", "", 200),
        ("/gate/a", "", 403),
        ("/gate/*a", "", 200),
        ("/door/a", token, 401),
    ] {
        assert_has(
            &exchange(inbound, "", path, headers).await,
            &format!("HTTP/1.1 {status}"),
        );
    }

    apply(
        &mut sidecar,
        &yaml(
            "PeerAuthentication istio-system/default: {mtls: {mode: STRICT}}",
            &[],
        ),
    )
    .await;
    assert_eq!(exchange(inbound, "", "/", "").await, "");
}

#[tokio::test]
async fn trust_domain_aliases_extend_principals_but_not_to_gateways() {
    let mut sidecar = sidecar().await;
    let application = sidecar.start_pod("application").await;
    let inbound = (sidecar.pod, 15_006).into();

    sidecar.cluster.extend(
        [
            yaml(INGRESS, &[&application]),
            service("own", "None", ("http", 80), &[inbound]),
        ]
        .concat(),
    );

    let exported = port("demo/own", 80);
    sidecar.gateways.exports.insert(
        exported.clone(),
        agent_testkit::clusterset::exported_route(),
    );

    let gateway = federation_trust::infra::gateway_id(&"west.lab".parse().unwrap()).to_string();

    let west = "spiffe://west.lab/ns/demo/sa/web";
    for (aliases, source, client, status) in [
        (
            json!([]),
            "principals: [cluster.local/ns/demo/sa/web]",
            west,
            403,
        ),
        (
            json!(["west.lab"]),
            "principals: [cluster.local/ns/demo/sa/web]",
            west,
            200,
        ),
        (
            json!(["west.lab"]),
            "principals: [cluster.local/ns/demo/sa/other]",
            west,
            403,
        ),
        (
            json!(["west.lab"]),
            "notPrincipals: [cluster.local/ns/demo/sa/web]",
            west,
            403,
        ),
        (json!(["west.lab"]), "namespaces: [demo]", west, 200),
        (
            json!(["west.lab"]),
            "principals: ['*', cluster.local/*]",
            &gateway,
            403,
        ),
        (
            json!(["old.example"]),
            "principals: [old.example/ns/demo/sa/web]",
            "spiffe://east.lab/ns/demo/sa/web",
            200,
        ),
    ] {
        sidecar.translator = Translator::new(MeshSettings {
            aliases: serde_json::from_value(aliases).unwrap(),
            ..istio()
        });

        apply(
            &mut sidecar,
            &yaml(
                "AuthorizationPolicy own: {rules: [{from: [{source: {$0}}]}]}",
                &[&source],
            ),
        )
        .await;

        let ca = if client.contains("west") {
            &sidecar.west
        } else {
            &sidecar.east
        };

        let response = peers::mtls_get(
            inbound,
            &exported.sni(),
            Some((ca, client)),
            bundles([&sidecar.east]),
        )
        .await;
        assert_eq!(response.unwrap().0, status, "{source} {client}");
    }
}

#[tokio::test]
async fn trust_domain_alias_admits_certificates_only_if_a_cluster_has_that_domain() {
    let mut sidecar = sidecar().await;
    let application = sidecar.start_pod("application").await;
    let inbound = (sidecar.pod, 15_006).into();

    sidecar.cluster.extend(
        [
            yaml(INGRESS, &[&application]),
            service("own", "None", ("http", 80), &[inbound]),
        ]
        .concat(),
    );

    let exported = port("demo/own", 80);
    sidecar.gateways.exports.insert(
        exported.clone(),
        agent_testkit::clusterset::exported_route(),
    );

    let aliases = serde_json::from_value(json!(["old.lab"])).unwrap();
    sidecar.translator = Translator::new(MeshSettings { aliases, ..istio() });

    let policy = "AuthorizationPolicy own: {rules: [{from: [{source: {namespaces: [demo]}}]}]}";
    let old = federation_testkit::ca::Ca::new("old");

    for owner in ["none", "federated", "cluster"] {
        let trust = std::sync::Arc::make_mut(&mut sidecar.gateways.trust);
        let domain = old.0.domain();

        if owner == "federated" {
            trust.bundles.insert(domain.clone(), old.bundle());
        } else if owner == "cluster" {
            trust
                .cluster_domains
                .insert(domain.clone(), "north".parse().unwrap());
        }

        apply(&mut sidecar, &yaml(policy, &[])).await;
        let client = Some((&old, "spiffe://old.lab/ns/demo/sa/web"));
        let response =
            peers::mtls_get(inbound, &exported.sni(), client, bundles([&sidecar.east])).await;
        assert_eq!(
            response.is_ok_and(|(status, _)| status == 200),
            owner == "cluster",
            "{owner}"
        );
    }
}

#[tokio::test]
async fn reset_behind_a_sidecar_is_retried_only_on_request() {
    let mut sidecar = sidecar().await;
    let application = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .unwrap();
    sidecar
        .cluster
        .extend(yaml(INGRESS, &[&application.local_addr().unwrap()]));

    tokio::spawn(async move {
        for response in ["", "", "HTTP/1.1 204 No Content\r\n\r\n"] {
            let (mut stream, _) = application.accept().await.unwrap();
            assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });

    let inbound = (sidecar.pod, 15_006).into();
    sidecar.cluster.extend(service(
        "store",
        &OUTSIDE.to_string(),
        ("http", 15_001),
        &[inbound],
    ));

    let route = "VirtualService store: {hosts: [store], http: [{route: [{destination: {host: store}}], retries: {attempts: 3, retryOn: $0}}]}";

    for (condition, status) in [
        ("connect-failure", "HTTP/1.1 503"),
        ("reset", "HTTP/1.1 204"),
    ] {
        apply(&mut sidecar, &yaml(route, &[&condition])).await;
        assert_has(
            &exchange((OUTSIDE, 15_001).into(), "", "/", "").await,
            status,
        );
    }
}
