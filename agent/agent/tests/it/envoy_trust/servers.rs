//! Envoy as a client: which servers it accepts. All kinds of Envoy get their TLS contexts from the
//! same function.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use agent_data_plane::{ExpectedPeer, Via};
use agent_harness::LocalApiServer;
use agent_harness::certificates::{ACCEPTED_BY_ENVOY, assert_table, now, trust, trusted_table};
use agent_harness::peer::{App, resolver};
use agent_ir::{Clusterset, Endpoint};
use agent_testkit::clusterset::{config, egress, port};
use agent_testkit::envoy::Envoy;
use agent_testkit::resources::pod;
use agent_xds::NodeMeta;
use agent_xds::bootstrap::XdsProtocol;
use federation_model::{AppProtocol, Revoked};
use federation_testkit::addresses::{unused_address, unused_port};
use federation_testkit::ca::{Ca, trust_domain};
use federation_testkit::certificate_table::{Credentials, ID};
use federation_testkit::certificates::{TestCa, bundle, unedited};
use federation_testkit::{DEADLINE, eventually, within_deadline};
use rustls::ServerConfig;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::support::mesh::PORT;
use crate::support::sidecar::Sidecar;
use crate::support::workload;

/// Envoy has no filter that sees the certificate of a server. The CA of the called trust domain has
/// signed these rows too.
const FURTHER_NAMES: [&str; 4] = [
    "two ids",
    "the same id twice",
    "an id and a URL",
    "an id and an empty URI",
];

/// A service with one endpoint. A relay or the network could put any server there.
struct Service {
    app: App,
    vip: SocketAddr,
    endpoint: TcpListener,
}

impl Service {
    async fn import(clusterset: &mut Clusterset, app: App, number: u16, id: &str) -> Self {
        let via = Via::sidecar(
            number,
            "web.demo.svc.clusterset.local",
            [id.parse().unwrap()],
        );
        Self::import_with(clusterset, app, number, via).await
    }

    async fn import_with(clusterset: &mut Clusterset, app: App, number: u16, via: Via) -> Self {
        let endpoint = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let vip = SocketAddr::new(unused_address(), number);
        let target = Endpoint::new(endpoint.local_addr().unwrap(), "west".parse().unwrap(), via);

        let protocol = if app == App::Http {
            AppProtocol::Http
        } else {
            AppProtocol::Tcp
        };
        clusterset.imports.insert(
            port("demo/web", number),
            egress(&vip.ip().to_string(), protocol, [vec![target]]),
        );
        Self { app, vip, endpoint }
    }

    async fn is_served_by(&self, credentials: &Credentials) -> bool {
        let config = ServerConfig::builder()
            .with_no_client_auth()
            .with_cert_resolver(resolver(credentials));
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let serve = async {
            while let Ok((stream, _)) = self.endpoint.accept().await {
                if let Ok(stream) = acceptor.accept(stream).await {
                    tokio::spawn(self.app.serve(stream));
                }
            }
        };

        let Ok(stream) = TcpStream::connect(self.vip).await else {
            return false;
        };
        tokio::select! {
            is_served = self.app.answers(stream) => is_served,
            () = serve => panic!("the endpoint accepts no connections"),
        }
    }
}

async fn start_standalone(agent: &LocalApiServer, protocol: XdsProtocol) -> Envoy {
    agent
        .start_envoy(
            "client",
            protocol,
            NodeMeta {
                bind_vips: true,
                ..workload()
            },
            &["lds", "sds"],
        )
        .await
}

#[tokio::test]
async fn sidecar_accepts_only_http_servers_of_the_called_trust_domain() {
    let mut sidecar = Sidecar::start().await;
    let table = trusted_table(&mut sidecar.gateways);
    let import = Service::import(&mut sidecar.gateways, App::Http, PORT, ID).await;
    sidecar.publish(&[]).await;

    let exceptions = [&ACCEPTED_BY_ENVOY[..], &FURTHER_NAMES].concat();
    assert_table(&table, "HTTP", &exceptions, async |it| {
        import.is_served_by(it).await
    })
    .await;
}

#[tokio::test]
async fn standalone_envoy_accepts_only_tcp_servers_of_the_called_trust_domain() {
    let east = Ca::new("east");
    let agent = LocalApiServer::start(&east).await;
    let mut config = config([("east", &east)]);
    let table = trusted_table(&mut config);
    let import = Service::import(&mut config, App::Tcp, unused_port().get(), ID).await;
    agent.config.set(config);
    let _envoy = start_standalone(&agent, XdsProtocol::Delta).await;

    let exceptions = [&ACCEPTED_BY_ENVOY[..], &FURTHER_NAMES].concat();
    assert_table(&table, "TCP", &exceptions, async |it| {
        import.is_served_by(it).await
    })
    .await;
}

