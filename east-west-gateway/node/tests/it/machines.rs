//! From the WorkloadEntry of a virtual machine to peers and EndpointSlices.

use agent_data_plane::machine::{GROUP_LABEL, READY, TOKEN_HASH};
use agent_objects::ObjectKey;
use agent_testkit::clusterset::config;
use agent_testkit::resources::Resources;
use agent_translate::Translation;
use agent_translate::cluster::machines::endpoint_slice;
use federation_model::testing::parse;
use serde_json::{Value, json};

use super::Cluster;

pub(super) fn machine(name: &str, address: &str) -> Value {
    let metadata = json!({"name": name, "uid": name, "labels": {GROUP_LABEL: "db", "app": "db"}, "annotations": {TOKEN_HASH: "00", READY: "true"}});
    json!({"kind": "WorkloadEntry", "metadata": metadata, "spec": {"address": address, "serviceAccount": "vm", "ports": {"sql": 5432}}})
}

#[test]
fn clients_use_mtls_only_for_the_ports_of_a_machine_that_has_joined() {
    let mut pending = machine("two", "192.0.2.2");
    pending["metadata"]["annotations"] = json!({TOKEN_HASH: "00"});
    let config = Cluster::new([machine("one", "192.0.2.1"), pending]).config();
    assert_eq!(
        ["192.0.2.1:5432", "192.0.2.1:22", "192.0.2.2:5432"]
            .map(|address| config.route("demo/web", parse(address)).is_some()),
        [true, false, false]
    );
}

#[test]
fn machine_takes_no_address_that_is_in_use() {
    let machines = [
        ("of-a-pod", "10.0.0.1", "2026", false),
        ("loopback", "127.0.0.1", "2026", false),
        ("same-age-1", "192.0.2.1", "2026", false),
        ("same-age-2", "192.0.2.1", "2026", false),
        ("newer", "192.0.2.2", "2027", false),
        ("older", "192.0.2.2", "2026", true),
    ];

    let resources = machines.map(|(name, address, created, _)| {
        let mut entry = machine(name, address);
        entry["metadata"]["creationTimestamp"] = created.into();
        entry
    });

    let entries = Resources::decode(&resources).objects.workload_entries;
    let Translation { ir, mesh, .. } = Cluster::new(resources).translation(config([]));
    let service = json!({"metadata": {"name": "db"}, "spec": {"selector": {"app": "db"}, "ports": [{"port": 5432}]}});
    let service = serde_json::from_value(service).unwrap();

    for (name, .., is_accepted) in machines {
        let key = ObjectKey::from(format!("demo/{name}"));
        assert_eq!(
            ir.machine(&format!("demo/machine:{name}")).is_some(),
            is_accepted,
            "{name}"
        );

        assert_eq!(
            endpoint_slice(&mesh, &service, &key, &entries[&key], true).is_some(),
            is_accepted,
            "{name}"
        );
    }
}

#[test]
fn service_selects_only_the_redirected_ports_of_a_machine() {
    let entries = Resources::decode(&[machine("one", "192.0.2.1")])
        .objects
        .workload_entries;
    let mesh = Cluster::new([machine("one", "192.0.2.1")])
        .translation(config([]))
        .mesh;
    let (key, entry) = entries.iter().next().unwrap();

    let port = |selector: Value, port: Value| {
        let service = serde_json::from_value(
            json!({"metadata": {"name": "db"}, "spec": {"selector": selector, "ports": [port]}}),
        )
        .unwrap();
        endpoint_slice(&mesh, &service, key, entry, true)?.ports?[0].port
    };

    for listed in [
        json!({"port": 5432}),
        json!({"name": "sql", "port": 1}),
        json!({"port": 1, "targetPort": "sql"}),
    ] {
        assert_eq!(port(json!({"app": "db"}), listed.clone()), Some(5_432));
        assert_eq!(
            [json!({}), json!({"app": "web"})].map(|selector| port(selector, listed.clone())),
            [None; 2]
        );
    }

    assert_eq!(port(json!({"app": "db"}), json!({"port": 22})), None);
}
