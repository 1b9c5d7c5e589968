//! What a cluster says about itself before an installation.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use federation_model::release::parse_version;
use futures::future::try_join_all;
use ipnet::IpNet;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::admission::enforces_baseline;
use super::checks::Check;
use super::clocks::{self, ClockOffsets};
use super::{platforms, problem};
use crate::failure::{Failure, Kind};
use crate::json::without_nulls;
use crate::kubectl::Cluster;
use crate::kubernetes::{
    ConfigMap, EndpointSlice, LoadBalancerIngress, NetworkPolicy, Node, Object, Service, Workload,
    decode_all, of_kind,
};

const OLDEST_KUBERNETES: (u64, u64) = (1, 29);
/// What the operator must be allowed: verb, API group and resource.
const PERMISSIONS: [(&str, &str, &str); 11] = [
    ("list", "", "nodes"),
    ("list", "", "services"),
    ("create", "", "namespaces"),
    ("create", "", "secrets"),
    ("create", "", "pods/exec"),
    ("create", "apps", "deployments"),
    (
        "create",
        "apiextensions.k8s.io",
        "customresourcedefinitions",
    ),
    ("create", "rbac.authorization.k8s.io", "clusterroles"),
    ("create", "rbac.authorization.k8s.io", "clusterrolebindings"),
    (
        "create",
        "admissionregistration.k8s.io",
        "mutatingwebhookconfigurations",
    ),
    ("list", "storage.k8s.io", "storageclasses"),
];

