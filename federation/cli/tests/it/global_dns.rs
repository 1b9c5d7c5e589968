//! Global hosts: `dns hosts`, `dns delegation` and `dns check`. All queries go to servers of these
//! tests on loopback addresses.

use std::net::SocketAddr;

use agent_dns::authoritative::{AuthoritativeOptions, AuthoritativeServer, HostTable};
use federation_cli::arguments::{NameServerArg, ZoneArgs};
use federation_cli::catalog::CatalogView;
use federation_cli::output::Report;
use federation_cli::verbs::dns::{check_zone, hosts};
use federation_model::capacity::NO_LOADS;
use federation_model::failover::{Caller, global_hosts};
use federation_model::global_host::{HostGrant, IngressHost};
use federation_model::testing::{self, parse};
use federation_model::{Cluster, FailoverInputs, Item, Lease, UnixMillis};
use hickory_proto::op::Message;
use hickory_proto::rr::rdata::{NS, SOA};
use hickory_proto::rr::{RData, Record, RecordType};
use serde_json::{Value, json};
use tokio::net::UdpSocket;

use crate::fake_cluster::FakeCluster;

/// Each cluster publishes the hosts at one address. `south` is down.
fn catalog(east_address: &str) -> CatalogView {
    let mut catalog = CatalogView::default();
    for (id, address, weight) in [
        ("east", east_address, 3),
        ("west", "2001:db8::2", 1),
        ("south", "192.0.2.3", 1),
    ] {
        let ingress = IngressHost {
            addresses: [parse(address)].into(),
            alias: None,
            is_ready: true,
        };

        let published = ["www.g.test", "*.apps.g.test", "new.g.test"]
            .map(|host| (parse(host), ingress.clone()));
        let weighted = HostGrant {
            priority: 0,
            weight: Some(weight),
        };

        let grants = [
            ("www.g.test", HostGrant::default()),
            ("*.apps.g.test", weighted),
            ("old.other.test", HostGrant::default()),
        ];

        let lease = match id {
            "south" => Lease::Expired { at: UnixMillis(0) },
            _ => Lease::Held {
                instance: testing::instance(1),
                until: UnixMillis(10_000),
            },
        };

        let host_grants = grants.map(|(host, grant)| (parse(host), grant)).into();
        catalog.view.upsert(Item::Cluster(Cluster {
            ingress_hosts: published.into(),
            host_grants,
            lease,
            ..testing::cluster(id)
        }));
    }

    catalog
}

/// Starts the name server of `east` for the zone `g.test`.
async fn start_name_server(catalog: Option<&CatalogView>, name_servers: &[&str]) -> SocketAddr {
    let table = HostTable::default();

    if let Some(CatalogView { view, now, .. }) = catalog {
        let cluster = &parse("east");
        let inputs = &FailoverInputs::default();
        let caller = Caller {
            cluster,
            clusters: &view.clusters,
            inputs,
            loads: &NO_LOADS,
            now: *now,
        };

        table.set(
            global_hosts(&view.clusters)
                .into_iter()
                .map(|it| (it.clone(), caller.rank_host(it, &Default::default())))
                .collect(),
        );
    }

    let name_servers = name_servers.iter().map(|name| parse(name)).collect();
    let options =
        AuthoritativeOptions::new(vec![parse("127.0.0.1:0")], parse("g.test"), name_servers);
    let server = AuthoritativeServer::bind(&options, table, &mut Default::default())
        .await
        .unwrap();
    let address = *server.local_addrs().first().unwrap();
    tokio::spawn(server.run(std::future::pending()));
    address
}

