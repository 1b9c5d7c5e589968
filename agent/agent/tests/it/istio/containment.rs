//! Resources that pass validation, and that Envoy rejects anyway. Here, its limit for regular
//! expressions is below that of the agent.

use agent_testkit::envoy::Envoy;
use agent_testkit::gateway_api::{edge, hosts, secret, tls_listener};
use agent_xds::XdsStatus;
use federation_testkit::web::WebCa;
use federation_testkit::{DEADLINE, eventually};

use super::*;
use crate::support::ingress::{Gateway, to};
use crate::support::mesh::Mesh;

const LARGE: &str = "/[a-z]{900}[0-9]{900}";

/// Starts a new Envoy with the low limit, and returns as soon as it is ready.
async fn replace(envoy: &mut Envoy) {
    let limit = "/layered_runtime/layers/0/static_layer/re2.max_program_size.error_level";
    envoy
        .restart(|bootstrap| *bootstrap.pointer_mut(limit).unwrap() = 1_000.into())
        .await;
    eventually(DEADLINE, async || envoy.is_ready().await)
        .await
        .unwrap();
}

async fn wait_rejected(status: &XdsStatus, expected: &[&str]) {
    let rejected = status.rejected_resources();
    let waited = eventually(DEADLINE, async || rejected.all().keys().eq(expected)).await;
    assert!(waited.is_ok(), "{:?}", rejected.all());
}

/// Applies resources, and waits until Envoy runs with all that it accepts.
async fn publish(mesh: &mut Mesh, node: &str, resources: &[Value]) {
    let (_, sequence) = mesh.translate(resources);
    within_deadline(mesh.agent.status.wait_applied(node, sequence)).await;
}

#[tokio::test]
async fn sidecar_runs_without_the_rejected_route_only() {
    let routes = "
VirtualService idle: {hosts: [idle], http: [{match: [{uri: {regex: '$0'}}], directResponse: {status: 418}}]}
VirtualService web: {hosts: [web], http: [{directResponse: {status: $1}}]}";
    let mut sidecar = sidecar().await;
    apply(&mut sidecar, &yaml(routes, &[&LARGE, &201])).await;
    replace(&mut sidecar.envoy).await;
    assert_eq!(
        [
            pods(&sidecar, "idle", &[]).await,
            pods(&sidecar, "web", &[]).await
        ],
        ["idle", "201"]
    );
    wait_rejected(&sidecar.agent.status, &["VirtualService demo/idle"]).await;
    let problem = sidecar.agent.status.nodes()["demo/client"]
        .problem()
        .cloned()
        .unwrap();
    assert_has(
        &problem,
        "VirtualService demo/idle: the Envoy of demo/client runs without these routes: regex",
    );

    publish(&mut sidecar, "demo/client", &yaml(routes, &[&LARGE, &202])).await;
    assert_eq!(
        [
            pods(&sidecar, "idle", &[]).await,
            pods(&sidecar, "web", &[]).await
        ],
        ["idle", "202"]
    );
    publish(&mut sidecar, "demo/client", &yaml(routes, &[&"/", &202])).await;
    wait_rejected(&sidecar.agent.status, &[]).await;
    pods(&sidecar, "web", &[]).await;
    assert_eq!(pods(&sidecar, "idle", &[]).await, "418");
    assert_eq!(sidecar.agent.status.nodes()["demo/client"].problem(), None);
}

