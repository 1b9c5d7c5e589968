use std::net::IpAddr;

use agent_exports::ClusterFacts;
use agent_ir::dns::DnsKind;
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
    let mut clusterset =
        Clusterset::with_facts(&[("east", ""), ("west", DATABASE)], |name| ClusterFacts {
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
