use std::collections::BTreeSet;
use std::sync::Arc;

use agent_policy::Client;
use serde_json::{Value, json};

use crate::cluster::MeshObjects;
use crate::testing::resources::{istio, objects};
use crate::testing::{clusterset, translate};

#[test]
fn hosts_of_an_entry_share_one_list_of_endpoints_for_each_port_and_subset() {
    let hosts: Vec<_> = (0..20)
        .map(|number| format!("h{number}.example.com"))
        .collect();
    let ports: Value = (1..=5)
        .map(|number| json!({"number": number, "protocol": "HTTP"}))
        .collect();
    let endpoints: Value = (1..=10)
        .map(|last| json!({"address": format!("192.0.2.{last}"), "labels": {"a": "b"}}))
        .collect();

    for resolution in ["STATIC", "DNS"] {
        let entry = json!({"hosts": hosts, "ports": ports, "resolution": resolution, "endpoints": endpoints});
        let mut resources = vec![istio("ServiceEntry", "team/large", entry)];
        resources.extend(hosts.iter().map(|host| {
            let subsets = json!([{"name": "a", "labels": {"a": "b"}}]);
            let rule =
                json!({"host": host, "subsets": subsets, "trafficPolicy": {"tls": {"mode": "SIMPLE"}}});
            istio("DestinationRule", &format!("team/{host}"), rule)
        }));

        let ir = translate(&objects(&resources), MeshObjects::default(), clusterset()).ir;
        let ports = ir.for_client(Client::UNKNOWN).external_ports();
        let backends: Vec<_> = ports.iter().flat_map(|port| &port.backends).collect();
        let lists: BTreeSet<_> = backends
            .iter()
            .map(|backend| Arc::as_ptr(&backend.port.priorities))
            .collect();

        assert_eq!(
            (backends.len(), lists.len()),
            (20 * 5 * 2, 5 * 2),
            "{resolution}"
        );

        assert!(
            backends
                .iter()
                .all(|backend| backend.port.endpoints().count() == 10)
        );
    }
}