/// The facts of one cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Facts {
    /// What was read, and one object of the kind `Cluster` for the table of platforms.
    pub(crate) objects: Vec<Value>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) services: Vec<Service>,
    /// The NetworkPolicies of the system namespace.
    pub(crate) network_policies: Vec<NetworkPolicy>,
    config_maps: Vec<ConfigMap>,
    deployments: Vec<Workload>,
    /// The uid of `kube-system`.
    pub(crate) uid: String,
    /// Internal addresses of the ready nodes. Nodes that are least likely to be replaced come
    /// first: the control plane, then by age.
    pub(crate) node_addresses: Vec<IpAddr>,
    /// All addresses of each ready node, in the same order.
    ranked_nodes: Vec<Vec<String>>,
    /// Those of some pods in `kube-system`. With the CNIs of most clouds, nodes have no pod ranges.
    pub(crate) pod_addresses: Vec<IpAddr>,
    pub(crate) pod_ranges: Vec<IpNet>,
    pub(crate) service_ranges: Vec<IpNet>,
    /// Whether a Service has an address from a load balancer.
    pub(crate) has_load_balancers: bool,
    /// Whether there are load balancers, and all have private addresses or those of nodes, without
    /// an annotation that asks for that.
    pub(crate) has_only_private_balancers: bool,
    /// The Service (`namespace/name`) of each node port in use.
    pub(crate) node_ports: BTreeMap<u64, String>,
    /// The StorageClasses that a claim can name. The empty name means the default.
    pub(crate) storage_classes: BTreeSet<String>,
    /// Of the ready nodes.
    pub(crate) clock_offsets: ClockOffsets,
    enforces_baseline: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Version {
    git_version: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AccessReviewStatus {
    allowed: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceCidrSpec {
    cidrs: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PersistentVolumeSpec {
    storage_class_name: String,
}

/// The uid of `kube-system`, which identifies a cluster. Fails with a next step if the API server
/// does not answer.
pub(crate) async fn uid(cluster: &Cluster) -> Result<String, Failure> {
    let found = cluster
        .list::<Object>(&["namespace/kube-system", "--request-timeout=20s"])
        .await
        .map_err(unreachable)?;
    Ok(found
        .first()
        .map(|namespace| namespace.metadata.uid.clone())
        .unwrap_or_default())
}

fn unreachable(failure: Failure) -> Failure {
    match failure.kind() {
        Kind::Usage => failure,
        _ => failure.hint(
            "check that the context exists and its API server answers: kubectl config get-contexts",
        ),
    }
}

/// Returns the version of Kubernetes. Fails if the cluster is too old, or the operator lacks
/// permissions.
pub(crate) async fn check_access(cluster: &Cluster, skipped: &[Check]) -> Result<String, Failure> {
    let version = cluster
        .run(&["get", "--raw", "/version", "--request-timeout=20s"])
        .await
        .map_err(unreachable)?;
    let version = serde_json::from_str::<Version>(&version)
        .unwrap_or_default()
        .git_version;

    if skipped.contains(&Check::Access) {
        return Ok(version);
    }

    if parse_version(&version) < OLDEST_KUBERNETES {
        let next = format!(
            "upgrade it to {}.{} or newer",
            OLDEST_KUBERNETES.0, OLDEST_KUBERNETES.1
        );
        let cause = format!(
            "{} runs Kubernetes {version}, which is too old",
            cluster.context
        );
        return Err(Check::Access.failed(problem(cause, next)));
    }

    let reviews = PERMISSIONS.map(|(verb, group, resource)| {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        let attributes = json!({"verb": verb, "group": group, "resource": resource, "subresource": subresource});
        json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": {"resourceAttributes": attributes}})
    });

    let answers: Vec<Object<IgnoredAny, AccessReviewStatus>> =
        decode_all(&cluster.create(&reviews).await?)?;
    let denied = PERMISSIONS
        .iter()
        .zip(&answers)
        .filter(|(_, answer)| !answer.status.allowed);

    let denied: Vec<String> = denied
        .map(|((verb, _, resource), _)| format!("{verb} {resource}"))
        .collect();
    if denied.is_empty() {
        return Ok(version);
    }

    let cause = format!(
        "the user of {} lacks permissions: {}",
        cluster.context,
        denied.join(", ")
    );

    Err(Check::Access.failed(problem(
        cause,
        "use a context with the ClusterRole cluster-admin",
    )))
}

impl Facts {
    /// `version` is that of the API server.
    pub(crate) async fn read(cluster: &Cluster, version: &str) -> Result<Self, Failure> {
        let own = [
            vec![
                "nodes,services,storageclasses,persistentvolumes",
                "--all-namespaces",
            ],
            vec![
                "--namespace=kube-system",
                "namespace/kube-system",
                "configmap/coredns",
                "configmap/kube-dns",
                "deployment/coredns",
            ],
            vec!["--namespace=kube-system", "endpointslices"],
            vec!["networkpolicies"],
            // Since Kubernetes 1.33.
            vec!["servicecidrs"],
        ];

        let reads = try_join_all(
            own.into_iter()
                .chain(platforms::queries())
                .map(async |query| cluster.get(&query).await),
        );

        let (objects, enforces_baseline, clock_offsets) =
            tokio::join!(reads, enforces_baseline(cluster), clocks::read(cluster));
        let mut facts = Self {
            enforces_baseline,
            clock_offsets,
            ..Self::new(objects?.concat())?
        };

        let ready = rank_ready_nodes(&facts.nodes);
        facts
            .clock_offsets
            .retain(|name, _| ready.iter().any(|node| node.metadata.name == *name));

        let kubelets = facts
            .nodes
            .iter()
            .map(|node| node.status.node_info.kubelet_version.as_str());
        let versions: BTreeSet<&str> = kubelets.chain([version]).collect();
        let summary = json!({"kind": "Cluster", "versions": versions, "ipv6": facts.has_ipv6()});
        facts.objects.push(summary);
        Ok(facts)
    }

    pub(super) fn new(objects: Vec<Value>) -> Result<Self, Failure> {
        let nodes: Vec<Node> = of_kind(&objects, "Node")?;
        let services: Vec<Service> = of_kind(&objects, "Service")?;
        let namespaces: Vec<Object> = of_kind(&objects, "Namespace")?;
        let cidrs: Vec<Object<ServiceCidrSpec>> = of_kind(&objects, "ServiceCIDR")?;
        let slices: Vec<EndpointSlice> = of_kind(&objects, "EndpointSlice")?;

        let ready = rank_ready_nodes(&nodes);
        let internal = ready
            .iter()
            .flat_map(|node| &node.status.addresses)
            .filter(|it| it.r#type == "InternalIP");
        let of_nodes: BTreeSet<String> = nodes.iter().flat_map(addresses).collect();
        let of_pods = slices
            .iter()
            .flat_map(|slice| &slice.endpoints)
            .filter(|endpoint| endpoint.target_ref.kind == "Pod")
            .filter_map(|endpoint| endpoint.addresses.first());

        // A Service with a class says nothing about the default controller.
        let balanced: Vec<&Service> = services
            .iter()
            .filter(|it| {
                !it.balancer_addresses().is_empty() && it.spec.load_balancer_class.is_none()
            })
            .collect();
        let node_ports = services
            .iter()
            .flat_map(|it| it.spec.ports.iter().map(|port| (port.node_port, it.key())));

        Ok(Self {
            uid: namespaces.into_iter().map(|it| it.metadata.uid).collect(),
            node_addresses: parse_valid(internal.map(|it| &it.address)),
            ranked_nodes: ready.iter().copied().map(addresses).collect(),
            pod_addresses: parse_valid(of_pods.filter(|it| !of_nodes.contains(*it))),
            pod_ranges: parse_valid(nodes.iter().flat_map(|node| &node.spec.pod_cidrs)),
            service_ranges: parse_valid(cidrs.iter().flat_map(|it| &it.spec.cidrs)),
            has_load_balancers: !balanced.is_empty(),
            has_only_private_balancers: !balanced.is_empty()
                && balanced.iter().all(|it| is_private(it, &of_nodes)),
            node_ports: node_ports.filter(|(port, _)| *port != 0).collect(),
            storage_classes: storage_classes(&objects)?,
            enforces_baseline: false,
            clock_offsets: ClockOffsets::new(),
            network_policies: of_kind(&objects, "NetworkPolicy")?,
            config_maps: of_kind(&objects, "ConfigMap")?,
            deployments: of_kind(&objects, "Deployment")?,
            nodes,
            services,
            objects,
        })
    }

    /// The rank of the node with this address; 0 is least likely to be replaced. `None` if no node
    /// has the address.
    pub(crate) fn node_rank(&self, address: &str) -> Option<usize> {
        self.ranked_nodes
            .iter()
            .position(|node| node.iter().any(|own| own == address))
    }

    /// The address of a node proves nothing. A cluster without pods has at least the Service
    /// `kubernetes`.
    fn has_ipv6(&self) -> bool {
        let mut of_services = self.services.iter().flat_map(|it| &it.spec.cluster_ips);
        self.pod_ranges.iter().any(|range| range.addr().is_ipv6())
            || self.pod_addresses.iter().any(IpAddr::is_ipv6)
            || of_services.any(|address| address.contains(':'))
    }

    /// The domain that CoreDNS serves in place of `cluster.local`.
    fn other_domain(&self) -> Option<&str> {
        let lines = self
            .config_maps
            .iter()
            .flat_map(|it| it.file("Corefile").lines());
        let zones = lines
            .filter_map(|line| line.trim().strip_prefix("kubernetes "))
            .flat_map(|arguments| {
                arguments
                    .split_whitespace()
                    .take_while(|word| !word.starts_with(['{', '#']))
                    .map(|zone| zone.trim_end_matches('.'))
            });

        let zones: Vec<&str> = zones
            .filter(|zone| !zone.is_empty() && !zone.ends_with(".arpa") && !zone.contains('/'))
            .collect();

        if zones.contains(&"cluster.local") {
            None
        } else {
            zones.first().copied()
        }
    }

    /// The chart values that suit this cluster on any platform.
    pub(crate) fn values(&self) -> Value {
        let coredns = self.deployments.iter().filter(|it| it.name() == "coredns");
        let has_known_dns = self
            .config_maps
            .iter()
            .any(|it| matches!(it.metadata.name.as_str(), "coredns" | "kube-dns"));
        without_nulls(json!({
            "listenAddress": if self.has_ipv6() { "[::]" } else { "0.0.0.0" },
            "clusterDomain": self.other_domain(),
            "sidecars": self.enforces_baseline.then(|| json!({"capture": "node"})),
            "dns": {
                "coredns": (!has_known_dns).then_some("print"),
                // The restart of a single pod would interrupt DNS.
                "restart": coredns.map(|it| it.status.ready_replicas).sum::<u64>() > 1,
            },
        }))
    }
}

fn parse_valid<'a, T: std::str::FromStr>(texts: impl Iterator<Item = &'a String>) -> Vec<T> {
    texts.filter_map(|text| text.parse().ok()).collect()
}

/// The control plane comes first, and then the oldest nodes.
fn rank_ready_nodes(nodes: &[Node]) -> Vec<&Node> {
    let mut ready: Vec<&Node> = nodes
        .iter()
        .filter(|node| node.status.conditions.is_true("Ready"))
        .collect();
    ready.sort_by_key(|&node| {
        let is_worker = !node.has_label("node-role.kubernetes.io/control-plane");
        (is_worker, &node.metadata.creation_timestamp)
    });
    ready
}

fn storage_classes(objects: &[Value]) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::new();
    for class in of_kind::<Object>(objects, "StorageClass")? {
        if class.annotation("storageclass.kubernetes.io/is-default-class") == "true" {
            names.insert(String::new());
        }
        names.insert(class.metadata.name);
    }

    let volumes: Vec<Object<PersistentVolumeSpec>> = of_kind(objects, "PersistentVolume")?;
    names.extend(volumes.into_iter().map(|it| it.spec.storage_class_name));
    Ok(names)
}

fn addresses(node: &Node) -> Vec<String> {
    let addresses = node.status.addresses.iter();
    addresses.map(|it| it.address.clone()).collect()
}

/// Whether the load balancer of a Service shows that a new one would be no more public than the
/// nodes.
fn is_private(service: &Service, of_nodes: &BTreeSet<String>) -> bool {
    let annotations = json!(service.metadata.annotations)
        .to_string()
        .to_lowercase();

    let is_private_address = |entry: &LoadBalancerIngress| match entry.ip.parse() {
        _ if of_nodes.contains(&entry.ip) => true,
        Ok(IpAddr::V4(address)) => address.is_private(),
        Ok(IpAddr::V6(address)) => address.is_unique_local(),
        Err(_) => false,
    };

    !["internal", "private"]
        .iter()
        .any(|word| annotations.contains(word))
        && service.balancer_addresses().iter().all(is_private_address)
}
