//! Connections of ambient pods.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_policy::Semantics;
use agent_testkit::resources::{pod, resource};
use federation_model::revocation::Revoked;
use federation_model::testing::parse;
use federation_testkit::ca::trust_domain;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;

use super::host::{Host, LAST_WORD, RESET, is_open, wait_until_closed};
use super::{
    Mesh, WEB, WEB_SERVICE, isolated, isolated_as_root, kill, policy, policy_for_account, service,
    strict,
};

const OUTSIDER: &str = "10.0.0.9:8080";

#[test]
fn strict_pod_accepts_only_mtls() {
    isolated(async |mut mesh| {
        let mut plaintext = mesh.outsider.wait_until_it_reaches(WEB).await;
        mesh.apply([strict()]);
        wait_until_closed(&mut plaintext).await;
        assert!(!mesh.outsider.reaches(WEB).await);
        for address in [WEB, WEB_SERVICE, OUTSIDER] {
            assert!(mesh.db.reaches(address).await, "{address}");
        }
    });
}

#[test]
fn node_proxy_delays_its_keepalive_probes_to_the_application() {
    isolated(async |mesh| {
        let _connection = mesh.db.wait_until_it_reaches(WEB).await;
        // The kernel's timer of the open connection to the port of `WEB`. Its kind 02 is keepalive,
        // and 0x50000 hundredths of a second are 55 minutes.
        let script = r#"awk '$3 ~ /:1F90$/ && $4 == "01" { print $6 }' /proc/net/tcp"#;
        eventually(DEADLINE, async || {
            mesh.web.shell(script).starts_with("02:0005")
        })
        .await
        .unwrap();
    });
}

#[test]
fn node_proxy_writes_rules_that_exceed_the_limit_of_an_argument() {
    isolated_as_root(async |mut mesh| {
        mesh.apply([strict()]);
        mesh.outsider.wait_until_refused(WEB).await;

        let ports: Vec<_> = (10_000..50_000)
            .step_by(2)
            .chain([8_080])
            .map(|port| port.to_string())
            .collect();

        mesh.cluster.network.annotations.insert(
            "isthmus.dev/exclude-inbound-ports".to_owned(),
            ports.join(","),
        );
        mesh.apply([]);
        mesh.outsider.wait_until_it_reaches(WEB).await;
    });
}

#[test]
fn client_follows_the_tcp_route_of_its_namespace() {
    isolated(async |mut mesh| {
        let route = |clients| {
            let to_outsider = json!([{"route": [{"destination": {"host": "outsider"}}]}]);
            resource(
                "VirtualService",
                "web",
                json!({"hosts": ["web"], "exportTo": [clients], "tcp": to_outsider}),
            )
        };

        mesh.cluster.semantics = Semantics::Istio;
        mesh.apply(service(
            "outsider",
            "10.96.0.2",
            ("tcp", 80),
            &[parse(OUTSIDER)],
        ));

        for (clients, is_routed) in [(".", true), ("shop", false)] {
            mesh.apply([route(clients)]);
            let server = if is_routed { &mesh.outsider } else { &mesh.web };
            let reaches_server = async || {
                let before = server.accepted.load(Ordering::SeqCst);
                mesh.db.reaches(WEB_SERVICE).await
                    && server.accepted.load(Ordering::SeqCst) > before
            };
            eventually(DEADLINE, reaches_server).await.expect(clients);
        }
    });
}

#[test]
fn policy_decides_by_the_service_account_of_the_client() {
    isolated(async |mut mesh| {
        mesh.apply([policy_for_account("ALLOW", "other")]);
        mesh.db.wait_until_refused(WEB_SERVICE).await;
        mesh.apply([policy_for_account("ALLOW", "db")]);
        mesh.db.wait_until_it_reaches(WEB_SERVICE).await;
        let before = mesh.web.accepted.load(Ordering::SeqCst);
        assert!(!mesh.outsider.reaches(WEB).await && mesh.db.reaches(WEB).await);

        let accepted = mesh.web.accepted.load(Ordering::SeqCst) - before;
        assert_eq!(
            accepted, 1,
            "the denied connection has reached the application"
        );
    });
}

