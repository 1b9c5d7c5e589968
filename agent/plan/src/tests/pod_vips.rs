use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_objects::ObjectKey;
use federation_model::sidecars::PortSet;

use super::fixture::{Clusterset, facts, objects};
use crate::ClusterFacts;
use crate::desired::DnsKind;
use crate::mesh::{MeshObjects, MeshPod};
use crate::translate::translate;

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
    let mut clusterset = Clusterset::with_facts(&[("east", ""), ("west", DATABASE)], |name| ClusterFacts {
        pod_vips: true,
        ..facts(name)
    });
    let mut east = clusterset.view.clusters.get(&facts("east").cluster).unwrap().clone();
    east.network = "other".parse().unwrap();
    clusterset.view.clusters.insert(east.id.clone(), east);
    clusterset
}

fn address_of_db_1(clusterset: &Clusterset, cluster: &str) -> IpAddr {
    let dns = clusterset.plan(cluster).dns;
    let DnsKind::Headless(endpoints) = &dns.services[&"demo/db".parse().unwrap()].kind else {
        panic!("{dns:?}")
    };
    endpoints.iter().find(|endpoint| endpoint.hostname == "db-1").unwrap().address
}

#[test]
fn name_of_a_pod_leads_from_another_network_only_to_this_pod() {
    let clusterset = clusterset();
    assert_eq!(address_of_db_1(&clusterset, "west").to_string(), "10.0.0.2");
    let (vip, [east, west]) =
        (address_of_db_1(&clusterset, "east"), ["east", "west"].map(|name| clusterset.plan(name).gateway));
    let (port, _) = east.egress.iter().find(|(_, listener)| listener.vip.contains(&vip)).unwrap();
    assert_eq!(*west.ingress[port].endpoints, ["10.0.0.2:5432".parse().unwrap()].into());
}

#[test]
fn sidecar_serves_the_export_of_its_pod() {
    let pod = MeshPod {
        workload: Default::default(),
        namespace: "demo".parse().unwrap(),
        service_account: "db".to_owned(),
        addresses: vec!["10.0.0.2".parse().unwrap()],
        labels: Arc::new(BTreeMap::new()),
        inbound_ports: PortSet::all(),
        node: None,
        gateway: None,
        network: None,
    };
    let (objects, key) = (objects(DATABASE), ObjectKey { namespace: "demo".into(), name: "db-1".into() });
    let mut mesh = MeshObjects::from_files(&objects);
    mesh.pods.insert(key, pod.into());
    let ir = translate(&objects, mesh, clusterset().plan("west").gateway).ir;
    let names: Vec<&str> =
        ir.sidecars["demo/db-1"].services.iter().map(|port| port.service.name.as_str()).collect();
    assert!(matches!(names[..], ["db", pod] if pod.starts_with("pod-db-1-")), "{names:?}");
}
