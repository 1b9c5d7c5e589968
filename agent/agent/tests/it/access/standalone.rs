//! Policies at a standalone Envoy, whose bootstrap can lack the runtime values that they need.

use std::net::SocketAddr;

use agent_data_plane::ExportedPort;
use agent_testkit::clusterset::port;
use agent_testkit::envoy::Envoy;
use agent_testkit::resources::resource;
use agent_xds::bootstrap::XdsProtocol;
use agent_xds::{Inbound, NodeMeta};
use federation_model::ExportScope;
use federation_testkit::addresses::unused_address;
use federation_testkit::ca::bundles;
use federation_testkit::http::get_on;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use super::greeting::greeting_server;
use crate::support::mesh::{Mesh, PORT};
use crate::support::peers::{mtls_connect, start_backend};
use crate::support::workload;

/// The regular expression for all its encodings exceeds the default limit of Envoy.
const PATH: &str = "/administration/customers/accounts/permissions";

struct Server {
    mesh: Mesh,
    envoy: Envoy,
    listen: SocketAddr,
}

impl Server {
    async fn start(
        port_name: &str,
        backend: SocketAddr,
        protocol: XdsProtocol,
        omitted: &[&str],
    ) -> Self {
        let mut mesh = Mesh::start().await;
        let id = port("demo/shop", PORT);
        let listen = SocketAddr::new(unused_address(), 15_006);

        let route = ExportedPort {
            scope: ExportScope::All,
            end_to_end: true,
            endpoints: Default::default(),
            sticky: false,
            affinity_seconds: None,
            subsets: Default::default(),
            clients: Default::default(),
            proxy_protocol: false,
            traits: Default::default(),
        };

        mesh.gateways.exports.insert(id.clone(), route);
        mesh.add_endpoints("shop", port_name, &[listen]);
        mesh.translate(&[]);

        let inbound = Inbound {
            service: id.service.name,
            namespace: id.service.namespace,
            port: id.port,
            listen,
            backend,
        };

        let meta = NodeMeta {
            inbound: vec![inbound],
            ..workload()
        };

        let envoy = mesh
            .agent
            .start_envoy_without(omitted, "shop", protocol, meta, &["lds", "ecds", "sds"])
            .await;

        envoy.wait_ready(1).await;
        Self {
            mesh,
            envoy,
            listen,
        }
    }

    async fn connect(&self, account: &str) -> TlsStream<TcpStream> {
        let identity = self
            .mesh
            .west
            .identity(&format!("spiffe://west.lab/ns/demo/sa/{account}"));

        mtls_connect(
            self.listen,
            "shop",
            Some(identity),
            bundles([&self.mesh.east]),
        )
        .await
        .unwrap()
    }

    async fn wait_status(&self, expected: u16) {
        let status = async || {
            get_on(self.connect("client").await, "shop", PATH)
                .await
                .unwrap()
                .0
        };

        eventually(DEADLINE, async || status().await == expected)
            .await
            .unwrap();
    }

    async fn wait_greeted(&self, expected: [bool; 2]) {
        let is_greeted = async |account| {
            within_deadline(self.connect(account).await.read_u8())
                .await
                .is_ok()
        };

        eventually(DEADLINE, async || {
            [is_greeted("client").await, is_greeted("denied").await] == expected
        })
        .await
        .unwrap();
    }
}

fn deny(rule: Value) -> [Value; 1] {
    [resource(
        "AuthorizationPolicy",
        "deny",
        json!({"action": "DENY", "rules": [rule]}),
    )]
}

#[tokio::test]
async fn envoy_that_rejects_a_policy_denies_all_clients() {
    for protocol in [XdsProtocol::Delta, XdsProtocol::Sotw] {
        let mut server = Server::start(
            "http",
            start_backend("shop").await,
            protocol,
            &["layered_runtime"],
        )
        .await;
        server.wait_status(200).await;

        server
            .mesh
            .translate(&deny(json!({"to": [{"operation": {"paths": [PATH]}}]})));
        server.wait_status(403).await;
        let nodes = server.mesh.agent.status.wait_for(|_| true).await;
        assert!(
            !nodes["shop"].synced && nodes["shop"].rejecting["ecds"].contains("RE2"),
            "{nodes:?}"
        );
        if protocol == XdsProtocol::Delta {
            let rejected = server.mesh.agent.status.rejected_resources().all();
            assert!(
                rejected["AuthorizationPolicy demo/deny"].contains("denies all clients"),
                "{rejected:?}"
            );
        }

        let (_, sequence) = server
            .mesh
            .translate(&deny(json!({"to": [{"operation": {"methods": ["POST"]}}]})));
        server.wait_status(200).await;
        assert!(
            within_deadline(server.mesh.agent.status.wait_applied("shop", sequence))
                .await
                .rejecting
                .is_empty()
        );
    }
}

#[tokio::test]
async fn standalone_envoy_sends_no_greeting_to_a_denied_client() {
    for omitted in [&[][..], &["layered_runtime"]] {
        let mut server =
            Server::start("tcp", greeting_server().await, XdsProtocol::Delta, omitted).await;
        server.wait_greeted([true, true]).await;

        let policy =
            deny(json!({"from": [{"source": {"principals": ["west.lab/ns/demo/sa/denied"]}}]}));
        server.mesh.publish(&server.envoy, &policy).await;
        server.wait_greeted([true, false]).await;

        server.mesh.publish(&server.envoy, &[]).await;
        server.wait_greeted([true, true]).await;
        server
            .mesh
            .gateways
            .exports
            .values_mut()
            .for_each(|route| route.scope = ExportScope::Clusters([].into()));
        server.mesh.publish(&server.envoy, &[]).await;
        server.wait_greeted([false, false]).await;
    }
}
