#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{ExpectedPeer, ServicePortId, Via};
use agent_ir::{Endpoint, PortEndpoints, Workloads};
use agent_objects::{PeerAuthentication, PeerMode, Table};
use agent_policy::ClusterDomain;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use serde_json::json;

use super::*;
use crate::workloads::peer_authentication::PeerPolicies;
use crate::workloads::{WorkloadTable, local_ports};

fn service(spec: &serde_json::Value) -> Service {
    serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap()
}

fn slices(ports: &serde_json::Value, endpoints: &serde_json::Value) -> Slices {
    let slice: EndpointSlice = serde_json::from_value(json!({
        "metadata": {}, "addressType": "IPv4", "ports": ports, "endpoints": endpoints,
    }))
    .unwrap();
    [("a".to_owned(), Arc::new(slice))].into()
}

#[test]
fn endpoints_with_a_sidecar_are_called_with_mtls() {
    let service = service(&json!({ "ports": [
        { "name": "http", "port": 80 }, { "name": "db", "port": 3306 }, { "name": "dns", "port": 53, "protocol": "UDP" },
    ] }));

    let slices = slices(
        &json!([{ "name": "http", "port": 8080 }, { "name": "db", "port": 3306 }]),
        &json!([
            { "addresses": ["10.1.0.1"] },
            { "addresses": ["10.1.0.2"] },
            { "addresses": ["10.1.0.3"], "conditions": { "ready": false } },
        ]),
    );

    let service = MeshService::new(&service, vec!["10.96.0.1".parse().unwrap()], &slices)
        .unwrap()
        .unwrap();
    let mut pod = pod();

    let ports_with = |pod: &MeshPod, policies: &Table<PeerAuthentication>| {
        let objects = MeshObjects {
            services: [("demo/web".parse().unwrap(), Arc::new(service.clone()))].into(),
            pods: [(key("demo/web-1"), Arc::new(pod.clone()))].into(),
            ..MeshObjects::default()
        };

        let root = "isthmus-system".parse().unwrap();
        let workloads = WorkloadTable::default().update(
            &objects,
            policies,
            &root,
            &"east.lab".parse().unwrap(),
        );
        ports_with_workloads(&objects, &workloads)
    };

    let ports = ports_with(&pod, &Table::new());

    let targets = |port: &str| -> Vec<String> {
        let groups = &ports[&port.parse().unwrap()].priorities;
        let describe = |target: &Endpoint| match &target.via {
            Via::Plain => target.address.to_string(),
            Via::Mtls {
                expect: ExpectedPeer::OneOf(ids),
                ..
            } => format!("{} as {ids:?}", target.address),
            other @ Via::Mtls { .. } => format!("{other:?}"),
        };

        groups
            .iter()
            .flat_map(|group| &group.endpoints)
            .map(describe)
            .collect()
    };

    assert_eq!(ports.len(), 2, "only TCP");

    let expected = r#"10.1.0.2:8080 as {"spiffe://east.lab/ns/demo/sa/web"}"#;
    assert_eq!(targets("demo/web:80"), ["10.1.0.1:8080", expected]);
    assert_eq!(targets("demo/web:3306").len(), 2);

    let is_plain = |ports: &BTreeMap<ServicePortId, PortEndpoints>| {
        let groups = &ports[&"demo/web:80".parse().unwrap()].priorities;
        groups
            .iter()
            .flat_map(|group| &group.endpoints)
            .all(|target| target.via == Via::Plain)
    };

    let disabled = [policy("demo/all", &[], Some(PeerMode::Disable), &[])].into();
    assert!(is_plain(&ports_with(&pod, &disabled)), "mTLS is disabled");

    let except_one = [policy(
        "demo/web",
        &[("app", "web")],
        Some(PeerMode::Disable),
        &[(8080, PeerMode::Strict)],
    )]
    .into();

    assert!(
        !is_plain(&ports_with(&pod, &except_one)),
        "this port requires mTLS"
    );

    pod.inbound_ports.exceptions.insert(8080);
    assert!(
        is_plain(&ports_with(&pod, &Table::new())),
        "the sidecar does not see this port"
    );
}

#[test]
fn clients_send_plaintext_to_the_own_ports_of_a_sidecar() {
    let objects = MeshObjects {
        pods: [(key("demo/web-1"), Arc::new(pod()))].into(),
        ..MeshObjects::default()
    };
    let policies = Table::new();
    let root = "isthmus-system".parse().unwrap();
    let domain = "east.lab".parse().unwrap();
    let workloads = WorkloadTable::default().update(&objects, &policies, &root, &domain);

    let uses_mtls = |port| {
        workloads
            .get("demo/web-1")
            .unwrap()
            .mtls_identity(port)
            .is_some()
    };

    assert_eq!(
        [8080, 15_020, 15_021, 15_090].map(uses_mtls),
        [true, false, false, false]
    );
}