#[test]
fn policy_closes_the_connections_that_were_never_redirected() {
    const EXCLUDED: &str = "isthmus.dev/exclude-inbound-ports";

    isolated(async |mut mesh| {
        let annotations = &mut mesh.cluster.network.annotations;
        annotations.insert(EXCLUDED.to_owned(), "22,8080".to_owned());
        mesh.apply([]);
        let rules = || mesh.web.shell("nft list table inet isthmus-ambient");
        eventually(DEADLINE, async || rules().contains("22, 8080"))
            .await
            .unwrap();

        let mut denied = mesh.outsider.connect(WEB).await.unwrap();
        let mut allowed = mesh.outsider.connect("10.0.0.1:22").await.unwrap();
        let mut outgoing = mesh.web.connect(OUTSIDER).await.unwrap();

        mesh.cluster.network.annotations.remove(EXCLUDED);
        mesh.apply([policy(
            "ALLOW",
            json!({"to": [{"operation": {"ports": ["22"]}}]}),
        )]);
        wait_until_closed(&mut denied).await;
        assert!(is_open(&mut allowed).await && is_open(&mut outgoing).await);
    });
}

fn bind(host: &Host, address: &str) -> UdpSocket {
    let socket = host.network.enter(|| std::net::UdpSocket::bind(address));
    let socket = socket.unwrap();
    socket.set_nonblocking(true).unwrap();
    UdpSocket::from_std(socket).unwrap()
}

#[test]
fn node_proxy_filters_the_datagrams_of_a_pod_with_a_sidecar() {
    isolated(async |mut mesh| {
        let server = bind(&mesh.outsider, "10.0.0.9:8125");
        let denied = bind(&mesh.web, "10.0.0.1:4000");
        let allowed = bind(&mesh.db, "10.0.0.2:4000");

        let labels = json!({"isthmus.dev/sidecar": "true"});
        let mut with_sidecar = pod("outsider", "outsider", "10.0.0.9", labels);
        with_sidecar["spec"]["nodeName"] = "a".into();
        mesh.apply([with_sidecar]);

        let from_db = json!({"from": [{"source": {"ipBlocks": ["10.0.0.2"]}}]});
        mesh.apply([policy("ALLOW", from_db)]);
        let is_filtered =
            |mesh: &Mesh| mesh.outsider.shell("nft list tables").contains("datagrams");
        eventually(DEADLINE, async || is_filtered(&mesh))
            .await
            .unwrap();

        let mut received = [0];
        denied.send_to(b"1", "10.0.0.9:8125").await.unwrap();
        allowed.send_to(b"2", "10.0.0.9:8125").await.unwrap();
        within_deadline(server.recv(&mut received)).await.unwrap();
        assert_eq!(&received, b"2");

        mesh.cluster.resources.pop();
        mesh.apply([]);
        eventually(DEADLINE, async || !is_filtered(&mesh))
            .await
            .unwrap();
        denied.send_to(b"3", "10.0.0.9:8125").await.unwrap();
        within_deadline(server.recv(&mut received)).await.unwrap();
        assert_eq!(&received, b"3");
    });
}

#[test]
fn policy_applies_to_datagrams() {
    isolated(async |mut mesh| {
        let denied = bind(&mesh.web, "10.0.0.1:8125");
        let allowed = bind(&mesh.web, "10.0.0.1:53");
        let client = bind(&mesh.outsider, "10.0.0.9:4000");

        let to_dns = json!({"to": [{"operation": {"ports": ["53"]}}]});
        mesh.apply([policy("ALLOW", to_dns)]);
        mesh.outsider.wait_until_refused(WEB).await;
        let rules = || mesh.web.shell("nft list table inet isthmus-ambient");
        eventually(DEADLINE, async || rules().contains("chain datagrams"))
            .await
            .unwrap();

        // Both take the same path, so the first datagram would arrive before the second.
        client.send_to(b"1", "10.0.0.1:8125").await.unwrap();
        client.send_to(b"2", "10.0.0.1:53").await.unwrap();
        within_deadline(allowed.recv(&mut [0])).await.unwrap();

        // The pod gets the replies to its own datagrams.
        let mut received = [0];
        let other = bind(&mesh.outsider, "10.0.0.9:4001");
        denied.send_to(b"3", "10.0.0.9:4001").await.unwrap();
        within_deadline(other.recv(&mut received)).await.unwrap();
        other.send_to(b"4", "10.0.0.1:8125").await.unwrap();
        within_deadline(denied.recv(&mut received)).await.unwrap();
        assert_eq!(&received, b"4");
    });
}

