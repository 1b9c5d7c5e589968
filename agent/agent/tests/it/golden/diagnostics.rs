//! `explain`, `analyze` and `authz` agree with the resources of Envoy.

use agent_policy::Semantics;

use super::outputs::{Outputs, outputs};

async fn translate(case: &str) -> Outputs {
    outputs(case, Semantics::Isthmus).await
}

#[tokio::test]
async fn explain_finds_external_and_udp_backends_of_an_ingress_gateway() {
    for (case, port, endpoint, resource) in [
        ("istio_gateway/external", 80, "api.example.com:443", "istio-ingress cds api.example.com:80"),
        ("ingress/udp", 53, "10.1.0.4:53", "ingress eds ingress_udp_53"),
    ] {
        let outputs = translate(case).await;
        let explained = &outputs[&format!("explain www.example.com:{port}")][0];
        assert!(
            explained["status"].is_null() && explained["targets"][0]["address"] == endpoint,
            "{explained}"
        );
        assert!(outputs[resource].to_string().contains(endpoint.split(':').next().unwrap()), "{case}");
    }
}

#[tokio::test]
async fn unresolved_destination_fails_in_envoy_and_in_diagnostics() {
    for (case, field) in
        [("sidecar/undefined_subset", "destination.subset"), ("sidecar/ambiguous_port", "destination.port")]
    {
        let outputs = translate(case).await;
        assert_eq!(
            outputs["sidecar vhds outbound/10.96.0.1:80"]["routes"][0]["direct_response"]["status"],
            503
        );
        assert_eq!(outputs["explain web.demo.svc.cluster.local:80"][0]["status"], 503, "{case}");
        let finding = outputs["analyze"][0].as_str().unwrap();
        assert!(finding.starts_with("Error") && finding.contains(field), "{finding}");
    }
}

#[tokio::test]
async fn unknown_provider_denies_in_envoy_and_in_diagnostics() {
    let outputs = translate("security/unknown_provider").await;
    assert!(outputs["sidecar ecds access_deny"].to_string().contains("policy[custom]"));
    assert_eq!(outputs["authz demo/web from shop/cart"][0]["decisions"][0]["verdict"], "refused");
    assert!(outputs["analyze"].to_string().contains("spec.provider.name"));
}
