//! What a cluster says about itself before an installation.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use futures::future::try_join_all;
use ipnet::IpNet;
use serde_json::{Value, json};

use super::admission::enforces_baseline;
use super::checks::Check;
use super::helm::parse_version;
use super::{platforms, problem};
use crate::failure::{Failure, Kind};
use crate::json::{Fields, of_kind, without_nulls};
use crate::kubectl::Cluster;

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
    enforces_baseline: bool,
}

/// The uid of `kube-system`, which identifies a cluster. Fails with a next step if the API server
/// does not answer.
pub(crate) async fn uid(cluster: &Cluster) -> Result<String, Failure> {
    let found = cluster
        .get(&["namespace/kube-system", "--request-timeout=20s"])
        .await
        .map_err(unreachable)?;
    Ok(found
        .first()
        .map(|namespace| namespace.text("/metadata/uid").to_owned())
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
    let version = serde_json::from_str::<Value>(&version)
        .unwrap_or_default()
        .text("/gitVersion")
        .to_owned();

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

    let answers = cluster.create(&reviews).await?;
    let denied = PERMISSIONS
        .iter()
        .zip(&answers)
        .filter(|(_, answer)| !answer.is_true("/status/allowed"));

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

        let (objects, enforces_baseline) = tokio::join!(reads, enforces_baseline(cluster));
        let mut facts = Self {
            enforces_baseline,
            ..Self::new(objects?.concat())
        };

        let kubelets = of_kind(&facts.objects, "Node")
            .map(|node| node.text("/status/nodeInfo/kubeletVersion"));
        let versions: BTreeSet<&str> = kubelets.chain([version]).collect();
        let summary = json!({"kind": "Cluster", "versions": versions, "ipv6": facts.has_ipv6()});
        facts.objects.push(summary);
        Ok(facts)
    }

    pub(super) fn new(objects: Vec<Value>) -> Self {
        let all = |kind| of_kind(&objects, kind);
        let ranges = |kind, pointer| {
            all(kind)
                .flat_map(|object| object.list(pointer))
                .filter_map(|range| range.as_str()?.parse().ok())
                .collect()
        };

        let mut ready: Vec<&Value> = all("Node")
            .filter(|node| node.condition("Ready", "True").is_some())
            .collect();

        ready.sort_by_key(|node| {
            let is_worker = node
                .at("/metadata/labels/node-role.kubernetes.io~1control-plane")
                .is_null();
            (is_worker, node.text("/metadata/creationTimestamp"))
        });

        let internal = ready
            .iter()
            .flat_map(|node| node.list("/status/addresses"))
            .filter(|it| it.text("/type") == "InternalIP");
        let of_nodes: BTreeSet<String> = all("Node").flat_map(addresses).collect();
        let endpoints = all("EndpointSlice").flat_map(|slice| slice.list("/endpoints"));
        let of_pods = endpoints
            .filter(|it| it.text("/targetRef/kind") == "Pod")
            .map(|it| it.text("/addresses/0"));

        // The agent sets the addresses of imported services itself.
        let balanced: Vec<&Value> = all("Service")
            .filter(|it| {
                !it.list("/status/loadBalancer/ingress").is_empty()
                    && it.at("/spec/loadBalancerClass").is_null()
            })
            .collect();

        let node_ports = all("Service").flat_map(|it| {
            it.list("/spec/ports")
                .iter()
                .map(|port| (port.number("/nodePort"), it.key()))
        });

        let is_default = |class: &&Value| {
            class.annotation("storageclass.kubernetes.io/is-default-class") == "true"
        };
        let classes = all("StorageClass")
            .map(Fields::name)
            .chain(all("StorageClass").find(is_default).map(|_| ""));
        let of_volumes =
            all("PersistentVolume").map(|volume| volume.text("/spec/storageClassName"));

        Self {
            uid: all("Namespace")
                .map(|namespace| namespace.text("/metadata/uid"))
                .collect(),
            node_addresses: internal
                .filter_map(|address| address.text("/address").parse().ok())
                .collect(),
            ranked_nodes: ready.iter().copied().map(addresses).collect(),
            pod_addresses: of_pods
                .filter(|it| !of_nodes.contains(*it))
                .filter_map(|it| it.parse().ok())
                .collect(),
            pod_ranges: ranges("Node", "/spec/podCIDRs"),
            service_ranges: ranges("ServiceCIDR", "/spec/cidrs"),
            has_load_balancers: !balanced.is_empty(),
            has_only_private_balancers: !balanced.is_empty()
                && balanced.iter().all(|it| is_private(it, &of_nodes)),
            node_ports: node_ports.filter(|(port, _)| *port != 0).collect(),
            storage_classes: classes.chain(of_volumes).map(str::to_owned).collect(),
            enforces_baseline: false,
            objects,
        }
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
        let mut of_services =
            of_kind(&self.objects, "Service").flat_map(|it| it.list("/spec/clusterIPs"));
        self.pod_ranges.iter().any(|range| range.addr().is_ipv6())
            || self.pod_addresses.iter().any(IpAddr::is_ipv6)
            || of_services.any(|address| address.text("").contains(':'))
    }

    /// The domain that CoreDNS serves in place of `cluster.local`.
    fn other_domain(&self) -> Option<&str> {
        let lines =
            of_kind(&self.objects, "ConfigMap").flat_map(|it| it.text("/data/Corefile").lines());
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
        let coredns = of_kind(&self.objects, "Deployment").filter(|it| it.name() == "coredns");
        let has_known_dns = of_kind(&self.objects, "ConfigMap")
            .any(|it| matches!(it.name(), "coredns" | "kube-dns"));
        without_nulls(json!({
            "listenAddress": if self.has_ipv6() { "[::]" } else { "0.0.0.0" },
            "clusterDomain": self.other_domain(),
            "sidecars": self.enforces_baseline.then(|| json!({"capture": "node"})),
            "dns": {
                "coredns": (!has_known_dns).then_some("print"),
                // The restart of a single pod would interrupt DNS.
                "restart": coredns.map(|it| it.number("/status/readyReplicas")).sum::<u64>() > 1,
            },
        }))
    }
}

fn addresses(node: &Value) -> Vec<String> {
    node.list("/status/addresses")
        .iter()
        .map(|it| it.text("/address").to_owned())
        .collect()
}

/// Whether the load balancer of a Service shows that a new one would be no more public than the
/// nodes.
fn is_private(service: &Value, of_nodes: &BTreeSet<String>) -> bool {
    let annotations = service
        .at("/metadata/annotations")
        .to_string()
        .to_lowercase();

    let is_private_address = |entry: &Value| match entry.text("/ip").parse() {
        _ if of_nodes.contains(entry.text("/ip")) => true,
        Ok(IpAddr::V4(address)) => address.is_private(),
        Ok(IpAddr::V6(address)) => address.is_unique_local(),
        Err(_) => false,
    };

    !["internal", "private"]
        .iter()
        .any(|word| annotations.contains(word))
        && service
            .list("/status/loadBalancer/ingress")
            .iter()
            .all(is_private_address)
}
