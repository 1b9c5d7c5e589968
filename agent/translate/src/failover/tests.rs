//! A Service `shop/web` whose pods are deleted, and its clients.

mod authorization;
mod network;

use std::net::IpAddr;

use agent_data_plane::{ServicePortId, Via};
use agent_ir::{Endpoint, ImportedPort, PortEndpoints};
use agent_objects::{Document, KINDS, ObjectKey};
use agent_policy::Domain;
use federation_model::AppProtocol;
use federation_model::testing::parse;
use serde_json::{Value, json};

use super::*;
use crate::cluster::MeshPod;
use crate::{Input, MeshSettings, testing};

/// The name, namespace and address of each client. Those in `mesh` have a sidecar.
const CLIENTS: [(&str, &str, &str); 5] = [
    ("friend", "shop", "10.0.0.1"),
    ("stranger", "shop", "10.0.0.2"),
    ("monitor", "ops", "10.0.1.1"),
    ("cart", "mesh", "10.0.2.1"),
    ("ads", "mesh", "10.0.2.2"),
];
const ALL: &str = "friend stranger monitor cart ads";
const NODE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 168, 0, 1));

#[derive(Default)]
struct Cluster {
    source: SourceState,
    mesh: MeshObjects,
    last_pods: LastPods,
    translator: Translator,
}

impl Cluster {
    /// The pod of `web` has the label `tier`, which the selector of its Service lacks.
    fn new(has_sidecar: bool) -> Self {
        let mut cluster = Self::default();
        for (name, namespace, address) in CLIENTS {
            let labels = Arc::new([("team".to_owned(), namespace.to_owned())].into());
            cluster.mesh.namespaces.insert(parse(namespace), labels);
            cluster.put_pod(
                namespace,
                name,
                address,
                json!({"app": name}),
                namespace == "mesh",
            );
        }

        let labels = json!({"app": "web", "tier": "backend"});
        cluster.put_pod("shop", "web", "10.0.0.9", labels, has_sidecar);
        cluster.put_service(true);
        cluster.set_endpoints(json!([{"addresses": ["10.0.0.9"]}]));
        cluster.access();
        cluster
    }

    /// The same after the deletion of that pod, and a restart of the agent.
    fn failed_over(has_sidecar: bool) -> Self {
        let mut cluster = Self::new(has_sidecar);
        cluster.delete_pod();

        let saved = serde_json::to_string(&cluster.last_pods).unwrap();
        cluster.last_pods = serde_json::from_str(&saved).unwrap();
        cluster.translator = Translator::new(MeshSettings::default());
        cluster
    }

    fn delete_pod(&mut self) {
        let key = ObjectKey::from("shop/web".to_owned());
        self.mesh.pods.remove(&key);
        self.mesh.pods_without_sidecar.remove(&key);
        self.set_endpoints(json!([]));
        self.access();
    }

    fn put_pod(&mut self, namespace: &str, name: &str, ip: &str, labels: Value, has_sidecar: bool) {
        let ports = json!([{"name": "web", "containerPort": 8080}]);
        let pod = json!({
            "metadata": {"namespace": namespace, "name": name, "labels": labels},
            "spec": {"serviceAccountName": name, "containers": [{"ports": ports}]},
            "status": {"podIPs": [{"ip": ip}]},
        });

        let document = Document::from_value(&pod).unwrap();
        let pod = Arc::new(MeshPod::decode(&document).unwrap());
        if has_sidecar {
            self.mesh.pods.insert(document.key().clone(), pod);
        } else {
            self.mesh
                .pods_without_sidecar
                .insert(document.key().clone(), pod);
        }
    }

    fn put_service(&mut self, has_failover_label: bool) {
        let value = if has_failover_label {
            "failover"
        } else {
            "none"
        };
        let ports = json!([
            {"name": "http", "port": 80, "targetPort": "web"},
            {"name": "udp", "port": 53, "targetPort": 5353, "protocol": "UDP"},
        ]);

        self.apply(json!({
            "kind": "Service",
            "metadata": {"namespace": "shop", "name": "web", "labels": {"isthmus.dev/cluster-local": value}},
            "spec": {"clusterIP": "10.96.0.9", "selector": {"app": "web"}, "ports": ports},
        }));
        self.apply(
            json!({"kind": "ServiceExport", "metadata": {"namespace": "shop", "name": "web"}}),
        );
    }

