//! Invalid certificates and handshakes at a node proxy, and at both kinds of filter chains of a
//! waypoint.

use std::sync::Arc;

use agent_harness::certificates::{ACCEPTED_BY_ENVOY, assert_table, trusted_table};
use agent_harness::forwarded_exports::{export_to_west, gateway_pod, server_names};
use agent_harness::handshakes::{assert_unfinished_handshake_ends, client_hello};
use agent_harness::peer::{App, Client};
use agent_testkit::clusterset::{exported_route, port};
use agent_testkit::resources::service;
use federation_model::testing::parse;
use federation_testkit::http::get_on;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::isolated;
use super::istio_waypoint::{WEB, publish, serve, start_waypoint};
use crate::waypoints::ENVOY;

const SNI: &str = "outbound_.80_._.web.demo.svc.cluster.local";

#[test]
fn node_proxy_and_waypoint_give_a_client_one_identity_and_a_deadline() {
    isolated(async |mut mesh| {
        serve(&mesh.web, WEB, "web");
        let table = trusted_table(&mut mesh.federation);
        publish(&mut mesh, &[]);
        let _waypoint = start_waypoint(&mesh).await;

        let routing = Client::new(parse(ENVOY), SNI, &mesh.ca);
        assert_table(&table, "routing", &ACCEPTED_BY_ENVOY, async |it| {
            routing.reaches(App::Http, it).await
        })
        .await;

        let node_proxy = Client::new(parse(WEB), SNI, &mesh.ca);
        assert_table(&table, "node proxy", &[], async |it| {
            node_proxy.reaches(App::Http, it).await
        })
        .await;

        // A peer that passes as the pod can name any client in this header.
        let header = b"PROXY TCP4 10.0.0.2 10.0.0.1 4000 9080\r\n";
        let tunnel = Client::new(parse(ENVOY), "web.waypoint", &mesh.ca);
        assert_table(&table, "tunnel", &ACCEPTED_BY_ENVOY, async |credentials| {
            let Ok(mut stream) = tunnel.connect(credentials).await else {
                return false;
            };
            stream.write_all(header).await.is_ok() && get_on(stream, "web", "/").await.is_ok()
        })
        .await;

        let mut silent = TcpStream::connect(ENVOY).await.unwrap();
        tokio::join!(
            assert_unfinished_handshake_ends(&routing),
            assert_unfinished_handshake_ends(&tunnel)
        );
        assert!(within_deadline(silent.read_u8()).await.is_err());
    });
}

#[test]
fn node_proxy_terminates_each_spelling_of_a_forwarded_server_name() {
    isolated(async |_mesh| {
        for (name, reaches_application) in [
            ("example.com", true),
            (SNI, false),
            (&SNI.to_uppercase(), false),
        ] {
            let hello = client_hello(name, &[1], b"");
            let mut stream = TcpStream::connect(super::WEB).await.unwrap();
            stream.write_all(&hello).await.unwrap();

            let mut echo = vec![0; hello.len()];
            let _closed = within_deadline(stream.read_exact(&mut echo)).await;
            assert_eq!(echo == hello, reaches_application, "{name}");
        }
    });
}

#[test]
fn node_proxy_admits_another_cluster_only_to_the_exported_port() {
    isolated(async |mut mesh| {
        let exported = "10.0.0.1:9080";
        let private = "10.0.0.1:9081";
        serve(&mesh.web, exported, "api");
        serve(&mesh.web, private, "admin");
        let table = trusted_table(&mut mesh.federation);
        Arc::make_mut(&mut mesh.federation.trust)
            .cluster_domains
            .insert(parse("west.lab"), parse("west"));
        mesh.federation
            .exports
            .insert(port("demo/api", 80), exported_route());
        mesh.apply(service(
            "api",
            "10.96.0.2",
            ("http", 80),
            &[parse(exported)],
        ));

        let of_west = table
            .rows
            .iter()
            .find(|row| row.name == "signed by west: its own id")
            .unwrap();
        let west_reaches = async |address| {
            let client = Client::new(
                parse(address),
                "outbound_.80_._.api.demo.svc.clusterset.local",
                &mesh.ca,
            );
            client.reaches(App::Http, &of_west.credentials).await
        };
        eventually(DEADLINE, async || west_reaches(exported).await)
            .await
            .unwrap();
        assert!(!west_reaches(private).await);
    });
}

#[test]
fn node_proxy_accepts_the_exports_of_its_namespace_only_from_a_gateway() {
    isolated(async |mut mesh| {
        let address = "10.0.0.1:9080";
        serve(&mesh.web, address, "api");
        let credentials = export_to_west(&mut mesh.federation);
        let names = server_names();

        for (gateway, is_client) in [(super::NODE, true), ("192.0.2.1", false)] {
            mesh.apply([gateway_pod(gateway)]);
            let reaches = async |name| {
                let client = Client::new(parse(address), name, &mesh.ca);
                client.reaches(App::Http, &credentials).await
            };

            eventually(DEADLINE, async || reaches(names[0].0).await == is_client)
                .await
                .unwrap();
            for (name, is_accepted) in &names {
                assert_eq!(
                    reaches(name).await,
                    *is_accepted && is_client,
                    "{name}, gateway at {gateway}"
                );
            }
        }
    });
}
