//! Kubernetes resources in YAML, as the input of a translation.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_manifests::yaml::{self, Node};
use agent_objects::{Document, KINDS, LocalObjects, ObjectKey, RouteObject};
use agent_plan::ingress::contents::{Certificate, Contents};
use agent_plan::mesh::{MeshObjects, MeshPod};
use federation_model::sidecars::PortSet;
use serde_json::Value;

/// Parses YAML documents.
pub fn parse(text: &str) -> Vec<Value> {
    yaml::documents(text.as_bytes()).unwrap().iter().map(Node::to_json).collect()
}

/// What the agent would read from an API server.
#[derive(Default)]
pub struct Resources {
    pub objects: LocalObjects,
    pub mesh: MeshObjects,
    pub contents: Contents,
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

    fn add(&mut self, resource: &Value) {
        let document = Document::from_value(resource).unwrap();
        let key: ObjectKey = document.key().clone();
        let text = |pointer| Some(resource.pointer(pointer)?.as_str()?.to_owned());
        match resource["kind"].as_str().unwrap() {
            "Pod" => {
                let labels: Option<BTreeMap<_, _>> =
                    serde_json::from_value(resource["metadata"]["labels"].clone()).unwrap();
                let pod = MeshPod {
                    namespace: key.namespace.parse().unwrap(),
                    service_account: text("/spec/serviceAccountName").unwrap(),
                    addresses: vec![text("/status/podIP").unwrap().parse().unwrap()],
                    labels: labels.unwrap_or_default().into(),
                    inbound_ports: PortSet::all(),
                    node: text("/spec/nodeName"),
                };
                self.mesh.pods.insert(key, pod.into());
            }
            "Secret" => {
                let certificate = text("/stringData/tls.crt").zip(text("/stringData/tls.key"));
                let certificate = certificate.map(|(chain, key)| Arc::new(Certificate { chain, key }));
                self.contents.certificates.insert(key.clone(), certificate.ok_or_else(String::new));
                self.contents
                    .secret_authorities
                    .insert(key, text("/stringData/ca.crt").ok_or_else(String::new));
            }
            "ConfigMap" => drop(self.contents.authorities.insert(key, Ok(text("/data/ca.crt").unwrap()))),
            name => {
                let is_in = |group| text("/apiVersion").is_none_or(|version| version.starts_with(group));
                let kind = KINDS
                    .iter()
                    .find(|kind| kind.resource.kind == name && is_in(kind.resource.group))
                    .unwrap();
                let object =
                    (kind.decode)(&document).unwrap_or_else(|finding| panic!("{name} {key}: {finding}"));
                object.store(&key, &mut self.objects);
                let route = RouteObject::read(&kind.resource, &document, None);
                self.mesh.routes.extend(route.map(|route| ((&kind.resource, key), route.into())));
            }
        }
    }
}
