use std::net::IpAddr;

use agent_exports::ClusterFacts;
use agent_ir::dns::{DnsEndpoint, DnsKind, DnsPort};
use federation_model::export::Protocol;
use federation_model::{Drain, DrainScope, Traffic, UnixMillis};

use super::fixture::{Clusterset, facts};

const DATABASE: &str = "
kind: Namespace
metadata: {name: demo}
---
kind: Service
metadata: {name: db, namespace: demo}
spec: {clusterIP: None, ports: [{port: 5432}]}
---
kind: EndpointSlice
metadata: {name: db, namespace: demo, labels: {kubernetes.io/service-name: db}}
addressType: IPv4
ports: [{port: 5432}]
endpoints: [{addresses: [10.0.0.1], hostname: db-0}, {addresses: [10.0.0.2], hostname: db-1}]
---
kind: ServiceExport
metadata: {name: db, namespace: demo}";

fn clusterset() -> Clusterset {
    with_objects(DATABASE)
}

fn with_objects(west: &str) -> Clusterset {
    let mut clusterset =
        Clusterset::with_facts(&[("east", ""), ("west", west)], |name| ClusterFacts {
            pod_vips: true,
            ..facts(name)
        });

    let mut east = clusterset
        .view
        .clusters
        .get(&facts("east").cluster)
        .unwrap()
        .clone();

    east.network = "other".parse().unwrap();
    clusterset.view.clusters.insert(east.id.clone(), east);
    clusterset
}

fn address_of_db_1(clusterset: &Clusterset, cluster: &str) -> IpAddr {
    let dns = clusterset.plan(cluster).dns;
    let DnsKind::Headless(endpoints) = &dns.services[&"demo/db".parse().unwrap()].kind else {
        panic!("{dns:?}")
    };

    endpoints
        .iter()
        .find(|endpoint| endpoint.hostname == "db-1")
        .unwrap()
        .address
}

#[test]
fn name_of_a_pod_leads_from_another_network_only_to_this_pod() {
    let clusterset = clusterset();
    assert_eq!(address_of_db_1(&clusterset, "west").to_string(), "10.0.0.2");

    let vip = address_of_db_1(&clusterset, "east");
    let [east, west] = ["east", "west"].map(|name| clusterset.plan(name).clusterset);
    let (port, _) = east
        .imports
        .iter()
        .find(|(_, listener)| listener.port.vip.contains(&vip))
        .unwrap();

    assert_eq!(
        *west.exports[port].endpoints,
        ["10.0.0.2:5432".parse().unwrap()].into()
    );
}

#[test]
fn only_a_fence_takes_the_name_and_the_route_of_a_member() {
    for scope in [
        DrainScope::Cluster,
        DrainScope::Service("demo/db".parse().unwrap()),
    ] {
        for is_last_resort in [true, false] {
            let mut clusterset = clusterset();
            let vip = address_of_db_1(&clusterset, "east");
            let mut drain = Drain::constant(Traffic::NONE);
            drain.options.is_last_resort = is_last_resort;
            let west = clusterset
                .view
                .clusters
                .get_mut(&facts("west").cluster)
                .unwrap();
            west.follow_drains([(scope.clone(), drain)].into(), UnixMillis(0));

            let east = clusterset.plan("east");
            if !is_last_resort {
                assert!(!east.dns.services.contains_key(&"demo/db".parse().unwrap()));
                continue;
            }

            assert_eq!(address_of_db_1(&clusterset, "east"), vip);
            assert_eq!(address_of_db_1(&clusterset, "west").to_string(), "10.0.0.2");
            for import in east.clusterset.imports.values() {
                assert!(import.impaired.is_empty() && !import.by_gateway.is_empty());
            }
        }
    }
}

/// The DNS records of `demo/db` in a cluster.
fn records(clusterset: &Clusterset, cluster: &str) -> Vec<DnsEndpoint> {
    let dns = clusterset.plan(cluster).dns;
    match dns
        .services
        .get(&"demo/db".parse().unwrap())
        .map(|service| &service.kind)
    {
        Some(DnsKind::Headless(endpoints)) => endpoints.iter().cloned().collect(),
        _ => Vec::new(),
    }
}

/// The endpoints in west to which an address and a port in east lead.
fn endpoints_behind(clusterset: &Clusterset, address: IpAddr, port: u16) -> Vec<String> {
    let [east, west] = ["east", "west"].map(|name| clusterset.plan(name).clusterset);
    let imports = east
        .imports
        .iter()
        .filter(|(id, import)| id.port.get() == port && import.port.vip.contains(&address));
    imports
        .flat_map(|(id, _)| west.exports[id].endpoints.iter())
        .map(ToString::to_string)
        .collect()
}

#[test]
fn each_ready_pod_without_a_hostname_has_its_own_address() {
    let objects = DATABASE.replace(", hostname: db-0", "").replace(
        ", hostname: db-1}",
        "}, {addresses: [10.0.0.3], conditions: {ready: false}}",
    );
    let clusterset = with_objects(&objects);

    assert_eq!(records(&clusterset, "west").len(), 2);
    let mut behind: Vec<_> = records(&clusterset, "east")
        .iter()
        .map(|record| endpoints_behind(&clusterset, record.address, 5432))
        .collect();
    behind.sort();
    assert_eq!(behind, [["10.0.0.1:5432"], ["10.0.0.2:5432"]]);
}

#[test]
fn pod_without_a_route_is_not_in_the_dns_of_another_network() {
    let without_ports = with_objects(&DATABASE.replace("[{port: 5432}]", "[]"));
    assert_eq!(records(&without_ports, "west").len(), 2);
    assert_eq!(records(&without_ports, "east"), []);

    let members: Vec<_> = (2..=101)
        .map(|n| format!("{{addresses: [10.0.0.{n}], hostname: db-{n}}}"))
        .collect();
    let large = with_objects(&DATABASE.replace(
        "{addresses: [10.0.0.2], hostname: db-1}",
        &members.join(", "),
    ));
    assert_eq!(records(&large, "west").len(), 101);
    assert_eq!(records(&large, "east").len(), 100);
}

#[test]
fn member_is_reachable_on_the_port_of_its_srv_record() {
    let clusterset = with_objects(&DATABASE.replace(
        "clusterIP: None, ports: [{port: 5432}]",
        "clusterIP: None, ports: [{port: 90}]",
    ));
    let port = DnsPort {
        name: None,
        protocol: Protocol::Tcp,
        port: 90,
    };

    for cluster in ["east", "west"] {
        assert_eq!(records(&clusterset, cluster)[1].port(&port), 5432);
    }

    for port in [5432, 90] {
        let address = address_of_db_1(&clusterset, "east");
        assert_eq!(
            endpoints_behind(&clusterset, address, port),
            ["10.0.0.2:5432"]
        );
    }
}
