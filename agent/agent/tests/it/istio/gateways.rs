//! The pods, names and clients of gateways.

use std::num::NonZeroU16;

use agent_testkit::resources::{pod, service};
use federation_testkit::addresses::unused_port;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{EncodingKey, Header};

use super::*;
use crate::support::ingress::Gateway;

/// `$0` is the port of the server, `$1` its protocol, and `$2` has its TLS settings.
pub(super) const EDGE: &str = "
Gateway edge:
  selector: {istio: ingressgateway}
  servers: [{port: {number: $0, name: web, protocol: $1}, hosts: [shop.example.com], tls: {$2}}]
VirtualService shop: {hosts: [shop.example.com], gateways: [edge], http: [{route: [{destination: {host: web}}]}]}
";

/// The ingress gateway of the chart. Its Service maps port 80 to the returned one.
pub(super) async fn declared(topology: Value) -> (Gateway, NonZeroU16) {
    let (mut gateway, port) =
        Gateway::start_as("istio-system", "istio-ingressgateway-service-account")
            .await
            .with_services()
            .await;

    let declared = json!({
        "name": "istio-ingressgateway", "namespace": "istio-system", "labels": {"istio": "ingressgateway"},
        "ports": [{"port": 80, "target_port": port}],
    });
    let ingress =
        serde_json::from_value(json!({"gateways": [declared], "topology": topology})).unwrap();
    gateway.translator = Translator::new(MeshSettings { ingress, ..istio() });
    (gateway, port)
}

fn http(more: &str) -> Vec<Value> {
    yaml(&[EDGE, more].concat(), &[&80, &"HTTP", &""])
}

#[tokio::test]
async fn remote_ip_blocks_see_clients_behind_a_load_balancer() {
    let policy = "
AuthorizationPolicy istio-system/office:
  selector: {matchLabels: {app: istio-ingressgateway}}
  rules: [{from: [{source: {remoteIpBlocks: [192.0.2.0/24]}}]}]
";

    let (mut gateway, port) = declared(json!({"trusted_proxies": 1})).await;
    gateway.apply(&http(policy)).await;

    for (chain, status) in [
        ("192.0.2.1", 200),
        ("198.51.100.1, 192.0.2.1", 200),
        ("192.0.2.1, 198.51.100.1", 403),
    ] {
        assert_eq!(
            gateway
                .get(port, "shop.example.com", "/", &[("x-forwarded-for", chain)])
                .await
                .status,
            status,
            "{chain}"
        );
    }

    let filter = "
EnvoyFilter istio-system/balancer:
  workloadSelector: {labels: {istio: ingressgateway}}
  configPatches:
  - applyTo: LISTENER_FILTER
    patch:
      operation: INSERT_FIRST
      value: {name: header, typed_config: {'@type': type.googleapis.com/envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol}}";

    for (setting, filter) in [(true, ""), (false, filter), (true, filter)] {
        let (mut gateway, port) = declared(json!({"proxy_protocol": setting})).await;
        gateway.apply(&http(&[policy, filter].concat())).await;

        for (client, status) in [
            ("192.0.2.1", "HTTP/1.1 200"),
            ("198.51.100.1", "HTTP/1.1 403"),
        ] {
            let header = format!("PROXY TCP4 {client} 203.0.113.1 4000 80\r\n");
            assert_has(
                &exchange(
                    gateway.at(port),
                    &header,
                    "/",
                    "x-forwarded-for: 192.0.2.2\r\n",
                )
                .await,
                status,
            );
        }
    }
}

#[tokio::test]
async fn gateway_of_a_user_has_its_ports_and_policies_but_no_secrets_of_other_namespaces() {
    let (mut gateway, port) = Gateway::start_as("edge", "default")
        .await
        .with_services()
        .await;
    gateway.translator = Translator::new(istio());

    let mut own = vec![pod(
        "gateway",
        "default",
        gateway.address,
        json!({"istio": "ingressgateway", "tier": "public"}),
    )];

    own[0]["metadata"]["annotations"] = json!({"inject.istio.io/templates": "gateway", "proxy.istio.io/config": "gatewayTopology: {numTrustedProxies: 1}"});
    own.extend(service("public", "None", ("http", 80), &[gateway.at(port)]));
    own.iter_mut()
        .for_each(|resource| resource["metadata"]["namespace"] = "edge".into());
    gateway.cluster.extend(own);

    let policy = "
AuthorizationPolicy edge/blocked:
  selector: {matchLabels: {tier: public}}
  action: DENY
  rules: [{from: [{source: {remoteIpBlocks: [192.0.2.1]}}]}]";

    gateway.apply(&http(policy)).await;

    for (client, expected) in [("192.0.2.1", "403"), ("192.0.2.2", "web")] {
        assert_eq!(
            gateway
                .get(
                    port,
                    "shop.example.com",
                    "/",
                    &[("x-forwarded-for", client)]
                )
                .await
                .pod(),
            expected
        );
    }

    let (translation, _) = gateway.translate(&yaml(
        EDGE,
        &[
            &unused_port(),
            &"HTTPS",
            &"mode: SIMPLE, credentialName: shop",
        ],
    ));

    assert_eq!(
        translation.ingresses.problems[0].message,
        "Secret edge/shop does not exist"
    );
    assert_eq!(translation.references.len(), 1);
}

#[tokio::test]
async fn gateway_routes_by_verified_claims() {
    let (mut gateway, port) = declared(json!({})).await;
    let key = EncodingKey::from_secret(b"a secret with at least 32 characters").unwrap();
    let header = Header::default();
    let keys = json!({"keys": [Jwk::from_encoding_key(&key, header.alg).unwrap()]});

    let resources = "
RequestAuthentication istio-system/tokens: {jwtRules: [{issuer: doorman, jwks: '$0'}]}
VirtualService shop:
  hosts: [shop.example.com]
  gateways: [edge]
  http:
  - match: [{headers: {'@request.auth.claims.org.Teams': {exact: pickers}}}]
    route: [{destination: {host: other}}]
  - match: [{withoutHeaders: {'@request.auth.claims[org][Teams]': {prefix: guest}}}]
    route: [{destination: {host: web}}]";

    gateway
        .apply(&[http(""), yaml(resources, &[&keys])].concat())
        .await;

    for (team, expected) in [("pickers", "other"), ("packers", "web"), ("guests", "404")] {
        let token = jsonwebtoken::encode(
            &header,
            &json!({"iss": "doorman", "org": {"Teams": ["all", team]}}),
            &key,
        )
        .unwrap();

        assert_eq!(
            gateway
                .get(
                    port,
                    "shop.example.com",
                    "/",
                    &[("authorization", &format!("Bearer {token}"))]
                )
                .await
                .pod(),
            expected
        );
    }
}