/// Starts a UDP server on 127.0.0.2 that is a resolver, and the name server of `test`. It delegates
/// `g.test` to `delegated`.
async fn start_parent(port: u16, delegated: &[&str]) -> SocketAddr {
    let record = |name: &str, data| Record::from_rdata(parse(name), 60, data);
    let mut records = vec![
        record("test.", RData::NS(NS(parse("parent.test.")))),
        record(
            "test.",
            RData::SOA(SOA::new(
                parse("parent.test."),
                parse("parent.test."),
                1,
                1,
                1,
                1,
                1,
            )),
        ),
        record("parent.test.", RData::A(parse("127.0.0.2"))),
        record("ns-east.test.", RData::A(parse("127.0.0.1"))),
    ];

    records.extend(
        delegated
            .iter()
            .map(|name| record("g.test.", RData::NS(NS(parse(name))))),
    );

    let socket = UdpSocket::bind(("127.0.0.2", port)).await.unwrap();
    let address = socket.local_addr().unwrap();

    tokio::spawn(async move {
        loop {
            let mut packet = Vec::with_capacity(512);
            let (_, client) = socket.recv_buf_from(&mut packet).await.unwrap();
            let mut response = Message::from_vec(&packet).unwrap().into_response();
            let query = response.queries.first().unwrap().clone();
            let found = records
                .iter()
                .filter(|it| it.name == *query.name() && it.record_type() == query.query_type());

            let is_referral =
                query.query_type() == RecordType::NS && query.name().to_ascii() == "g.test.";
            response.metadata.authoritative = !is_referral;
            response.metadata.recursion_available = true;

            if is_referral {
                &mut response.authorities
            } else {
                &mut response.answers
            }
            .extend(found.cloned());

            socket
                .send_to(&response.to_vec().unwrap(), client)
                .await
                .unwrap();
        }
    });

    address
}

fn directly(zone: &str, name: &str, address: SocketAddr) -> ZoneArgs {
    let server = NameServerArg {
        name: parse(name),
        address: address.ip(),
        port: Some(address.port()),
    };

    ZoneArgs {
        zone: parse(zone),
        resolver: None,
        name_servers: vec![server],
        port: 0,
    }
}

async fn through_parent(name_server: SocketAddr, delegated: &[&str]) -> ZoneArgs {
    let resolver = Some(start_parent(name_server.port(), delegated).await);
    ZoneArgs {
        zone: parse("g.test"),
        resolver,
        name_servers: Vec::new(),
        port: name_server.port(),
    }
}

/// Asserts that each problem contains its expected text.
async fn assert_problems(arguments: &ZoneArgs, catalog: Option<&CatalogView>, expected: &[&str]) {
    let check = check_zone(arguments, catalog).await;
    let text = check.to_text();
    let problems = Vec::from_iter(text.lines().filter(|line| line.starts_with("Problem: ")));
    assert_eq!(
        (problems.len(), check.to_result().is_ok()),
        (expected.len(), expected.is_empty()),
        "{text}"
    );

    assert!(
        problems
            .iter()
            .zip(expected)
            .all(|(problem, expected)| problem.contains(expected)),
        "{text}"
    );
}

#[test]
fn hosts_show_the_answers_of_each_name_server() {
    let report = hosts::report(&catalog("192.0.2.1"));
    insta::assert_snapshot!(report.to_text());

    let expected = json!({
        "cluster": "east", "addresses": ["192.0.2.1"], "alias": null, "grant": {"priority": 0, "weight": 3},
        "state": "healthy", "answered_by": {"east": 750, "west": 750},
    });
    assert_eq!(
        json!(report).pointer("/hosts/0/clusters/0"),
        Some(&expected)
    );
}

#[tokio::test]
async fn check_accepts_a_correct_delegation() {
    let catalog = catalog("192.0.2.1");
    let address = start_name_server(Some(&catalog), &["ns-east.test"]).await;
    let check = json!(
        check_zone(
            &through_parent(address, &["NS-east.test."]).await,
            Some(&catalog)
        )
        .await
    );

    assert_eq!(check["problems"], json!([]));
    assert_eq!(check["hosts"], json!(["*.apps.g.test", "www.g.test"]));
    assert_eq!(
        check["name_servers"],
        json!([{"name": "ns-east.test", "address": address, "healthy": true}])
    );
}

#[tokio::test]
async fn check_reports_faults_of_the_parent_zone() {
    let cases: [(&[&str], &[&str]); 2] = [
        (&[], &["the parent zone test does not delegate g.test"]),
        (
            &["ns-east.test.", "ns-west.test."],
            &[
                "ns-west.test has no address",
                "lists the name servers [ns-east.test], but",
            ],
        ),
    ];

    for (delegated, expected) in cases {
        let address = start_name_server(Some(&CatalogView::default()), &["ns-east.test"]).await;
        assert_problems(&through_parent(address, delegated).await, None, expected).await;
    }
}

