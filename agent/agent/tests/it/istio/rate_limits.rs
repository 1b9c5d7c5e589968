//! EnvoyFilters that patch routes and add clusters, as those for rate limits do.

use super::gateways::{EDGE, declared};
use super::sidecar_resource::INGRESS;
use super::*;

/// Allows one request with a descriptor. `$0` is the context, `$1` what the patch applies to, `$2`
/// the virtual host, and `$3` has actions.
const LIMIT: &str = "
EnvoyFilter istio-system/limit:
  configPatches:
  - applyTo: HTTP_FILTER
    match: {context: $0}
    patch:
      operation: INSERT_BEFORE
      value:
        name: limit
        typed_config: {'@type': type.googleapis.com/envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit, stat_prefix: limit}
  - applyTo: $1
    match: {context: $0, routeConfiguration: {vhost: {$2}}}
    patch:
      operation: MERGE
      value:
        $3
        typed_per_filter_config:
          limit:
            '@type': type.googleapis.com/envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit
            stat_prefix: limit
            filter_enabled: {default_value: {numerator: 100}}
            filter_enforced: {default_value: {numerator: 100}}
            token_bucket: {max_tokens: 100, fill_interval: 3600s}
            descriptors: [{entries: [{key: path, value: /rare}], token_bucket: {max_tokens: 1, fill_interval: 3600s}}]";
const BY_HEADER: &str =
    "rate_limits: [{actions: [{request_headers: {header_name: ':path', descriptor_key: path}}]}]";
const BY_REGEX: &str = "route: {rateLimits: [{actions: [{remote_address: {}}]}, {actions: [{header_value_match: {descriptor_key: path, \
    descriptor_value: /rare, expect_match: true, headers: [{name: ':path', safe_regex_match: {google_re2: {}, regex: /r.*}}]}}]}]}";

async fn is_limited(server: SocketAddr) -> bool {
    for path in ["/rare", "/", "/"] {
        assert_has(&exchange(server, "", path, "").await, "HTTP/1.1 200");
    }
    exchange(server, "", "/rare", "")
        .await
        .starts_with("HTTP/1.1 429")
}

#[tokio::test]
async fn routes_of_a_gateway_match_by_host_port_and_rule() {
    let (mut gateway, port) = declared(json!({})).await;
    let edge = yaml(
        &EDGE.replace("[{route:", "[{name: all, route:"),
        &[&80, &"HTTP", &""],
    );

    for (apply_to, host, actions, expected) in [
        ("VIRTUAL_HOST", "name: ''", BY_HEADER, true),
        (
            "VIRTUAL_HOST",
            "name: 'other.example.com:80'",
            BY_HEADER,
            false,
        ),
        (
            "VIRTUAL_HOST",
            "name: 'shop.example.com:81'",
            BY_HEADER,
            false,
        ),
        (
            "HTTP_ROUTE",
            "name: 'shop.example.com:80', route: {name: all}",
            BY_REGEX,
            true,
        ),
        ("HTTP_ROUTE", "route: {name: other}", BY_REGEX, false),
    ] {
        gateway
            .apply(
                &[
                    edge.clone(),
                    yaml(LIMIT, &[&"GATEWAY", &apply_to, &host, &actions]),
                ]
                .concat(),
            )
            .await;

        assert_eq!(is_limited(gateway.at(port)).await, expected, "{host}");
    }
}

#[tokio::test]
async fn rejected_patch_of_routes_does_not_block_new_routes() {
    let (mut gateway, port) = declared(json!({})).await;
    let edge = yaml(EDGE, &[&80, &"HTTP", &""]);

    let invalid = yaml(
        LIMIT,
        &[
            &"GATEWAY",
            &"VIRTUAL_HOST",
            &"",
            &"rate_limits: [{actions: 1}]",
        ],
    );

    let (_, sequence) = gateway.translate(&[edge, invalid].concat());
    let status = within_deadline(
        gateway
            .agent
            .status
            .wait_applied(&gateway.envoy.node, sequence),
    )
    .await;
    assert_has(&format!("{:?}", status.last_error), "istio-system/limit[1]");

    gateway.envoy.wait_ready(1).await;
    assert!(!is_limited(gateway.at(port)).await);
}

#[tokio::test]
async fn inbound_route_gets_a_limit() {
    let mut sidecar = sidecar().await;
    let application = sidecar.start_pod("application").await;
    sidecar.cluster.extend(yaml(INGRESS, &[&application]));

    for (port, expected) in [(9080, false), (15_006, true)] {
        let host = format!("name: 'inbound|http|{port}'");
        apply(
            &mut sidecar,
            &yaml(
                LIMIT,
                &[&"SIDECAR_INBOUND", &"HTTP_ROUTE", &host, &BY_REGEX],
            ),
        )
        .await;

        assert_eq!(is_limited((sidecar.pod, 15_006).into()).await, expected);
    }
}

#[tokio::test]
async fn filter_calls_an_added_cluster() {
    let filter = "
EnvoyFilter istio-system/check:
  configPatches:
  - applyTo: HTTP_FILTER
    patch:
      operation: INSERT_FIRST
      value:
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
          http_service: {server_uri: {uri: checker, cluster: checker, timeout: 20s}, path_prefix: /status}
  - applyTo: CLUSTER
    patch:
      operation: ADD
      value:
        name: checker
        type: STRICT_DNS
        connect_timeout: 10s
        load_assignment: {endpoints: [{lb_endpoints: [{endpoint: {address: {socket_address: {protocol: TCP, address: $0, port_value: $1}}}}]}]}";

    let mut sidecar = sidecar().await;
    let checker = sidecar.start_pod("checker").await;

    apply(
        &mut sidecar,
        &yaml(filter, &[&checker.ip(), &checker.port()]),
    )
    .await;

    assert_has(
        &exchange(sidecar.address("web"), "", "/429", "").await,
        "HTTP/1.1 429",
    );
}