#[test]
fn denied_pod_stays_out_without_a_proxy() {
    isolated(async |mut mesh| {
        mesh.apply([policy_for_account("DENY", "outsider")]);
        mesh.outsider.wait_until_it_reaches(WEB).await;

        mesh.apply([pod("outsider", "outsider", "10.0.0.9", json!({}))]);
        mesh.outsider.wait_until_refused(WEB).await;
        assert!(mesh.db.reaches(WEB).await);
    });
}

#[test]
fn node_proxy_sends_no_plaintext_if_a_rule_requires_tls() {
    isolated(async |mut mesh| {
        let address = "10.96.0.2:80";
        mesh.apply(service(
            "outsider",
            "10.96.0.2",
            ("tcp", 80),
            &[parse(OUTSIDER)],
        ));
        mesh.db.wait_until_it_reaches(address).await;

        for (mode, is_reached) in [
            ("SIMPLE", false),
            ("DISABLE", true),
            ("ISTIO_MUTUAL", false),
        ] {
            let spec = json!({"host": "outsider", "trafficPolicy": {"tls": {"mode": mode}}});
            mesh.apply([resource("DestinationRule", "outsider", spec)]);

            let follows_rule = async || mesh.db.reaches(address).await == is_reached;
            eventually(DEADLINE, follows_rule).await.expect(mode);
        }
    });
}

#[test]
fn node_proxy_reaches_only_the_cluster_with_registry_only() {
    const EXTERNAL: &str = "10.0.1.9:8080";

    isolated(async |mut mesh| {
        mesh.outsider.shell("ip address add 10.0.1.9/32 dev eth0");
        mesh.db.shell("ip route add 10.0.1.9 dev eth0");
        mesh.outsider.listen(EXTERNAL);
        mesh.db.wait_until_it_reaches(EXTERNAL).await;

        mesh.cluster.outbound = OutboundTrafficPolicy::RegistryOnly;
        // The setting changes only with a restart of the agent, so a changed pod must trigger the
        // update here.
        mesh.cluster.network.waits_for_rules = true;
        mesh.apply([]);
        mesh.db.wait_until_refused(EXTERNAL).await;
        assert!(mesh.db.reaches(WEB_SERVICE).await && mesh.db.reaches(OUTSIDER).await);
    });
}

#[test]
fn policy_closes_only_the_connections_that_it_denies() {
    isolated(async |mut mesh| {
        let mut denied = mesh.db.connect(WEB).await.unwrap();
        let mut allowed = mesh.db.connect("10.0.0.1:5432").await.unwrap();
        mesh.apply([policy(
            "DENY",
            json!({"to": [{"operation": {"ports": ["8080"]}}]}),
        )]);
        wait_until_closed(&mut denied).await;
        assert!(is_open(&mut allowed).await);
    });
}

#[test]
fn revocation_closes_and_refuses_the_connections_of_an_identity() {
    isolated(async |mut mesh| {
        let mut connection = mesh.db.connect(WEB).await.unwrap();
        let bundle = Arc::make_mut(&mut mesh.federation.trust)
            .bundles
            .get_mut(&trust_domain("east"))
            .unwrap();

        bundle
            .revoked
            .insert(Revoked::Identity(parse("spiffe://east.lab/ns/demo/sa/db")));
        mesh.apply([]);
        wait_until_closed(&mut connection).await;
        mesh.db.wait_until_refused(WEB).await;
        assert!(mesh.outsider.reaches(WEB).await);
    });
}