#[tokio::test]
async fn check_reports_faults_of_a_name_server() {
    let current = catalog("192.0.2.1");
    let foreign = [
        "192.0.2.99 for *.apps.g.test, which belongs to no",
        "192.0.2.99 for www.g.test, which belongs to no",
    ];

    let cases: [(_, _, &[&str]); 4] = [
        ("g.test", None, &["has no data for g.test"]),
        (
            "h.test",
            Some(CatalogView::default()),
            &["is not authoritative for h.test (REFUSED)"],
        ),
        (
            "g.test",
            Some(CatalogView::default()),
            &["NXDOMAIN for *.apps.g.test", "NXDOMAIN for www.g.test"],
        ),
        ("g.test", Some(catalog("192.0.2.99")), &foreign),
    ];

    for (zone, served, expected) in cases {
        let address = start_name_server(served.as_ref(), &["ns-east.test"]).await;
        assert_problems(
            &directly(zone, "ns-east.test", address),
            Some(&current),
            expected,
        )
        .await;
    }
}

#[tokio::test]
async fn check_reports_recursion_and_missing_tcp() {
    // A bound socket that does not listen refuses connections.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(parse("127.0.0.2:0")).unwrap();
    let address = start_parent(closed.local_addr().unwrap().port(), &[]).await;
    let expected = ["offers recursion", "does not answer over TCP"];
    assert_problems(&directly("test", "parent.test", address), None, &expected).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn check_sets_the_exit_code_without_federation_servers() {
    let address = start_name_server(Some(&CatalogView::default()), &["ns-east.test"]).await;

    for (zone, code) in [("g.test", 0), ("h.test", 1)] {
        let output = FakeCluster::new().isthmus(&[
            "dns",
            "check",
            zone,
            "--name-server",
            &format!("ns-east.test={address}"),
        ]);

        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(code), "{text}");
        assert!(
            text.contains("Note: the answers for the granted hosts were not tested"),
            "{text}"
        );
    }
}

fn service(name: Option<&str>, balancer: &Value) -> String {
    let annotations = json!({
        "isthmus.dev/zone": "g.test", "isthmus.dev/name-servers": "ns-east.test,ns2.test", "isthmus.dev/name-server": name,
    });
    json!({"kind": "Service", "metadata": {"annotations": annotations}, "status": {"loadBalancer": {"ingress": [balancer]}}})
        .to_string()
}

#[test]
fn delegation_comes_from_flags_or_services() {
    let cluster = FakeCluster::new();
    cluster.write("east", &service(None, &json!({"ip": "192.0.2.53"})));
    cluster.write(
        "west",
        &service(Some("ns2.test"), &json!({"ip": "2001:db8::53"})),
    );

    cluster.write(
        "cloud",
        &service(Some("ns2.test"), &json!({"hostname": "lb.test"})),
    );
    cluster.write("unnamed", &service(None, &json!({"ip": "192.0.2.54"})));
    cluster.write("disabled", "");
    cluster.program("kubectl", "*'service isthmus-global-dns') cat \"$2\";;");

    let run = |arguments: &str| {
        let output = cluster.isthmus(&Vec::from_iter(
            ["dns", "delegation"]
                .into_iter()
                .chain(arguments.split(' ')),
        ));

        (
            output.status.code().unwrap(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    };

    let records = "; Add these records to the parent zone, and then run: isthmus dns check g.test\n\
        g.test.       3600 IN NS   ns-east.test.\n\
        g.test.       3600 IN NS   ns2.test.\n\
        ns-east.test. 3600 IN A    192.0.2.53\n\
        ns2.test.     3600 IN AAAA 2001:db8::53\n";

    assert_eq!(
        run("g.test --context east --context west"),
        (0, records.to_owned())
    );
    assert_eq!(
        run("g.test --name-server ns2.test=2001:db8::53 --name-server ns-east.test=192.0.2.53"),
        (0, records.to_owned())
    );

    for (arguments, code, text) in [
        (
            "g.test --context east",
            0,
            "warning: east lists other name servers",
        ),
        (
            "g.test --context west -o json",
            0,
            r#"{"zone":"g.test","name_servers":{"ns2.test":["2001:db8::53"]}}"#,
        ),
        ("h.test --context east", 1, "serves the zone \"g.test\""),
        ("g.test --context cloud", 1, "has no external IP address"),
        ("g.test --context unnamed", 1, "globalDns.nameServer,"),
        ("g.test --context disabled", 5, "globalDns.enabled"),
        (
            "g.test --name-server ns.g.test=192.0.2.53",
            2,
            "inside the zone",
        ),
        (
            "g.test --name-server ns.test=192.0.2.53:5353",
            2,
            "only port 53",
        ),
        ("g.test", 2, "--context"),
    ] {
        let output = run(arguments);
        assert!(
            output.0 == code && output.1.contains(text),
            "{arguments}: {output:?}"
        );
    }
}
