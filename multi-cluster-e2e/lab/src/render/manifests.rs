//! Renders the Kubernetes manifests of the clusters, one file per service, for the user to edit.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use federation_model::ClusterId;

use crate::samples::{ExportTo, GUARDED, NAMESPACE, Sample};
use crate::topology::{LabCluster, SERVICE_PORT};

/// One endpoint of a service, as its EndpointSlice lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodEntry {
    /// The pod name, which is also its hostname.
    pub name: String,
    /// The listening address. All pods of a service use the same port.
    pub address: SocketAddr,
    /// The endpoint condition `ready`.
    pub ready: bool,
}

/// The manifest of one service: Service, EndpointSlice and, if it is exported, ServiceExport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceManifest {
    /// The service name.
    pub name: String,
    /// Whether it is a headless service.
    pub headless: bool,
    /// The clusters that it is exported to.
    pub export_to: ExportTo,
    /// Annotations of the ServiceExport, in addition to its scope.
    pub annotations: Vec<(String, String)>,
    /// Its endpoints.
    pub pods: Vec<PodEntry>,
    /// The zone of its endpoints.
    pub zone: String,
    /// The zones of the endpoints that are in another zone, by pod name.
    pub pod_zones: BTreeMap<String, String>,
}

impl ServiceManifest {
    /// The manifest of a sample service, with all pods ready.
    pub fn of_sample(cluster: &LabCluster, sample: &Sample) -> Self {
        let pods = cluster.backends_of(sample.name).map(|backend| PodEntry {
            name: backend.pod.clone(),
            address: backend.address,
            ready: true,
        });

        Self {
            name: sample.name.to_owned(),
            headless: sample.headless,
            export_to: sample.export_to.clone(),
            annotations: Vec::new(),
            pods: pods.collect(),
            zone: cluster.zone(),
            pod_zones: BTreeMap::new(),
        }
    }

    /// A service with one pod, exported to all clusters.
    pub fn exported(cluster: &LabCluster, name: &str, pod: PodEntry) -> Self {
        Self {
            pods: vec![pod],
            ..Self::without_pods(cluster, name)
        }
    }

    /// A service without pods, exported to all clusters.
    pub fn without_pods(cluster: &LabCluster, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            headless: false,
            export_to: ExportTo::AllClusters,
            annotations: Vec::new(),
            pods: Vec::new(),
            zone: cluster.zone(),
            pod_zones: BTreeMap::new(),
        }
    }

    /// Marks all pods as not ready.
    #[must_use]
    pub fn not_ready(mut self) -> Self {
        self.pods.iter_mut().for_each(|pod| pod.ready = false);
        self
    }

    /// Changes the clusters that the service is exported to.
    #[must_use]
    pub fn exported_to(mut self, export_to: ExportTo) -> Self {
        self.export_to = export_to;
        self
    }

    /// The file name in the cluster's manifest directory.
    pub fn file_name(&self) -> String {
        format!("{}.yaml", self.name)
    }

    /// Renders the YAML.
    pub fn to_yaml(&self) -> String {
        let Self { name, zone, .. } = self;
        let mut yaml =
            String::from("# Edit and save this file: the agent applies changes at once.\n");

        let cluster_ip = if self.headless {
            "  clusterIP: None\n"
        } else {
            ""
        };

        // The pods of a lab are processes with their own ports, so the target port is theirs.
        let target = self
            .pods
            .first()
            .map_or(SERVICE_PORT, |pod| pod.address.port());

        yaml += &format!(
            "apiVersion: v1\nkind: Service\nmetadata:\n  name: {name}\n  namespace: {NAMESPACE}\nspec:\n{cluster_ip}  \
                 selector:\n    app: {name}\n  ports:\n    - name: http\n      protocol: TCP\n      appProtocol: http\n      \
                 port: {SERVICE_PORT}\n      targetPort: {target}\n---\n"
        );

        yaml += &format!(
            "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\nmetadata:\n  name: {name}-lab\n  namespace: {NAMESPACE}\n  \
                 labels:\n    kubernetes.io/service-name: {name}\naddressType: IPv4\nports:\n  - name: http\n    protocol: TCP\n    \
                 port: {target}\n"
        );

        yaml.push_str(if self.pods.is_empty() {
            "endpoints: []\n"
        } else {
            "endpoints:\n"
        });

        for pod in &self.pods {
            let ip = pod.address.ip();
            let ready = pod.ready;
            let host = &pod.name;
            let zone = self.pod_zones.get(host).unwrap_or(zone);
            yaml += &format!(
                "  - addresses: [\"{ip}\"]\n    hostname: {host}\n    zone: {zone}\n    conditions:\n      ready: {ready}\n"
            );
        }

        self.put_service_export(&mut yaml);
        yaml
    }

    fn put_service_export(&self, yaml: &mut String) {
        let scope = match &self.export_to {
            ExportTo::NoCluster => return,
            ExportTo::AllClusters => None,
            ExportTo::Cluster(cluster) => {
                Some(("isthmus.dev/scope".to_owned(), cluster.to_string()))
            }
        };

        let name = &self.name;
        *yaml += &format!(
            "---\napiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceExport\nmetadata:\n  name: {name}\n  \
             namespace: {NAMESPACE}\n"
        );

        let annotations: Vec<_> = scope.iter().chain(&self.annotations).collect();
        if !annotations.is_empty() {
            yaml.push_str("  annotations:\n");
        }

        for (key, value) in annotations {
            *yaml += &format!("    {key}: \"{value}\"\n");
        }
    }
}