#[test]
fn bulk_data_half_close_and_reset_arrive_as_without_a_proxy() {
    isolated(async |mesh| {
        let sent: Vec<u8> = (0..=250).cycle().take(3_000_000).collect();

        for (client, server) in [
            (&mesh.outsider, OUTSIDER),
            (&mesh.outsider, WEB),
            (&mesh.db, WEB_SERVICE),
        ] {
            let (mut reader, mut writer) = client.connect(server).await.unwrap().into_split();
            let mut received = Vec::new();
            let write = async {
                writer.write_all(&sent).await?;
                writer.shutdown().await
            };
            within_deadline(async { tokio::try_join!(write, reader.read_to_end(&mut received)) })
                .await
                .unwrap();
            assert!(received.strip_suffix(LAST_WORD) == Some(&sent), "{server}");

            let mut connection = client.connect(server).await.unwrap();
            connection.write_all(RESET).await.unwrap();
            let error = within_deadline(connection.read_u8()).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{server}");
        }
    });
}

#[test]
fn connection_fails_over_from_an_endpoint_that_refuses_it() {
    isolated(async |mut mesh| {
        mesh.apply(service(
            "both",
            "10.96.0.2",
            ("tcp", 80),
            &[parse("10.0.0.1:1"), parse(OUTSIDER)],
        ));

        mesh.db.wait_until_it_reaches("10.96.0.2:80").await;
        for _ in 0..30 {
            assert!(mesh.db.reaches("10.96.0.2:80").await);
        }
    });
}

#[test]
fn pod_fails_closed_until_its_crashed_node_proxy_is_back() {
    isolated(async |mut mesh| {
        kill(&mut mesh.proxies[0]);
        assert!(!mesh.outsider.reaches(WEB).await && !mesh.web.reaches(OUTSIDER).await);
        mesh.proxies[0] = mesh.start_proxy("a");
        mesh.db.wait_until_it_reaches(WEB_SERVICE).await;
        assert!(mesh.web.reaches(OUTSIDER).await);
    });
}

#[test]
fn new_node_proxy_takes_over_without_a_failed_connection() {
    isolated(async |mut mesh| {
        let mut before = mesh.db.connect(WEB).await.unwrap();
        let rules = |host: &Host| host.shell("nft --stateless list ruleset");
        let old_rules = rules(&mesh.web);
        mesh.proxies.push(mesh.start_proxy("a"));

        let has_taken_over = async || {
            assert!(mesh.db.reaches(WEB).await && mesh.outsider.reaches(WEB).await);
            rules(&mesh.web) != old_rules
        };
        eventually(DEADLINE, has_taken_over).await.unwrap();

        let mut after = mesh.outsider.connect(WEB).await.unwrap();
        assert!(is_open(&mut before).await);

        kill(&mut mesh.proxies[0]);
        assert!(is_open(&mut after).await && !is_open(&mut before).await);
    });
}

#[test]
fn node_proxy_keeps_routes_and_policies_without_the_agent() {
    isolated(async |mut mesh| {
        mesh.apply([strict()]);
        mesh.outsider.wait_until_refused(WEB).await;
        mesh.agent.api.stop.cancel();
        within_deadline(mesh.agent.api.task).await.unwrap();
        assert!(mesh.db.reaches(WEB_SERVICE).await && !mesh.outsider.reaches(WEB).await);
    });
}

#[test]
fn pod_with_a_new_network_namespace_is_redirected_again() {
    isolated(async |mut mesh| {
        mesh.web.shell("ip link delete eth0");
        drop(mesh.web);
        mesh.web = Host::start("web", "10.0.0.1").await;
        mesh.db.shell("ip neighbor flush all");
        mesh.db.wait_until_it_reaches(WEB_SERVICE).await;
    });
}

#[test]
fn pod_that_leaves_the_mesh_keeps_its_connections_and_then_needs_no_proxy() {
    isolated(async |mut mesh| {
        let mut connection = mesh.db.connect(WEB).await.unwrap();
        mesh.cluster.mode = Some("none");
        mesh.apply([]);
        let is_released = async || !mesh.web.reaches(WEB_SERVICE).await;
        eventually(DEADLINE, is_released).await.unwrap();
        assert!(is_open(&mut connection).await);
        kill(&mut mesh.proxies[0]);
        assert!(mesh.outsider.reaches(WEB).await);
    });
}
