//! The Services of converted gateways.

use super::*;

/// The gateways in the chart values, and the differences.
fn convert(profile: &str, spec: Value) -> (Value, Vec<String>) {
    let mut fields = Fields(spec);
    let mut installation = Installation::default();
    let differences = of_operator(&mut fields, profile, "istio-system", &mut installation);
    (
        installation.values.at("/ingress/gateways").clone(),
        [differences, fields.rest()].concat(),
    )
}

#[test]
fn gateways_have_the_ports_of_their_profile() {
    let ports = |gateway: &Value| {
        let describe = |port: &Value| format!("{} {}", port.text("/name"), port.number("/port"));
        Vec::from_iter(gateway.list("/ports").iter().map(describe)).join(", ")
    };

    for (profile, expected) in [
        ("default", vec!["status-port 15021, http2 80, https 443"]),
        (
            "demo",
            vec![
                "status-port 15021, http2 80, https 443, tcp 31400, tls 15443",
                "http2 80, https 443",
            ],
        ),
        ("minimal", vec![]),
    ] {
        let (gateways, differences) = convert(profile, json!({}));
        assert_eq!(
            Vec::from_iter(gateways.list("").iter().map(ports)),
            expected,
            "{profile}"
        );
        assert_eq!(differences, [""; 0]);
    }
}

#[test]
fn listed_ports_keep_their_names_and_node_ports() {
    let tcp = json!({"name": "http", "port": 80, "targetPort": 8080, "nodePort": 31080});
    let service = json!({"type": "NodePort", "ports": [tcp, {"port": 443, "protocol": "UDP"}]});
    for spec in [
        json!({"components": {"ingressGateways": [{"name": "istio-ingressgateway", "k8s": {"service": service}}]}}),
        json!({"values": {"gateways": {"istio-ingressgateway": service}}}),
    ] {
        let (gateways, differences) = convert("default", spec);
        assert_eq!(gateways.at("/0/ports"), &json!([tcp]));
        assert_eq!(gateways.text("/0/parameters/serviceType"), "NodePort");
        assert!(
            matches!(differences.as_slice(), [only] if only.contains("UDP port 443")),
            "{differences:?}"
        );
    }
}

#[test]
fn running_gateway_keeps_its_node_ports_and_reports_other_fields() {
    let port = json!({"name": "status-port", "port": 15021, "nodePort": 31021});
    let service =
        json!({"spec": {"ports": [port], "sessionAffinity": "None", "externalIPs": ["192.0.2.1"]}});
    let mut installation = Installation::default();

    let differences = of_deployment(
        &json!({"metadata": {"name": "edge"}}),
        &service,
        &mut installation,
    );

    assert_eq!(
        installation.values.at("/ingress/gateways/0/ports"),
        &json!([port])
    );
    assert!(
        matches!(differences.as_slice(), [only] if only.contains("externalIPs")),
        "{differences:?}"
    );
}
