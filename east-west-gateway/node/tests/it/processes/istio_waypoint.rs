//! Requests of an ambient pod through a waypoint of Istio's class. The waypoint is a real Envoy.

use std::time::Instant;

use agent_agent::control::LocalApi;
use agent_harness::LocalApiServer;
use agent_harness::request_limits;
use agent_testkit::envoy::{Envoy, socket};
use agent_xds::NodeMeta;
use federation_model::testing::parse;
use federation_testkit::http::get_on;
use federation_testkit::{DEADLINE, eventually};
use prometheus_client::registry::Registry;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

use super::host::Host;
use super::{Mesh, isolated};
use crate::istio::{policy, route, translation};

/// The Service without pods, and that of `web` with its pod.
const API: &str = "10.96.0.2:80";
const WEB_SERVICE: &str = "10.96.0.1:80";
pub(super) const WEB: &str = "10.0.0.1:9080";

/// Responds with `name`, and with the service account in `x-forwarded-client-cert`.
pub(super) fn serve(host: &Host, address: &str, name: &'static str) {
    let socket = host.network.enter(TcpSocket::new_v4).unwrap();
    socket.bind(parse(address)).unwrap();

    let listener = socket.listen(128).unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await?);
                }

                let request = String::from_utf8_lossy(&request).into_owned();
                let client = request
                    .lines()
                    .find_map(|line| line.split_once("URI=")?.1.rsplit('/').next());

                let body =
                    client.map_or_else(|| name.to_owned(), |client| format!("{name} for {client}"));
                let head = format!(
                    "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}",
                    body.len()
                );

                stream
                    .write_all(format!("{head}\r\n\r\n{body}").as_bytes())
                    .await
            });
        }
    });
}

/// The body, or else the status.
async fn get(client: &Host, address: &str, path: &str) -> String {
    let socket = client.network.enter(TcpSocket::new_v4).unwrap();
    let response = async { get_on(socket.connect(parse(address)).await?, "test", path).await };
    match response.await {
        Ok((200, body)) => body,
        Ok((status, _)) => status.to_string(),
        Err(error) => error.to_string(),
    }
}

/// Each request is an address, a path and the result.
async fn wait_for(client: &Host, requests: &[[&str; 3]]) {
    for [address, path, expected] in requests {
        let waited = eventually(DEADLINE, async || {
            get(client, address, path).await == *expected
        })
        .await;
        assert!(
            waited.is_ok(),
            "{address}{path}: {}, expected {expected}",
            get(client, address, path).await
        );
    }
}

pub(super) fn publish(mesh: &mut Mesh, resources: &[Value]) {
    let sequence = mesh.agent.api.config.set(mesh.federation.clone());
    mesh.agent.mesh.set(
        translation(resources, mesh.federation.clone()).ir,
        sequence,
        Instant::now(),
    );
}

/// The Envoy runs on the host outside of the mesh.
pub(super) async fn start_waypoint(mesh: &Mesh) -> (LocalApiServer, Envoy) {
    let dir = tempfile::tempdir().unwrap();
    let mut registry = Registry::default();
    let (config, receiver) = agent_xds::config::channel();
    config.set(mesh.federation.clone());

    let versions = mesh.agent.mesh.subscribe();
    let limits = request_limits(&versions, &mut registry);
    let api = LocalApi::bind(&socket(&dir), receiver, mesh.ca.issuer(), &mut registry)
        .await
        .unwrap();
    let agent = LocalApiServer::run(api.with_mesh(versions, limits), config, dir);

    let meta = NodeMeta {
        pod_ips: Some("10.0.0.9".to_owned()),
        gateway: true,
        namespace: Some(parse("demo")),
        service_account: Some("waypoint".to_owned()),
        ..NodeMeta::default()
    };

    let admin = parse("10.0.0.9:15090");
    let envoy = Envoy::spawn_in_pod(
        &mesh.outsider.network,
        admin,
        &agent.dir,
        "demo/waypoint",
        meta,
    );
    (agent, envoy)
}

#[test]
fn waypoint_enforces_the_policies_of_a_service_and_routes_to_another_namespace() {
    isolated(async |mut mesh| {
        let store = Host::start("store", "10.0.0.5").await;
        serve(&mesh.web, WEB, "web");
        serve(&store, "10.0.0.5:9080", "store");
        let mut resources = vec![route(
            "[{matches: [{path: {value: /store}}], backendRefs: [{name: store, namespace: other, port: 80}]}, \
             {backendRefs: [{name: web, port: 80}]}]",
        )];
        publish(&mut mesh, &resources);
        let (_agent, envoy) = start_waypoint(&mesh).await;
        wait_for(
            &mesh.db,
            &[[API, "/", "web for db"], [API, "/store/admin", "store"]],
        )
        .await;

        resources.extend([
            policy(
                "api",
                "{targetRefs: [{kind: Service, name: api}], action: DENY, \
                 rules: [{to: [{operation: {ports: ['80'], paths: [/store/admin]}}]}]}",
            ),
            policy(
                "pods",
                "{selector: {matchLabels: {app: web}}, \
                 rules: [{from: [{source: {principals: [cluster.local/ns/demo/sa/waypoint]}}]}]}",
            ),
            policy(
                "web",
                "{targetRefs: [{kind: Service, name: web}], rules: [{to: [{operation: {paths: [/open]}}]}]}",
            ),
        ]);
        publish(&mut mesh, &resources);
        wait_for(
            &mesh.db,
            &[[API, "/store/admin", "403"], [API, "/store", "store"]],
        )
        .await;
        for address in [API, WEB_SERVICE, WEB] {
            wait_for(
                &mesh.db,
                &[[address, "/", "403"], [address, "/open", "web for db"]],
            )
            .await;
        }
        wait_for(&mesh.outsider, &[[WEB, "/open", "403"]]).await;

        resources.push(policy(
            "other/store",
            "{action: DENY, rules: [{from: [{source: {principals: [cluster.local/ns/demo/sa/db]}}]}]}",
        ));
        publish(&mut mesh, &resources);
        wait_for(
            &mesh.db,
            &[[API, "/store", "503"], [API, "/open", "web for db"]],
        )
        .await;
        envoy.assert_no_rejections().await;
    });
}
