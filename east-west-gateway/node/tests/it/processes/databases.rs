//! What databases and their clients need of TCP: refused connections, the address of the client,
//! and session affinity.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_inject::options::CLIENT_ADDRESS;
use agent_testkit::clusterset::{egress, plain_target, port};
use federation_model::testing::parse;
use federation_model::{ActiveCluster, AppProtocol};
use federation_testkit::{DEADLINE, eventually, within_deadline};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::host::Host;
use super::{WEB, isolated, kill, service};

const SERVICE: &str = "10.96.0.2:80";
/// Nothing listens on these ports at first.
const AMBIENT_SERVER: &str = "10.0.0.1:9000";
const PLAIN_SERVER: &str = "10.0.0.9:9000";

fn with_endpoints(endpoints: &[&str]) -> Vec<Value> {
    let endpoints: Vec<SocketAddr> = endpoints.iter().copied().map(parse).collect();
    service("db", "10.96.0.2", ("tcp", 80), &endpoints)
}

async fn handshake(client: &Host, address: &str) -> Result<TcpStream, ErrorKind> {
    let socket = client.network.enter(TcpSocket::new_v4).unwrap();
    let connected = within_deadline(socket.connect(parse(address))).await;
    connected.map_err(|error| error.kind())
}

/// One refusal proves nothing: the proxy may not know a new Service yet.
async fn wait_for_refusals(client: &Host, address: &str) {
    let refuses_all = async || {
        for _ in 0..20 {
            if handshake(client, address).await.err() != Some(ErrorKind::ConnectionRefused) {
                return false;
            }
        }
        true
    };
    eventually(DEADLINE, refuses_all).await.expect(address);
}

fn listen(server: &Host, address: &str) -> TcpListener {
    let socket = server.network.enter(TcpSocket::new_v4).unwrap();
    socket.bind(parse(address)).unwrap();
    socket.listen(128).unwrap()
}

/// Starts a server that replies with its own address and the IP address of the client.
fn serve(server: &Host, address: &str) {
    let listener = listen(server, address);
    let own = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, client)) = listener.accept().await {
            let reply = format!("{own} {}", client.ip());
            let _closed = stream.write_all(reply.as_bytes()).await;
        }
    });
}

async fn reply(client: &Host, address: &str) -> Option<String> {
    let mut stream = handshake(client, address).await.ok()?;
    let mut reply = String::new();
    within_deadline(stream.read_to_string(&mut reply))
        .await
        .ok()?;
    Some(reply)
}

async fn wait_for_reply(client: &Host, address: &str, expected: &str) {
    let is_expected = async || reply(client, address).await.as_deref() == Some(expected);
    eventually(DEADLINE, is_expected).await.expect(expected);
}

#[test]
fn promotion_closes_a_connection_from_before_the_annotation() {
    const IMPORT: &str = "10.96.0.3:80";

    isolated(async |mut mesh| {
        let listener = listen(&mesh.outsider, PLAIN_SERVER);
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                tokio::spawn(async move {
                    let (mut reader, mut writer) = stream.split();
                    tokio::io::copy(&mut reader, &mut writer).await
                });
            }
        });
        let echoes = async |stream: &mut TcpStream| {
            stream.write_u8(1).await.is_ok() && within_deadline(stream.read_u8()).await.is_ok()
        };

        let mut import = egress(
            "10.96.0.3",
            AppProtocol::Tcp,
            [vec![plain_target(parse(PLAIN_SERVER))]],
        );
        mesh.federation
            .imports
            .insert(port("demo/db", 80), import.clone());
        mesh.apply([]);
        let connect = async || {
            let mut stream = handshake(&mesh.db, IMPORT).await.ok()?;
            echoes(&mut stream).await.then_some(stream)
        };
        let mut old = eventually(DEADLINE, connect).await.unwrap();

        Arc::make_mut(&mut import).port.active = Some(ActiveCluster {
            term: 1,
            cluster: parse("west"),
        });
        mesh.federation.imports.insert(port("demo/db", 80), import);
        mesh.apply([]);
        assert!(within_deadline(old.read_u8()).await.is_err());
    });
}

#[test]
fn service_without_endpoints_refuses_also_after_new_rules() {
    isolated(async |mut mesh| {
        mesh.apply(with_endpoints(&[WEB]));
        mesh.db.wait_until_it_reaches(SERVICE).await;

        mesh.cluster
            .resources
            .retain(|it| it["metadata"]["name"] != "db-0");
        mesh.apply([]);
        let is_in_set =
            async |host: &Host| host.shell("nft list ruleset").contains("10.96.0.2 . 80");
        eventually(DEADLINE, async || is_in_set(&mesh.db).await)
            .await
            .unwrap();
        assert_eq!(
            handshake(&mesh.db, SERVICE).await.err(),
            Some(ErrorKind::ConnectionRefused)
        );

        kill(&mut mesh.proxies[1]);
        mesh.db.shell("nft flush ruleset");
        mesh.proxies[1] = mesh.start_proxy("b");
        eventually(DEADLINE, async || is_in_set(&mesh.db).await)
            .await
            .unwrap();

        mesh.apply(with_endpoints(&[WEB]));
        mesh.db.wait_until_it_reaches(SERVICE).await;
    });
}

