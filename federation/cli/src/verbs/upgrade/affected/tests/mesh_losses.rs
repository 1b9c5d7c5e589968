//! What the upgrade lists for the Service `shop/app`, whose pod has a sidecar.

use super::*;

const APP: &str = "---
{apiVersion: v1, kind: Service, metadata: {name: app, namespace: shop}, spec: {clusterIP: 10.96.0.8, selector: {app: a}, ports: [{name: web, port: 80}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, metadata: {name: app, namespace: shop, labels: {kubernetes.io/service-name: app}},
  ports: [{name: web, port: 8080}], endpoints: [{addresses: [10.1.0.1]}, {addresses: [10.1.0.7]}]}
---
{apiVersion: v1, kind: Pod, metadata: {name: app, namespace: shop, labels: {app: a, isthmus.dev/sidecar: 'true'}}, status: {podIPs: [{ip: 10.1.0.1}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: stranger, namespace: other}, status: {podIPs: [{ip: 10.1.0.2}]}}
";

fn losses(kind: &str, spec: &str) -> Vec<String> {
    let mut resource = istio(kind, "shop/app", spec);
    if kind != "DestinationRule" {
        resource = resource.replace("networking.istio.io", "security.istio.io");
    }

    let state = state(&format!("{APP}{resource}"), &[], FederationView::default());
    let found = super::super::mesh_losses::find(&state);
    found.into_iter().map(|loss| loss.description).collect()
}

#[test]
fn upgrade_lists_the_clients_and_ports_that_avoided_a_policy() {
    for (kind, spec, expected) in [
        (
            "RequestAuthentication",
            "{jwtRules: [{issuer: a, jwksUri: 'https://a.example/keys'}]}",
            "port 80 accepts only HTTP",
        ),
        (
            "AuthorizationPolicy",
            "{action: DENY, rules: [{from: [{source: {namespaces: [other]}}]}]}",
            "without a proxy: other/stranger;",
        ),
        (
            "DestinationRule",
            "{host: app, trafficPolicy: {tls: {mode: ISTIO_MUTUAL}}}",
            "has ISTIO_MUTUAL",
        ),
    ] {
        let found = losses(kind, spec);
        assert!(
            matches!(&found[..], [text] if text.contains(expected)),
            "{kind}: {found:?}"
        );
    }
}

#[test]
fn upgrade_lists_nothing_for_a_policy_that_names_no_pod() {
    let spec = "{action: DENY, rules: [{from: [{source: {namespaces: [empty]}}]}]}";
    assert_eq!(losses("AuthorizationPolicy", spec), [""; 0]);
}

#[test]
fn upgrade_lists_the_ambient_pods_that_ignored_registry_only() {
    let pod = "---
{apiVersion: v1, kind: Pod, metadata: {name: job, namespace: shop, uid: u}, spec: {nodeName: a},
  status: {podIPs: [{ip: 10.1.0.3}], conditions: [{type: ambient.isthmus.dev/Redirected, status: 'True'}]}}
";
    let config = "[sidecars]\noutbound_traffic_policy = 'REGISTRY_ONLY'";
    let resources = format!("{APP}{pod}");
    let state = state_with_config(config, &resources, &[], FederationView::default());

    let found = super::super::mesh_losses::find(&state);
    let names = Vec::from_iter(found.iter().map(|loss| loss.service.to_string()));
    assert_eq!(names, ["shop/job"]);
}