#[test]
fn kube_proxy_selects_the_endpoints_of_the_node() {
    let service = service(&json!({ "ports": [{ "port": 80 }], "internalTrafficPolicy": "Local" }));
    let slices = slices(
        &json!([{ "port": 8080 }]),
        &json!([{ "addresses": ["10.1.0.1"] }]),
    );
    let service = MeshService::new(&service, vec!["10.96.0.1".parse().unwrap()], &slices)
        .unwrap()
        .unwrap();

    let services = [("demo/web".parse().unwrap(), Arc::new(service))].into();
    let objects = MeshObjects {
        services,
        ..MeshObjects::default()
    };

    let ports = ports_of(&objects);
    let targets = ports
        .values()
        .flat_map(|port| port.priorities.iter())
        .flat_map(|group| &group.endpoints);
    let addresses: Vec<String> = targets.map(|target| target.address.to_string()).collect();
    assert_eq!(addresses, ["10.96.0.1:80"]);
}

fn key(text: &str) -> ObjectKey {
    ObjectKey::from(&text.parse::<ServiceId>().unwrap())
}

fn pod() -> MeshPod {
    MeshPod {
        workload: Default::default(),
        node: None,
        namespace: "demo".parse().unwrap(),
        service_account: "web".to_owned(),
        addresses: vec!["10.1.0.2".parse().unwrap()],
        labels: Arc::new([("app".to_owned(), "web".to_owned())].into()),
        inbound_ports: PortSet::all(),
        gateway: None,
        network: None,
        is_in_node_network: false,
        sidecar_killed_at: None,
    }
}

fn policy(
    name: &str,
    selector: &[(&str, &str)],
    mode: Option<PeerMode>,
    ports: &[(u16, PeerMode)],
) -> (ObjectKey, Arc<PeerAuthentication>) {
    let selector = selector
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    let ports = ports
        .iter()
        .map(|(port, mode)| (*port, Some(*mode)))
        .collect();

    (
        key(name),
        Arc::new(PeerAuthentication {
            selector,
            mode,
            ports,
            created: String::new(),
        }),
    )
}

#[test]
fn smallest_scope_decides_about_mtls() {
    use PeerMode::{Permissive, Strict};

    let root = "isthmus-system".parse().unwrap();
    let everywhere = policy("isthmus-system/default", &[], Some(Strict), &[]);
    let namespace = policy("demo/default", &[], Some(Permissive), &[]);

    let ports = policy(
        "demo/web",
        &[("app", "web")],
        None,
        &[(8080, Strict), (9090, Permissive)],
    );

    let other_pods = policy("demo/a", &[("app", "other")], Some(Strict), &[]);
    let other_namespace = policy("prod/default", &[], Some(Permissive), &[]);

    let cases: [(Vec<_>, bool, &[u16]); 4] = [
        (vec![], false, &[]),
        (vec![everywhere.clone(), other_namespace], true, &[]),
        (vec![everywhere.clone(), namespace, other_pods], false, &[]),
        (vec![everywhere, ports], true, &[9090]),
    ];

    for (policies, by_default, exceptions) in cases {
        let table = policies.into_iter().collect();
        let required = PeerPolicies::new(&table, &root)
            .required_by_labels(pod().namespace.as_str(), &pod().labels);
        let exceptions = exceptions.iter().copied().collect();

        assert_eq!(
            required,
            PortSet {
                by_default,
                exceptions
            },
            "{table:?}"
        );
    }
}

#[test]
fn gateways_use_headless_services_and_udp() {
    let headless = service(&json!({ "clusterIP": "None", "ports": [
        { "name": "http", "port": 80 }, { "name": "dns", "port": 80, "protocol": "UDP" },
    ] }));
    let ports = json!([{ "name": "http", "port": 8080 }, { "name": "dns", "port": 5353, "protocol": "UDP" }]);
    let slices = slices(&ports, &json!([{ "addresses": ["10.1.0.1"] }]));
    let service = MeshService::new(&headless, Vec::new(), &slices)
        .unwrap()
        .unwrap();

    let services = [("demo/web".parse().unwrap(), Arc::new(service))].into();
    let objects = MeshObjects {
        services,
        ..MeshObjects::default()
    };

    let tcp = ports_of(&objects);
    let target = &tcp[&"demo/web:80".parse().unwrap()].priorities[0].endpoints[0];
    assert_eq!(target.address.to_string(), "10.1.0.1:8080");
    assert_eq!(
        objects.services.values().next().unwrap().udp[0].endpoints,
        ["10.1.0.1:5353".parse().unwrap()].into()
    );
}

fn ports_of(objects: &MeshObjects) -> BTreeMap<ServicePortId, PortEndpoints> {
    ports_with_workloads(objects, &Workloads::default())
}

fn ports_with_workloads(
    objects: &MeshObjects,
    workloads: &Workloads,
) -> BTreeMap<ServicePortId, PortEndpoints> {
    let cluster = "east".parse().unwrap();
    let domain = ClusterDomain::default();
    let services = objects.services.iter();
    services
        .flat_map(|(id, service)| local_ports(id, service, workloads, &cluster, &domain))
        .collect()
}