    fn set_endpoints(&mut self, endpoints: Value) {
        self.apply(json!({
            "kind": "EndpointSlice",
            "metadata": {"namespace": "shop", "name": "web-1", "labels": {"kubernetes.io/service-name": "web"}},
            "addressType": "IPv4",
            "ports": [{"name": "http", "port": 8080}],
            "endpoints": endpoints,
        }));
    }

    /// Sets the policy `shop/policy` of a kind.
    fn put(&mut self, kind: &str, spec: Value) {
        let metadata = json!({"namespace": "shop", "name": "policy"});
        self.apply(json!({"kind": kind, "metadata": metadata, "spec": spec}));
    }

    fn apply(&mut self, resource: Value) {
        let document = Document::from_value(&resource).unwrap();
        let kind = KINDS.iter().find(|it| resource["kind"] == it.resource.kind);
        let object = (kind.unwrap().decode)(&document).unwrap();

        object.store(document.key(), &mut self.source.objects);
        self.mesh.services = MeshObjects::from_files(&self.source.objects).services;
    }

    fn access(&mut self) -> FailoverAccess {
        let input = FailoverInput {
            source: &self.source,
            mesh: &self.mesh,
            exports: &LocalExports::new(),
            shared_policies: &ByNamespace::new(),
            trust_domain: &parse("east.lab"),
        };
        self.translator.failover_access(input, &mut self.last_pods)
    }

    /// The clients that fail over on the TCP port, and `node` if a masqueraded one does. The
    /// gateways and the backends of the sidecars must agree.
    fn admitted(&mut self) -> String {
        self.admitted_on(80, Protocol::Tcp)
    }

    fn admitted_on(&mut self, port: u16, protocol: Protocol) -> String {
        let id: ServicePortId = parse(&format!("shop/web:{port}"));
        let access = self.access();
        let gateways = &access.gateways;
        let filters = match protocol {
            Protocol::Udp => gateways.udp.get(&id),
            _ => gateways.tcp.get(&id),
        };
        let passes_gateway = |it| filters.is_none_or(|own| gateways.admits(&own.remote, it));

        let mut admitted = Vec::new();
        for (name, namespace, address) in CLIENTS {
            let pod = access.workloads.at(parse(address)).unwrap();
            let is_admitted = access.admits(pod, &id, protocol);
            if namespace == "mesh" && protocol == Protocol::Tcp {
                assert_eq!(self.has_remote_endpoint(pod, &id), is_admitted, "{name}");
            } else {
                assert_eq!(passes_gateway(parse(address)), is_admitted, "{name}");
            }

            if is_admitted {
                admitted.push(name);
            }
        }

        if filters.is_some() && passes_gateway(NODE) {
            admitted.push("node");
        }
        admitted.join(" ")
    }

    /// Whether the sidecar of a pod can connect to `west`, under the name of the import and, with
    /// the label, under the Service's own name.
    fn has_remote_endpoint(&mut self, pod: &Workload, id: &ServicePortId) -> bool {
        let west = Endpoint::new(parse("192.0.2.1:15443"), parse("west"), Via::Plain);
        let import = ImportedPort::new(PortEndpoints::new(AppProtocol::Http, vec![west]));
        let mut clusterset = testing::clusterset();
        clusterset.imports.insert(id.clone(), import.into());

        let translation = self.translator.translate(Input {
            objects: &self.source.objects,
            mesh: &self.mesh.clone().into(),
            clusterset: &clusterset.into(),
            shared_policies: &ByNamespace::new(),
            jwks: &Arc::default(),
            contents: &Arc::default(),
            envoys: &Arc::default(),
        });

        let [own, imported] = [Domain::Cluster, Domain::Clusterset].map(|domain| {
            let mut backends = translation.ir.for_workload(pod).backends();
            let backend = backends.find(|it| it.id.domain == domain).unwrap();
            let mut endpoints = backend.port.endpoints();
            endpoints.any(|it| it.cluster.as_str() == "west")
        });
        let has_label = self.mesh.services[&id.service].has_failover_label;
        assert_eq!(own, imported && has_label);
        imported
    }

    /// What `isthmus check` would say.
    fn restrictions(&mut self) -> String {
        let guards = self.access().guards;
        let all = guards.values();
        let causes = all.flat_map(|guard| guard.blocked_by.iter().chain(&guard.restrictions));
        Vec::from_iter(causes.cloned()).join("\n")
    }
}

#[test]
fn service_without_policies_has_no_guard() {
    let mut cluster = Cluster::failed_over(true);
    assert_eq!(cluster.admitted(), ALL);
    assert!(cluster.access().guards.is_empty() && cluster.access().gateways.is_empty());
}
