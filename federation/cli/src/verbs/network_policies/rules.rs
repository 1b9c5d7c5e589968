//! The NetworkPolicies for the connections that Isthmus adds. Connections between local workloads
//! need the policies of their owners.

use agent_inject::SIDECAR_LABEL;
use agent_inject::ambient::{CONDITION, MODE_LABEL};
use agent_inject::gateway::GATEWAY_LABEL;
use federation_model::Cluster;
use ipnet::IpNet;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::kubernetes::{Object, Pod, Service, of_kind};

/// The beginning of the name of each policy.
pub(super) const PREFIX: &str = "isthmus-";
/// Where the agent serves xDS.
const CONTROL_PORT: u16 = 15_012;
/// Where the local east-west gateways forward the connections of proxies: to reverse sessions, and
/// through an HTTP proxy.
const INTERNAL_PORT: u16 = 15_444;
/// The labels of a namespace that put its pods into the mesh.
const MESH_LABELS: [&str; 5] = [
    "isthmus.dev/inject",
    MODE_LABEL,
    "istio-injection",
    "istio.io/rev",
    "istio.io/dataplane-mode",
];

/// What the policies of a namespace depend on.
pub(super) struct Needs<'a> {
    pub(super) namespace: &'a str,
    pub(super) system: &'a str,
    /// The network of the local cluster.
    pub(super) network: &'a str,
    /// The Services and ServiceExports of the namespace.
    pub(super) objects: &'a [Value],
    /// Ports of the local east-west gateways, as in a NetworkPolicy.
    pub(super) import_ports: Vec<Value>,
    /// The clusters, if the namespace has proxies. These connect to other clusters and their relays
    /// themselves.
    pub(super) remote_gateways: Option<Vec<Cluster>>,
    /// Whether the agents use the network of their nodes, where no selector matches them.
    pub(super) has_host_agents: bool,
}

/// Whether the namespace has, or will have, sidecars, ambient pods, waypoints or ingress gateways.
pub(super) fn has_proxies(namespace: &Object, pods: &[Pod]) -> bool {
    MESH_LABELS.iter().any(|label| namespace.has_label(label)) || pods.iter().any(is_proxied)
}

fn is_proxied(pod: &Pod) -> bool {
    pod.has_label(SIDECAR_LABEL)
        || pod.has_label(GATEWAY_LABEL)
        || pod.status.conditions.is_true(CONDITION)
}

impl Needs<'_> {
    pub(super) fn policies(&self) -> Result<Vec<Value>, Failure> {
        // The DNS pods of OpenShift listen on 5353.
        let namespaces = json!({"key": "kubernetes.io/metadata.name", "operator": "In", "values": ["kube-system", "openshift-dns"]});
        let ports = [53, 5353].into_iter().flat_map(|port| {
            ["UDP", "TCP"].map(|protocol| json!({"protocol": protocol, "port": port}))
        });

        let dns = json!({"to": [{"namespaceSelector": {"matchExpressions": [namespaces]}}], "ports": Vec::from_iter(ports)});
        let imports =
            json!({"to": [self.component("isthmus-gateway")], "ports": self.import_ports});
        let mut policies = vec![
            self.egress("dns", vec![dns]),
            self.egress("imports", vec![imports]),
        ];

        if let Some(clusters) = &self.remote_gateways {
            let agent = if self.has_host_agents {
                json!({"ports": [tcp(CONTROL_PORT)]})
            } else {
                json!({"to": [self.component("isthmus-agent")], "ports": [tcp(CONTROL_PORT)]})
            };

            let local =
                json!({"to": [self.component("isthmus-gateway")], "ports": [tcp(INTERNAL_PORT)]});
            let remote = clusters
                .iter()
                .flat_map(|cluster| to_gateways(cluster, self.network));
            policies.push(self.egress(
                "proxies",
                [agent, local].into_iter().chain(remote).collect(),
            ));
        }

        let exports: Vec<Object> = of_kind(self.objects, "ServiceExport")?;
        for service in of_kind::<Service>(self.objects, "Service")? {
            if exports.iter().any(|export| export.name() == service.name()) {
                policies.extend(self.export(&service));
            }
        }

        Ok(policies)
    }

    /// `None` for a Service without a selector or ports. A rule without them would apply to all
    /// pods or ports.
    fn export(&self, service: &Service) -> Option<Value> {
        let selector = &service.spec.selector;
        let ports: Vec<Value> = service
            .spec
            .ports
            .iter()
            .map(|port| json!({"protocol": port.protocol, "port": port.target_port}))
            .collect();
        if selector.is_empty() || ports.is_empty() {
            return None;
        }

        let rule = json!({"from": [self.component("isthmus-gateway")], "ports": ports});
        let spec = json!({"podSelector": {"matchLabels": selector}, "policyTypes": ["Ingress"], "ingress": [rule]});
        Some(self.policy(&format!("export-{}", service.name()), spec))
    }

    fn egress(&self, name: &str, rules: Vec<Value>) -> Value {
        self.policy(
            name,
            json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": Value::from(rules)}),
        )
    }

    fn policy(&self, name: &str, spec: Value) -> Value {
        let metadata = json!({"name": format!("{PREFIX}{name}"), "namespace": self.namespace});
        json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec})
    }

    fn component(&self, name: &str) -> Value {
        json!({
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": self.system}},
            "podSelector": {"matchLabels": {"app.kubernetes.io/name": name}},
        })
    }
}