/// `namespace.yaml`.
pub fn namespace_yaml() -> String {
    format!("apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n")
}

/// `failover.yaml`: a recovered cluster gets its traffic back within seconds instead of half a
/// minute.
pub fn failover_yaml() -> String {
    format!(
        "apiVersion: isthmus.dev/v1alpha1\nkind: FailoverPolicy\nmetadata:\n  name: lab\n  namespace: {NAMESPACE}\nspec:\n  \
         return:\n    afterSeconds: 1\n    overSeconds: 2\n"
    )
}

/// Like [`failover_yaml`], for one service and with further settings.
pub(crate) fn service_failover_yaml(service: &str, settings: &str) -> String {
    format!(
        "apiVersion: isthmus.dev/v1alpha1\nkind: FailoverPolicy\nmetadata: {{name: {service}, namespace: {NAMESPACE}}}\n\
         spec: {{services: [{service}], return: {{afterSeconds: 1, overSeconds: 2}}, {settings}}}\n"
    )
}

/// The manifest files of every cluster, with their names.
pub fn common_files() -> Vec<(String, String)> {
    vec![
        ("namespace.yaml".to_owned(), namespace_yaml()),
        ("failover.yaml".to_owned(), failover_yaml()),
    ]
}

/// The initial manifest files of a cluster with sample services, with their names.
pub fn sample_files(
    cluster: &LabCluster,
    index: usize,
    clusters: &[ClusterId],
) -> Vec<(String, String)> {
    let services = crate::samples::samples(index, clusters);
    let services = services
        .iter()
        .map(|sample| ServiceManifest::of_sample(cluster, sample));
    let files = services.map(|service| (service.file_name(), service.to_yaml()));

    common_files()
        .into_iter()
        .chain(files)
        .chain(mesh_files(cluster, index, clusters))
        .collect()
}

/// With Envoys: a canary and a fault injection in the first cluster, and an authorization policy in
/// the second.
fn mesh_files(cluster: &LabCluster, index: usize, clusters: &[ClusterId]) -> Vec<(String, String)> {
    let (Some(envoy), [first, second, ..]) = (&cluster.envoy, clusters) else {
        return Vec::new();
    };

    let Some(address) = envoy.inbound else {
        let routes = include_str!("routes.yaml")
            .replace("FIRST", first.as_str())
            .replace("SECOND", second.as_str());
        return Vec::from_iter((index == 0).then(|| ("routes.yaml".to_owned(), routes)));
    };

    let mut service = ServiceManifest::exported(
        cluster,
        GUARDED,
        PodEntry {
            name: GUARDED.to_owned(),
            address,
            ready: true,
        },
    );

    service.annotations = vec![("isthmus.dev/mtls".to_owned(), "EndToEnd".to_owned())];
    vec![
        (service.file_name(), service.to_yaml()),
        (
            "policies.yaml".to_owned(),
            include_str!("policies.yaml").replace("PORT", &address.port().to_string()),
        ),
    ]
}