#[tokio::test]
async fn outgoing_context_follows_only_the_bundle_of_its_trust_domain() {
    const SERVER: &str = "spiffe://west.lab/ns/demo/sa/web";

    for protocol in [XdsProtocol::Delta, XdsProtocol::Sotw] {
        let east = Ca::new("east");
        let west = TestCa::root("west", now(), unedited);
        let credentials = west.leaf(SERVER, unedited);
        let agent = LocalApiServer::start(&east).await;
        let mut config = config([("east", &east)]);
        let import = Service::import(&mut config, App::Tcp, unused_port().get(), SERVER).await;
        agent.config.set(config.clone());

        // Envoy does not wait for a missing bundle.
        let envoy = start_standalone(&agent, protocol).await;
        envoy.wait_ready(1).await;
        assert!(!import.is_served_by(&credentials).await);

        trust(&mut config, bundle("west.lab", &[&west]));
        agent.config.set(config.clone());
        eventually(DEADLINE, async || import.is_served_by(&credentials).await)
            .await
            .unwrap();

        let rebuilt = async || envoy.stats("ssl_context_update_by_sds").await;
        let before = rebuilt().await;
        trust(&mut config, Ca::new("south").bundle());
        within_deadline(
            agent
                .status
                .wait_applied("client", agent.config.set(config.clone())),
        )
        .await;
        assert_eq!(rebuilt().await, before);

        // Envoy would ignore the removal of the secret.
        Arc::make_mut(&mut config.trust)
            .bundles
            .remove(&trust_domain("west"));
        agent.config.set(config);
        eventually(DEADLINE, async || !import.is_served_by(&credentials).await)
            .await
            .unwrap();
        assert_ne!(rebuilt().await, before);
        envoy.assert_no_rejections().await;
    }
}

fn revoke(clusterset: &mut Clusterset, cluster: &str, account: &str) {
    let bundle = Arc::make_mut(&mut clusterset.trust)
        .bundles
        .get_mut(&trust_domain(cluster))
        .unwrap();
    bundle
        .revoked
        .insert(Revoked::Identity(id_of(cluster, account).parse().unwrap()));
}

fn id_of(cluster: &str, account: &str) -> String {
    format!("spiffe://{cluster}.lab/ns/demo/sa/{account}")
}

#[tokio::test]
async fn sidecar_rejects_only_the_revoked_servers_of_an_export_without_identities() {
    let mut sidecar = Sidecar::start().await;
    let west = TestCa::root("west", now(), unedited);
    trust(&mut sidecar.gateways, bundle("west.lab", &[&west]));
    let expect = ExpectedPeer::AnyOfNamespace("demo".parse().unwrap());
    let via = Via::Mtls {
        sni: "web".to_owned(),
        trust_domain: trust_domain("west"),
        expect,
    };
    let import = Service::import_with(&mut sidecar.gateways, App::Tcp, PORT, via).await;
    let accepts = async |account| {
        import
            .is_served_by(&west.leaf(&id_of("west", account), unedited))
            .await
    };

    // Together, they are the longest names that can be excluded.
    revoke(&mut sidecar.gateways, "west", "web");
    revoke(&mut sidecar.gateways, "west", &"x".repeat(897));
    sidecar.publish(&[]).await;
    assert!(accepts("we").await);
    assert!(!accepts("web").await);
    assert!(accepts("web-2").await);

    revoke(&mut sidecar.gateways, "west", "y");
    sidecar.publish(&[]).await;
    eventually(DEADLINE, async || !accepts("web-2").await)
        .await
        .unwrap();
}

#[tokio::test]
async fn sidecar_rejects_a_revoked_server_of_its_own_cluster() {
    let mut sidecar = Sidecar::start().await;
    let east = TestCa::root("east", now(), unedited);
    trust(&mut sidecar.gateways, bundle("east.lab", &[&east]));
    let credentials = east.leaf(&id_of("east", "db"), unedited);

    let endpoint = TcpListener::bind((unused_address(), 0)).await.unwrap();
    let address = endpoint.local_addr().unwrap();
    sidecar
        .cluster
        .push(pod("db-0", "db", address.ip(), json!({"app": "db"})));
    sidecar.add_endpoints("db", "tcp", &[address]);
    let service = Service {
        app: App::Tcp,
        vip: sidecar.address("db"),
        endpoint,
    };
    sidecar.publish(&[]).await;
    assert!(service.is_served_by(&credentials).await);

    revoke(&mut sidecar.gateways, "east", "db");
    sidecar.publish(&[]).await;
    eventually(DEADLINE, async || !service.is_served_by(&credentials).await)
        .await
        .unwrap();
}