/// The addresses behind a host name change, so its rule has only the port. Private addresses mean
/// other hosts in another `network`.
fn to_gateways(cluster: &Cluster, network: &str) -> Vec<Value> {
    let named = cluster
        .named_gateways
        .iter()
        .map(|gateway| json!({"ports": [tcp(gateway.port.into())]}));

    let private = if cluster.network.as_str() == network {
        cluster.private_gateways()
    } else {
        &[]
    };

    let addresses = cluster
        .gateways
        .iter()
        .chain(private)
        .map(|gateway| gateway.address);

    let by_address = addresses.map(|address| json!({"to": [{"ipBlock": {"cidr": IpNet::from(address.ip()).to_string()}}], "ports": [tcp(address.port())]}));
    named.chain(by_address).collect()
}

fn tcp(port: u16) -> Value {
    json!({"protocol": "TCP", "port": port})
}

#[cfg(test)]
mod tests {
    use federation_model::testing;

    use super::*;

    #[test]
    fn only_exports_with_a_selector_and_ports_admit_the_gateways() {
        let ports = json!([{"protocol": "TCP", "port": 80, "targetPort": "http"}]);

        let object = |kind: &str, name: &str, spec: Value| json!({"kind": kind, "metadata": {"name": name}, "spec": spec});
        let mut objects = vec![
            object(
                "Service",
                "web",
                json!({"selector": {"app": "web"}, "ports": ports}),
            ),
            object(
                "Service",
                "private",
                json!({"selector": {"app": "private"}, "ports": ports}),
            ),
            object("Service", "manual", json!({"ports": ports})),
            object("Service", "portless", json!({"selector": {"app": "web"}})),
        ];

        objects.extend(
            ["web", "manual", "portless"].map(|name| object("ServiceExport", name, json!({}))),
        );

        let needs = Needs {
            namespace: "shop",
            system: "mesh",
            network: "east",
            objects: &objects,
            import_ports: vec![tcp(16_000)],
            remote_gateways: None,
            has_host_agents: false,
        };

        let policies = needs.policies().unwrap();
        assert_eq!(
            Vec::from_iter(policies.iter().map(|it| &it["metadata"]["name"])),
            ["isthmus-dns", "isthmus-imports", "isthmus-export-web"]
        );
        assert_eq!(
            &policies[2]["spec"]["ingress"][0]["ports"],
            &json!([{"protocol": "TCP", "port": "http"}])
        );
    }

    #[test]
    fn proxies_reach_the_internal_port_relays_and_the_private_gateways_of_their_network() {
        let behind_nat = |network, address| {
            let mut cluster = Cluster {
                network: testing::parse(network),
                ..testing::behind_nat("a", &["south"])
            };
            cluster
                .connectivity
                .get_or_insert_default()
                .private_gateways = vec![testing::gateway(address)];
            cluster
        };

        let relay = Cluster {
            gateways: vec![testing::gateway("192.0.2.3:443")],
            ..testing::relay("south")
        };

        let clusters = vec![
            relay,
            behind_nat("east", "10.0.0.5:15443"),
            behind_nat("west", "10.0.0.6:15443"),
        ];

        let needs = Needs {
            namespace: "shop",
            system: "mesh",
            network: "east",
            objects: &[],
            import_ports: Vec::new(),
            remote_gateways: Some(clusters),
            has_host_agents: false,
        };

        let describe = |rule: &Value| {
            let to = &rule["to"][0];
            let pods = to["podSelector"]["matchLabels"]["app.kubernetes.io/name"].as_str();
            let peer = pods.xor(to["ipBlock"]["cidr"].as_str()).unwrap();
            format!("{peer} {}", rule["ports"][0]["port"])
        };

        assert_eq!(
            Vec::from_iter(
                needs.policies().unwrap()[2]["spec"]["egress"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .map(describe)
            ),
            [
                "isthmus-agent 15012",
                "isthmus-gateway 15444",
                "192.0.2.3/32 443",
                "10.0.0.5/32 15443"
            ]
        );
    }

    #[test]
    fn agents_in_the_host_network_are_allowed_by_their_port_alone() {
        for has_host_agents in [false, true] {
            let needs = Needs {
                namespace: "shop",
                system: "mesh",
                network: "east",
                objects: &[],
                import_ports: Vec::new(),
                remote_gateways: Some(Vec::new()),
                has_host_agents,
            };

            let policies = needs.policies().unwrap();
            let rule = &policies[2]["spec"]["egress"][0];
            assert_eq!(
                (rule["to"].is_null(), &rule["ports"][0]),
                (has_host_agents, &tcp(CONTROL_PORT))
            );
        }
    }
}
