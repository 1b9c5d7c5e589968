//! Kubernetes resources in YAML, as the input of a translation.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_inject::istio::{self, ProxyConfig};
use agent_ir::Clusterset;
use agent_manifests::yaml::{self, Node};
use agent_objects::{Document, KINDS, LocalObjects, ObjectKey, RouteObject};
use agent_policy::{AuthorizationPolicy, ByNamespace};
use agent_translate::cluster::{MeshObjects, MeshPod};
use agent_translate::ingress::contents::{Certificate, Contents, Reference, References};
use agent_translate::{Input, MeshSettings, Translation, Translator};
use agent_xds::MeshSender;
use serde_json::{Value, json};

/// Parses YAML documents.
pub fn parse(text: &str) -> Vec<Value> {
    yaml::documents(text.as_bytes())
        .unwrap()
        .iter()
        .map(Node::to_json)
        .collect()
}

/// A resource. Kinds with one name in two APIs are those of the Gateway API.
pub fn resource(kind: &str, name: &str, spec: Value) -> Value {
    json!({"kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// A Service with one port, and an EndpointSlice for each endpoint. `protocol` is the name of the
/// port.
pub fn service(
    name: &str,
    cluster_ip: &str,
    (protocol, port): (&str, u16),
    endpoints: &[SocketAddr],
) -> Vec<Value> {
    let ports = |port| json!([{"name": protocol, "port": port, "protocol": if protocol == "udp" { "UDP" } else { "TCP" }}]);
    let slices = endpoints.iter().enumerate().map(|(index, endpoint)| {
        json!({
            "kind": "EndpointSlice", "metadata": {"name": format!("{name}-{index}"), "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4", "ports": ports(endpoint.port()), "endpoints": [{"addresses": [endpoint.ip()]}],
        })
});

    slices
        .chain([resource(
            "Service",
            name,
            json!({"clusterIP": cluster_ip, "ports": ports(port)}),
        )])
        .collect()
}

/// A pod with a sidecar.
pub fn pod(name: &str, account: &str, address: impl ToString, labels: Value) -> Value {
    let spec = json!({"serviceAccountName": account});
    let status = json!({"podIP": address.to_string()});
    json!({"kind": "Pod", "metadata": {"name": name, "labels": labels}, "spec": spec, "status": status})
}

/// The settings of the chart.
pub fn settings() -> MeshSettings {
    MeshSettings {
        root: "isthmus-system".parse().unwrap(),
        ingress_namespace: "isthmus-system".parse().ok(),
        gateway_accounts: vec![(
            "isthmus-system".parse().unwrap(),
            "isthmus-gateway".to_owned(),
        )],
        ..MeshSettings::default()
    }
}

/// Translates resources, and publishes the IR.
pub fn publish(sender: &MeshSender, resources: &[Value], federation: Clusterset) -> Translation {
    let translation =
        Resources::decode(resources).translate(&mut Translator::new(settings()), federation);
    sender.set(Arc::clone(&translation.ir), 1, Instant::now());
    translation
}

/// What the agent would read from an API server.
#[derive(Default)]
pub struct Resources {
    pub objects: LocalObjects,
    pub mesh: MeshObjects,
    pub contents: Contents,
    pub shared_policies: ByNamespace<AuthorizationPolicy>,
}

impl Resources {
    /// The default namespace is `demo`. A resource replaces an earlier one with its name.
    pub fn decode<'a>(resources: impl IntoIterator<Item = &'a Value>) -> Self {
        let mut all = Self::default();
        for resource in resources {
            let mut resource = resource.clone();
            if resource["metadata"]["namespace"].is_null() && resource["kind"] != "GatewayClass" {
                resource["metadata"]["namespace"] = "demo".into();
            }
            all.add(&resource);
        }

        all.mesh.services = MeshObjects::from_files(&all.objects).services;
        all
    }

    /// Translates until it has answered all references. Those without a resource do not exist.
    pub fn translate(mut self, translator: &mut Translator, federation: Clusterset) -> Translation {
        let federation = federation.into();

        loop {
            let translation = self.translate_once(translator, &federation);
            if translation
                .references
                .iter()
                .all(|(_, reference)| self.contents.has(reference))
            {
                return translation;
            }

            self.add_missing(References::clone(&translation.references));
        }
    }

    /// Translates with unread references for the Secrets and ConfigMaps that it does not have.
    pub fn translate_once(
        &self,
        translator: &mut Translator,
        federation: &Arc<Clusterset>,
    ) -> Translation {
        translator.translate(Input {
            objects: &self.objects,
            mesh: &self.mesh.clone().into(),
            clusterset: federation,
            shared_policies: &self.shared_policies,
            jwks: &Arc::default(),
            contents: &self.contents.clone().into(),
            envoys: &Arc::default(),
        })
    }

    fn add_missing(&mut self, references: References) {
        for (_, reference) in references {
            let missing = "does not exist".to_owned();

            match reference {
                Reference::Certificate(key) => {
                    _ = self
                        .contents
                        .certificates
                        .entry(key)
                        .or_insert(Err(missing))
                }
                Reference::Authorities(key) => {
                    _ = self.contents.authorities.entry(key).or_insert(Err(missing))
                }
                Reference::Parameters(key) => {
                    _ = self.contents.parameters.entry(key).or_insert(Err(missing))
                }
                Reference::SecretAuthorities(key) => {
                    _ = self
                        .contents
                        .secret_authorities
                        .entry(key)
                        .or_insert(Err(missing))
                }
            }
        }
    }

    fn add(&mut self, resource: &Value) {
        let document = Document::from_value(resource).unwrap();
        let key: ObjectKey = document.key().clone();
        let text = |pointer| Some(resource.pointer(pointer)?.as_str()?.to_owned());

        match resource["kind"].as_str().unwrap() {
            "Pod" => {
                let [labels, annotations] =
                    ["labels", "annotations"].map(|field| agent_inject::texts(resource, field));

                let pod = MeshPod {
                    namespace: key.namespace.parse().unwrap(),
                    service_account: text("/spec/serviceAccountName").unwrap(),
                    addresses: vec![text("/status/podIP").unwrap().parse().unwrap()],
                    workload: WorkloadInfo::new(&key.name, &key.namespace, &labels).into(),
                    labels: labels.into(),
                    inbound_ports: PortSet::all(),
                    node: text("/spec/nodeName"),
                    network: None,
                    sidecar_killed_at: None,
                    gateway: istio::is_gateway(&annotations).then(|| {
                        ProxyConfig::from_annotations(&annotations)
                            .unwrap()
                            .topology
                    }),
                    is_in_node_network: MeshPod::decode(&document).unwrap().is_in_node_network,
                };

                if pod.gateway.is_some() {
                    &mut self.mesh.pods_without_sidecar
                } else {
                    &mut self.mesh.pods
                }
                .insert(key, pod.into());
            }
            "Secret" => {
                let certificate = text("/stringData/tls.crt").zip(text("/stringData/tls.key"));
                let certificate =
                    certificate.map(|(chain, key)| Arc::new(Certificate { chain, key }));
                self.contents
                    .certificates
                    .insert(key.clone(), certificate.ok_or_else(String::new));
                self.contents
                    .secret_authorities
                    .insert(key, text("/stringData/ca.crt").ok_or_else(String::new));
            }
            "ConfigMap" => drop(
                self.contents
                    .authorities
                    .insert(key, Ok(text("/data/ca.crt").unwrap())),
            ),
            name => {
                let is_in =
                    |group| text("/apiVersion").is_none_or(|version| version.starts_with(group));
                let kind = KINDS
                    .iter()
                    .find(|kind| kind.resource.kind == name && is_in(kind.resource.group))
                    .unwrap();
                let object = (kind.decode)(&document)
                    .unwrap_or_else(|finding| panic!("{name} {key}: {finding}"));
                object.store(&key, &mut self.objects);

                let route = RouteObject::read(&kind.resource, &document, None);
                self.mesh
                    .routes
                    .extend(route.map(|route| ((&kind.resource, key), route.into())));
            }
        }
    }
}
