//! EnvoyFilters.

use super::sidecar_resource::INGRESS;
use super::*;

/// An EnvoyFilter with a Lua script. `matching` has fields of `match`.
fn lua(name: &str, matching: &str, script: &str) -> Vec<Value> {
    let filter = "
EnvoyFilter $0:
  configPatches:
  - applyTo: HTTP_FILTER
    match: {$1}
    patch:
      operation: INSERT_BEFORE
      value:
        name: envoy.filters.http.lua
        typed_config: {'@type': type.googleapis.com/envoy.extensions.filters.http.lua.v3.Lua, defaultSourceCode: {inlineString: $2}}";

    yaml(filter, &[&name, &matching, &json!(script)])
}

fn stamp(value: &str) -> String {
    format!("function envoy_on_response(handle) handle:headers():add('x-stamp', '{value}') end")
}

async fn stamps(server: SocketAddr) -> String {
    let response = exchange(server, "", "/", "").await;
    assert_has(&response, "HTTP/1.1 ");
    Vec::from_iter(
        response
            .lines()
            .filter_map(|line| line.strip_prefix("x-stamp: ")),
    )
    .join(" ")
}

const MERGE: &str = "
EnvoyFilter istio-system/$0:
  configPatches:
  - applyTo: NETWORK_FILTER
    match: {listener: {filterChain: {filter: {name: envoy.filters.network.http_connection_manager}}}}
    patch:
      operation: MERGE
      value:
        typed_config: {'@type': type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager, $1}";

#[tokio::test]
async fn filters_apply_by_namespace_context_and_position() {
    let mut sidecar = sidecar().await;
    let application = sidecar.start_pod("application").await;
    let inbound = (sidecar.pod, 15_006).into();
    sidecar.cluster.extend(
        [
            yaml(INGRESS, &[&application]),
            yaml("AuthorizationPolicy closed: {}", &[]),
        ]
        .concat(),
    );
    let filters = [
        lua("istio-system/a", "context: SIDECAR_INBOUND", &stamp("in")),
        lua("istio-system/b", "context: SIDECAR_OUTBOUND", &stamp("out")),
        lua("istio-system/c", "context: GATEWAY", &stamp("gateway")),
        lua(
            "istio-system/d",
            "listener: {portNumber: 9080}",
            &stamp("port"),
        ),
        lua("demo/e", "", &stamp("own")),
        lua("other/f", "", &stamp("other")),
    ];
    apply(&mut sidecar, &filters.concat()).await;
    assert_eq!(
        [stamps(inbound).await, stamps(sidecar.address("web")).await],
        ["in", "out"]
    );
    sidecar.translator = Translator::new(MeshSettings {
        envoy_filter_namespaces: ["*".to_owned()].into(),
        ..istio()
    });
    apply(&mut sidecar, &filters.concat()).await;
    assert_eq!(stamps(sidecar.address("web")).await, "out own");

    let script = "function envoy_on_request(handle)
        local request = {[':method'] = 'GET', [':path'] = '/status/418', [':authority'] = 'web'}
        local response = handle:httpCall('outbound|15001||web.demo.svc.cluster.local', request, '', 20000)
        handle:respond({[':status'] = response[':status']}, '')
    end";
    for (before, status) in [("rbac", "HTTP/1.1 418"), ("router", "HTTP/1.1 403")] {
        let matching =
            "listener: {filterChain: {filter: {subFilter: {name: envoy.filters.http.NAME}}}}"
                .replace("NAME", before);
        apply(&mut sidecar, &lua("istio-system/call", &matching, script)).await;
        assert_has(&exchange(inbound, "", "/", "").await, status);
    }
}

#[tokio::test]
async fn merge_changes_the_connection_manager_and_keeps_policies_and_telemetry() {
    let mut sidecar = Sidecar::start_with(Some(&[])).await;
    sidecar.translator = Translator::new(istio());
    sidecar.add_service("idle", &[("idle", "v1")]).await;

    let application = sidecar.start_pod("application").await;
    let inbound = (sidecar.pod, 15_006).into();
    let others = "
AuthorizationPolicy closed: {}
Telemetry logs: {accessLogging: [{providers: [{name: envoy-json}]}]}";

    let merge = yaml(
        MERGE,
        &[
            &"name",
            &"server_name: orchard, server_header_transformation: OVERWRITE, maxRequestHeadersKb: 1",
        ],
    );

    apply(
        &mut sidecar,
        &[
            yaml(INGRESS, &[&application]),
            yaml(others, &[]),
            merge,
            lua("istio-system/a", "", &stamp("a")),
        ]
        .concat(),
    )
    .await;

    let response = exchange(inbound, "", "/logged", "").await;
    ["HTTP/1.1 403", "server: orchard", "x-stamp: a"]
        .iter()
        .for_each(|part| assert_has(&response, part));

    assert_has(
        &exchange(
            sidecar.address("idle"),
            "",
            "/",
            &format!("x-large: {}\r\n", "x".repeat(2_000)),
        )
        .await,
        "HTTP/1.1 431",
    );
    assert!(!sidecar.envoy.stats("requests_total").await.is_empty());
}

#[tokio::test]
async fn rejected_patch_affects_nothing_else() {
    let mut sidecar = sidecar().await;
    apply(
        &mut sidecar,
        &lua("istio-system/edited", "", &stamp("last-valid")),
    )
    .await;

    sidecar.add_service("new", &[("new", "v1")]).await;
    let resources = [
        lua("istio-system/broken", "", "this is not Lua"),
        lua("istio-system/edited", "", "nor is this"),
        lua("istio-system/good", "", &stamp("good")),
        // Each of these is valid alone.
        yaml(MERGE, &[&"m1", &"strip_any_host_port: true"]),
        yaml(MERGE, &[&"m2", &"strip_matching_host_port: true"]),
    ];

    let (_, sequence) = sidecar.translate(&resources.concat());
    let status = within_deadline(
        sidecar
            .agent
            .status
            .wait_applied(&sidecar.envoy.node, sequence),
    )
    .await;
    assert_has(&format!("{:?}", status.last_error), "istio-system/m2[0]");

    sidecar.envoy.wait_ready(2).await;
    exchange(sidecar.address("idle"), "", "/", "").await;
    assert_eq!(stamps(sidecar.address("new")).await, "last-valid good");
}
