//! Which connections of an ambient pod need a TLS handshake.

use std::net::SocketAddr;
use std::process::Child;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_data_plane::endpoint_selector::{EndpointSelector, EndpointTraits};
use agent_data_plane::{ExpectedPeer, ExportedPort, Via};
use agent_ir::{Endpoint, RemoteEndpoint};
use agent_testkit::clusterset::{egress, port};
use federation_model::endpoint_list::EndpointId;
use federation_model::testing::parse;
use federation_model::{AppProtocol, ExportScope, SpiffeId};
use federation_testkit::ca::trust_domain;
use federation_testkit::{DEADLINE, eventually};
use federation_trust::infra::gateway_id;

use super::host::{Host, is_open};
use super::{Mesh, WEB, WEB_SERVICE, isolated};

const GATEWAY: &str = "10.0.0.254:15443";
const IMPORT: &str = "10.96.1.1:80";

/// The TCP connections of the node proxy of a client to an address.
fn connections(client: &Host, address: &str) -> Vec<String> {
    let sockets = client.shell(&format!("ss -Htn state established dst {address}"));
    let sources = sockets
        .lines()
        .filter_map(|it| it.split_whitespace().nth(2));
    sources.map(str::to_owned).collect()
}

/// Applies a rule to the SYNs of a client, as a CNI does with a NetworkPolicy.
fn filter_syns(client: &Host, action: &str) {
    let rule = format!("ip daddr 10.0.0.0/24 ct state new {action}");
    let chain = format!("chain out {{ type filter hook output priority 0; {rule}; }}");
    client.shell(&format!(
        "nft 'add table cni; delete table cni; table cni {{ {chain}; }}'"
    ));
}

/// Opens connections until the node proxy has sent a SYN. Returns their number.
async fn connect_until_next_syn(client: &Host, address: &str) -> usize {
    filter_syns(client, "counter");

    let mut count = 0;
    let has_sent_syn = async || {
        count += 1;
        assert!(client.reaches(address).await);
        !client.shell("nft list table cni").contains("packets 0 ")
    };
    eventually(DEADLINE, has_sent_syn).await.unwrap();
    count
}

#[test]
fn later_connections_use_the_session_and_the_application_sees_no_check() {
    isolated(async |mesh| {
        assert!(mesh.db.reaches(WEB_SERVICE).await);
        let sessions = connections(&mesh.db, WEB);
        let before = mesh.web.accepted.load(Ordering::SeqCst);

        let count = connect_until_next_syn(&mesh.db, WEB_SERVICE).await;
        assert_eq!(connections(&mesh.db, WEB), sessions);
        assert_eq!(mesh.web.accepted.load(Ordering::SeqCst) - before, count);
    });
}

#[test]
fn network_policy_denies_new_connections_although_a_session_exists() {
    isolated(async |mesh| {
        let mut open = mesh.db.wait_until_it_reaches(WEB_SERVICE).await;
        connect_until_next_syn(&mesh.db, WEB_SERVICE).await;

        filter_syns(&mesh.db, "reject");
        mesh.db.wait_until_refused(WEB_SERVICE).await;
        assert!(is_open(&mut open).await);
    });
}

/// Exports a pod through a gateway, and imports it as a pod of `west`.
fn import_through_gateway(mesh: &mut Mesh, pod: SocketAddr, identity: Option<&SpiffeId>) -> Child {
    let id = port("demo/web", 80);
    let selector = EndpointSelector::new(EndpointId(1), identity);
    let traits = EndpointTraits {
        id: selector.id,
        end_to_end: identity.is_some(),
        identity: selector.identity,
        labels: Vec::new(),
    };
    let export = ExportedPort {
        scope: ExportScope::All,
        end_to_end: false,
        endpoints: Arc::new([pod].into()),
        sticky: false,
        affinity_seconds: None,
        subsets: Default::default(),
        clients: Default::default(),
        proxy_protocol: false,
        traits: Arc::new([(pod, traits)].into()),
    };

    let remote = RemoteEndpoint {
        port: id.clone(),
        selector,
        cluster_tag: None,
        gateways: vec![parse(GATEWAY)],
        has_standby: false,
        hostname: None,
        class: Arc::default(),
        is_outdated: false,
    };
    let server = identity.cloned();
    let server = server.unwrap_or_else(|| gateway_id(&trust_domain("east")));
    let via = Via::Mtls {
        sni: remote.sni(),
        trust_domain: trust_domain("east"),
        expect: ExpectedPeer::OneOf([server].into()),
    };
    let mut endpoint = Endpoint::new(remote.placeholder(), parse("west"), via);
    endpoint.remote = Some(remote.into());

    let import = egress("10.96.1.1", AppProtocol::Tcp, [vec![endpoint]]);
    mesh.federation.exports.insert(id.clone(), export);
    mesh.federation.imports.insert(id, import);
    mesh.apply([]);

    let directory = mesh.directory.path().display();
    let agent = mesh.agent_keys("gateway");
    let config = format!("{agent}\ndata_dir = '{directory}/data'\nlisten = '{GATEWAY}'");
    let mut gateway = mesh.command("isthmus-gateway", "gateway.toml", &config);
    gateway.spawn().unwrap()
}

async fn assert_connections_share_a_session(client: &Host) {
    client.wait_until_it_reaches(IMPORT).await;

    // After a failed handshake, the client begins no session for a moment.
    let share_one = async || {
        let mut open = Vec::new();
        for _ in 0..5 {
            open.push(client.connect(IMPORT).await.unwrap());
        }
        connections(client, GATEWAY).len() == 1
    };
    eventually(DEADLINE, share_one).await.unwrap();
}

#[test]
fn connections_to_a_remote_ambient_pod_share_a_session() {
    isolated(async |mut mesh| {
        let identity = parse("spiffe://east.lab/ns/demo/sa/web");
        let mut gateway = import_through_gateway(&mut mesh, parse(WEB), Some(&identity));

        assert_connections_share_a_session(&mesh.db).await;
        super::kill(&mut gateway);
    });
}

#[test]
fn connections_to_a_remote_pod_without_a_proxy_share_a_session() {
    isolated(async |mut mesh| {
        let mut gateway = import_through_gateway(&mut mesh, parse("10.0.0.9:8080"), None);

        assert_connections_share_a_session(&mesh.db).await;
        super::kill(&mut gateway);
    });
}