#[tokio::test]
async fn gateway_runs_without_the_rejected_routes_only() {
    let (mut gateway, port) = Gateway::start_http().await;
    gateway
        .cluster
        .push(edge([json!({"port": port, "protocol": "HTTP"})]));
    let mut invalid = to(&[("other", 1)]);
    invalid[0]["matches"] = json!([{"path": {"type": "RegularExpression", "value": LARGE}}]);
    let names = Vec::from_iter((0..20).map(|number| format!("h{number}.test")));
    let routes = |backend| {
        let rules = |name: &str| {
            if ["h7.test", "h12.test"].contains(&name) {
                invalid.clone()
            } else {
                to(&[(backend, 1)])
            }
        };

        hosts(&Vec::from_iter(
            names.iter().map(|name| (name.as_str(), rules(name))),
        ))
    };
    gateway.apply(&routes("web")).await;
    replace(&mut gateway.envoy).await;
    assert_eq!(gateway.get(port, "h8.test", "/", &[]).await.pod(), "web");
    wait_rejected(
        &gateway.agent.status,
        &["HTTPRoute demo/h12.test", "HTTPRoute demo/h7.test"],
    )
    .await;

    let rejections = gateway.envoy.stats("update_rejected").await;
    publish(&mut gateway, "demo/gateway", &routes("other")).await;
    eventually(DEADLINE, async || {
        gateway.get(port, "h8.test", "/", &[]).await.pod() == "other"
    })
    .await
    .unwrap();
    let sum = |stats: std::collections::BTreeMap<_, u64>| stats.into_values().sum::<u64>();
    assert_eq!(
        sum(gateway.envoy.stats("update_rejected").await),
        sum(rejections),
        "unchanged routes stay left out"
    );
}

/// The agent's reader of Secrets would reject these contents.
#[tokio::test]
async fn invalid_tls_settings_of_one_host_affect_no_other_host() {
    let (mut gateway, port) = Gateway::start_http().await;
    let ca = WebCa::generate();
    let mut mutual = secret("mutual", &ca.issue("mutual.test"));
    let mut broken = secret("broken", &ca.issue("broken.test"));
    mutual["stringData"]["ca.crt"] = "no PEM".into();
    broken["stringData"]["tls.key"] = "no PEM".into();
    let mut with_clients = tls_listener(port, "HTTPS", "mutual.test", "mutual");
    with_clients["tls"]["options"] = json!({"gateway.istio.io/tls-terminate-mode": "MUTUAL"});
    let mut own = edge([tls_listener(port, "HTTPS", "shop.test", "shop")]);
    own["spec"]["allowedListeners"] = json!({"namespaces": {"from": "All"}});
    let set = |name: &str, mut listener: Value| {
        listener["name"] = "https".into();
        json!({"kind": "ListenerSet", "metadata": {"name": name}, "spec": {"parentRef": {"name": "edge"}, "listeners": [listener]}})
    };
    let sets = [
        set("mutual", with_clients),
        set(
            "broken",
            tls_listener(port, "HTTPS", "broken.test", "broken"),
        ),
    ];
    gateway.cluster.extend(
        [secret("shop", &ca.issue("shop.test")), mutual, broken, own]
            .into_iter()
            .chain(sets),
    );
    gateway.translate(&hosts(&[("shop.test", to(&[("web", 1)]))]));
    wait_rejected(
        &gateway.agent.status,
        &["ListenerSet demo/broken", "ListenerSet demo/mutual"],
    )
    .await;

    replace(&mut gateway.envoy).await;
    let client = gateway
        .client(&["shop.test", "mutual.test"])
        .tls_backend_preconfigured(ca.client(None, &[]))
        .build()
        .unwrap();
    let succeeds = async |host: &str| {
        client
            .get(format!("https://{host}:{port}/"))
            .send()
            .await
            .is_ok_and(|response| response.status() == 200)
    };
    eventually(DEADLINE, async || succeeds("shop.test").await)
        .await
        .unwrap();
    assert!(!succeeds("mutual.test").await);
    let sequence = gateway.agent.config.current().unwrap().sequence;
    eventually(DEADLINE, async || {
        gateway.agent.status.lacking_trust(sequence).is_empty()
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn rejected_cluster_is_reported_in_its_destination_rule() {
    let rule = "DestinationRule web: {host: web, trafficPolicy: {tls: {mode: SIMPLE, caCertificates: /no/such/file}}}";
    let mut sidecar = sidecar().await;
    apply(&mut sidecar, &[]).await;
    sidecar.translate(&yaml(rule, &[]));
    wait_rejected(&sidecar.agent.status, &["DestinationRule demo/web"]).await;
    assert_eq!(pods(&sidecar, "idle", &[]).await, "idle");
    publish(&mut sidecar, "demo/client", &[]).await;
    wait_rejected(&sidecar.agent.status, &[]).await;
}