#[test]
fn closed_port_refuses_until_the_application_listens() {
    isolated(async |mut mesh| {
        mesh.apply(with_endpoints(&[AMBIENT_SERVER]));
        let paths = [
            (&mesh.db, SERVICE),
            (&mesh.db, AMBIENT_SERVER),
            (&mesh.db, PLAIN_SERVER),
            (&mesh.outsider, AMBIENT_SERVER),
        ];

        for (client, address) in paths {
            wait_for_refusals(client, address).await;
        }

        serve(&mesh.web, AMBIENT_SERVER);
        serve(&mesh.outsider, PLAIN_SERVER);
        for (client, address) in paths {
            eventually(DEADLINE, async || reply(client, address).await)
                .await
                .expect(address);
        }
    });
}

#[test]
fn retries_of_the_proxies_do_not_reach_the_application() {
    isolated(async |mesh| {
        for (server, address) in [(&mesh.web, AMBIENT_SERVER), (&mesh.outsider, PLAIN_SERVER)] {
            wait_for_refusals(&mesh.db, address).await;
            let listener = listen(server, address);

            let connect = async || handshake(&mesh.db, address).await.ok();
            let mut client = eventually(DEADLINE, connect).await.unwrap();
            client.write_u8(7).await.unwrap();

            let (mut first, _) = within_deadline(listener.accept()).await.unwrap();
            assert_eq!(first.read_u8().await.unwrap(), 7, "{address}");
        }
    });
}

#[test]
fn application_sees_the_address_that_its_annotation_selects() {
    isolated(async |mut mesh| {
        serve(&mesh.web, AMBIENT_SERVER);
        mesh.apply(with_endpoints(&[AMBIENT_SERVER]));

        for (annotation, of_db, of_outsider) in [
            ("original", "10.0.0.2", "10.0.0.9"),
            ("fixed", "169.254.15.6", "169.254.15.6"),
            // A pod from release 0.5 can have this value. It gets the default.
            ("pod", "10.0.0.2", "10.0.0.9"),
        ] {
            let annotations = &mut mesh.cluster.network.annotations;
            annotations.insert(CLIENT_ADDRESS.to_owned(), annotation.to_owned());
            mesh.apply([]);

            for (client, address, seen) in [
                (&mesh.db, SERVICE, of_db),
                (&mesh.outsider, AMBIENT_SERVER, of_outsider),
            ] {
                wait_for_reply(client, address, &format!("{AMBIENT_SERVER} {seen}")).await;
            }
        }
    });
}

#[test]
fn half_closed_connection_with_the_original_address_has_keepalive_probes() {
    isolated(async |mut mesh| {
        let annotations = &mut mesh.cluster.network.annotations;
        annotations.insert(CLIENT_ADDRESS.to_owned(), "original".to_owned());
        mesh.apply([]);
        serve(&mesh.web, "10.0.0.1:9001");
        wait_for_reply(&mesh.db, "10.0.0.1:9001", "10.0.0.1:9001 10.0.0.2").await;

        let listener = listen(&mesh.web, AMBIENT_SERVER);
        let mut client = handshake(&mesh.db, AMBIENT_SERVER).await.unwrap();
        let _server = within_deadline(listener.accept()).await.unwrap();
        client.shutdown().await.unwrap();

        // `ss` writes a time below a minute as `29sec`.
        let has_short_timer = async || {
            let socket = mesh
                .web
                .shell("ss -Hnto state fin-wait-2 dst 10.0.0.2:9000");
            socket.contains("keepalive") && !socket.contains("min")
        };
        eventually(DEADLINE, has_short_timer).await.unwrap();
    });
}

#[test]
fn client_with_session_affinity_keeps_its_endpoint_while_others_are_added() {
    isolated(async |mut mesh| {
        let servers: Vec<_> = (9_000..9_030)
            .map(|port| format!("10.0.0.9:{port}"))
            .collect();
        let servers: Vec<_> = servers.iter().map(String::as_str).collect();
        servers
            .iter()
            .for_each(|address| serve(&mesh.outsider, address));

        let mut replies = BTreeSet::new();
        for (count, marker) in [(1, "10.96.1.1"), (servers.len(), "10.96.1.2")] {
            let mut resources = with_endpoints(&servers[..count]);
            resources[count]["spec"]["sessionAffinity"] = "ClientIP".into();
            resources.extend(service("marker", marker, ("tcp", 80), &[parse(WEB)]));
            mesh.apply(resources);

            mesh.db.wait_until_it_reaches(&format!("{marker}:80")).await;
            replies.insert(reply(&mesh.db, SERVICE).await);
        }

        assert_eq!(replies, [Some(format!("{PLAIN_SERVER} 10.0.0.2"))].into());
    });
}
