//! `explain`, `analyze` and `authz` agree with the resources of Envoy.

use agent_policy::Semantics;
use serde_json::{Value, json};

use super::agent::Agent;
use super::outputs::{Outputs, outputs, pages};

async fn translate(case: &str) -> Outputs {
    outputs(case, Semantics::Isthmus).await
}

#[tokio::test]
async fn explain_finds_external_and_udp_backends_of_an_ingress_gateway() {
    for (case, port, endpoint, resource) in [
        (
            "istio_gateway/external",
            80,
            "api.example.com:443",
            "istio-ingress cds api.example.com:80@demo",
        ),
        (
            "ingress/udp",
            53,
            "10.1.0.4:53",
            "ingress eds ingress_udp_53",
        ),
    ] {
        let outputs = translate(case).await;
        let explained = &outputs[&format!("explain www.example.com:{port}")][0];
        assert!(
            explained["status"].is_null() && explained["targets"][0]["address"] == endpoint,
            "{explained}"
        );

        assert!(
            outputs[resource]
                .to_string()
                .contains(endpoint.split(':').next().unwrap()),
            "{case}"
        );
    }
}

#[tokio::test]
async fn unresolved_destination_fails_in_envoy_and_in_diagnostics() {
    for (case, field) in [
        ("sidecar/undefined_subset", "destination.subset"),
        ("sidecar/ambiguous_port", "destination.port"),
    ] {
        let outputs = translate(case).await;
        assert_eq!(
            outputs["sidecar vhds outbound/10.96.0.1:80"]["routes"][0]["direct_response"]["status"],
            503
        );
        assert_eq!(
            outputs["explain web.demo.svc.cluster.local:80"][0]["status"], 503,
            "{case}"
        );

        let finding = outputs["analyze"][0].as_str().unwrap();
        assert!(
            finding.starts_with("Error") && finding.contains(field),
            "{finding}"
        );
    }
}

#[tokio::test]
async fn unknown_provider_denies_in_envoy_and_in_diagnostics() {
    let outputs = translate("security/unknown_provider").await;
    assert!(
        outputs["sidecar ecds access_deny"]
            .to_string()
            .contains("policy[custom]")
    );

    assert_eq!(
        outputs["authz demo/web from shop/cart"][0]["decisions"][0]["verdict"],
        "refused"
    );
    assert!(
        outputs["analyze"]
            .to_string()
            .contains("spec.provider.name")
    );
}

#[tokio::test]
async fn explain_shows_plaintext_only_for_the_clients_that_send_it() {
    for (case, pod, source) in [
        (
            "sidecar/tls_disabled_for_client",
            "shop/cart",
            Some("DestinationRule shop/web"),
        ),
        ("sidecar/tls_disabled_for_client", "demo/web-1", None),
        (
            "ambient/tls_disabled_for_client",
            "shop/till",
            Some("DestinationRule shop/web"),
        ),
        ("ambient/origination_for_client", "shop/till", None),
    ] {
        let port = explain(case, "demo/web", pod).await;
        assert_eq!(
            (
                port["targets"][0]["mtls"].is_null(),
                port["sources"][0].as_str()
            ),
            (source.is_some(), source),
            "{case}: {port}"
        );
    }
}

#[tokio::test]
async fn explain_shows_plaintext_for_a_host_that_the_sidecar_resource_leaves_out() {
    let port = explain("sidecar/egress_hosts", "demo/db", "shop/cart").await;
    assert_eq!(
        (&port["targets"][0]["address"], &port["targets"][0]["mtls"]),
        (&json!("ORIGINAL-DESTINATION:5432"), &Value::Null)
    );

    assert_eq!(port["sources"], json!(["Sidecar shop/default"]));
    assert!(
        explain("sidecar/egress_hosts", "demo/db", "shop/till").await["targets"][0]["mtls"]
            .is_string()
    );
}

#[tokio::test]
async fn explain_shows_no_target_for_a_client_whose_failover_a_route_blocks() {
    let case = "waypoint/route_blocks_failover";
    let ambient = explain(case, "demo/db", "shop/till").await;
    assert_eq!(ambient["targets"], json!([]), "{ambient}");
    assert_eq!(ambient["sources"], json!(["HTTPRoute demo/db"]));

    let with_sidecar = explain(case, "demo/db", "shop/cart").await;
    assert_eq!(
        with_sidecar["targets"][0]["cluster"], "west",
        "{with_sidecar}"
    );
}

/// The first port of a service, with Istio's semantics.
async fn explain(case: &str, service: &str, pod: &str) -> Value {
    let resources = super::resources(case);
    let translation = Agent::new(&resources, Semantics::Istio)
        .apply(&resources)
        .translation;

    pages(&translation)
        .await
        .get(service, &[("pod", pod)])
        .await[0]
        .take()
}
