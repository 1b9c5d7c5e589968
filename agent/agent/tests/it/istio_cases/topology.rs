//! The hosts, Services and settings of all cases, and what Kubernetes derives from them:
//! EndpointSlices and DNS.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use agent_agent::config::Config;
use agent_manifests::yaml::Node;
use agent_testkit::resources::pod;
use agent_translate::MeshSettings;
use anyhow::{Result, anyhow};
use serde::Deserialize;
use serde_json::{Value, json};

use super::case::{parse_resources, text};

/// The configuration of the agent, without the table `sidecars`.
const AGENT: &str = "
cluster = 'east'
clusterset = 'lab'
data_dir = '/data'
ip_families = ['IPv4']
join.servers = ['127.0.0.1:7400']
source.kubernetes = {}
control = {}
";

#[derive(Deserialize)]
pub struct Topology {
    pub hosts: BTreeMap<String, Host>,
    settings: Value,
    #[serde(skip)]
    resources: Vec<Value>,
}

/// A pod, or a machine outside of the cluster.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Host {
    pub addresses: Vec<IpAddr>,
    pub namespace: Option<String>,
    account: Option<String>,
    labels: BTreeMap<String, String>,
    pub proxy: Option<Proxy>,
    pub on_demand: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Proxy {
    Sidecar,
    Gateway,
}

impl Host {
    pub fn account(&self) -> &str {
        self.account
            .as_deref()
            .unwrap_or_else(|| self.labels["app"].as_str())
    }

    fn is_selected_by(&self, service: &Value) -> bool {
        let Some(selector) = service["spec"]["selector"].as_object() else {
            return false;
        };
        self.namespace.as_deref() == service["metadata"]["namespace"].as_str()
            && selector
                .iter()
                .all(|(name, value)| self.labels.get(name) == Some(&text(value)))
    }
}

impl Topology {
    pub fn parse(document: &Node) -> Self {
        let topology: Self = serde_json::from_value(document.to_json()).unwrap();
        Self {
            resources: parse_resources(document.get("resources").unwrap()).unwrap(),
            ..topology
        }
    }

    /// The resources of the topology and of a case.
    pub fn resources_with(&self, added: &[Value]) -> Vec<Value> {
        let id = |it: &Value| {
            [
                &it["kind"],
                &it["metadata"]["namespace"],
                &it["metadata"]["name"],
            ]
            .map(text)
        };

        let kept = self
            .resources
            .iter()
            .filter(|resource| added.iter().all(|it| id(it) != id(resource)));
        kept.chain(added).cloned().collect()
    }

    pub fn settings_with(&self, patch: Option<&Value>) -> Result<MeshSettings> {
        let mut settings = self.settings.clone();
        if let Some(patch) = patch {
            json_patch::merge(&mut settings, patch);
        }

        let file = format!("{AGENT}sidecars = {}", inline_toml(&settings));
        let config = Config::parse(Path::new("settings"), &file)
            .map_err(|problem| anyhow!("{problem:?}"))?;
        Ok(config.mesh_settings())
    }

    /// The pods, and an EndpointSlice for each Service with a selector.
    pub fn derived_resources(&self, resources: &[Value]) -> Vec<Value> {
        let mut derived = Vec::new();
        for (name, host) in self
            .hosts
            .iter()
            .filter(|(_, host)| host.namespace.is_some())
        {
            let mut resource = pod(name, host.account(), host.addresses[0], json!(host.labels));
            resource["metadata"]["namespace"] = json!(host.namespace);
            derived.push(resource);
        }

        for service in resources
            .iter()
            .filter(|it| it["kind"] == "Service" && it["spec"]["selector"].is_object())
        {
            let pods = self
                .hosts
                .values()
                .filter(|host| host.is_selected_by(service));
            let endpoints: Vec<Value> = pods
                .map(|host| json!({"addresses": host.addresses}))
                .collect();

            let target = |port: &Value| json!({"name": port["name"], "port": target_port(port), "protocol": "TCP"});
            let targets: Vec<Value> = ports(service).map(target).collect();
            let mut metadata = service["metadata"].clone();
            metadata["labels"] = json!({"kubernetes.io/service-name": service["metadata"]["name"]});
            derived.push(json!({
                "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4", "ports": targets, "endpoints": endpoints,
            }));
        }

        derived
    }

    /// Where a host connects for a name. No kube-proxy runs, so a host without a sidecar connects
    /// to the first pod of a Service.
    ///
    /// Other names than those of Services and hosts lead from `internet` to the gateway, and from
    /// the cluster to `external`.
    pub fn resolve(&self, resources: &[Value], from: &str, name: &str, port: u16) -> SocketAddr {
        if let Ok(address) = name.parse::<IpAddr>() {
            return (address, port).into();
        }

        let client = &self.hosts[from];

        let name = name.trim_end_matches('.').to_lowercase();
        if let Some(service) = find_service(resources, client, &name) {
            if let Some(target) = service["spec"]["externalName"].as_str() {
                return self.resolve(resources, from, target, port);
            }

            let first = self
                .hosts
                .values()
                .find(|host| host.is_selected_by(service))
                .map(|pod| pod.addresses[0]);

            let target = ports(service)
                .find(|it| it["port"] == port)
                .map(target_port);

            return match (
                text(&service["spec"]["clusterIP"]).parse::<IpAddr>(),
                first,
                target,
            ) {
                (Ok(_), Some(first), Some(target)) if client.proxy != Some(Proxy::Sidecar) => {
                    (first, target).into()
                }
                (Ok(address), ..) => (address, port).into(),
                (Err(_), ..) => (
                    first.unwrap_or_else(|| self.hosts["external"].addresses[0]),
                    port,
                )
                    .into(),
            };
        }

        let (label, domain) = name.split_once('.').unwrap_or((name.as_str(), ""));
        let has_domain = |host: &&Host| match host.namespace {
            Some(_) => domain.is_empty() || domain.ends_with("svc.cluster.local"),
            None => domain.is_empty() || domain == "example.com",
        };

        match self.hosts.get(label).filter(has_domain) {
            Some(host) => (host.addresses[0], port).into(),
            None if from == "internet" => {
                self.resolve(resources, from, "istio-ingressgateway.istio-system", port)
            }
            None => (self.hosts["external"].addresses[0], port).into(),
        }
    }
}

fn find_service<'a>(resources: &'a [Value], client: &Host, name: &str) -> Option<&'a Value> {
    let name = name
        .trim_end_matches(".cluster.local")
        .trim_end_matches(".svc");

    let (name, namespaces) = match name.split_once('.') {
        Some((name, namespace)) => (name, [namespace; 2]),
        None => (
            name,
            [client.namespace.as_deref().unwrap_or("demo"), "demo"],
        ),
    };

    namespaces.into_iter().find_map(|namespace| {
        resources.iter().find(|it| {
            it["kind"] == "Service"
                && it["metadata"]["name"] == name
                && it["metadata"]["namespace"] == namespace
        })
    })
}

fn ports(service: &Value) -> std::slice::Iter<'_, Value> {
    service["spec"]["ports"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default()
        .iter()
}

fn target_port(port: &Value) -> u16 {
    text(port.get("targetPort").unwrap_or_else(|| &port["port"]))
        .parse()
        .expect("a target port is a number")
}

fn inline_toml(value: &Value) -> String {
    match value {
        Value::Object(table) => {
            let entries: Vec<_> = table
                .iter()
                .map(|(key, value)| format!("{key:?} = {}", inline_toml(value)))
                .collect();
            format!("{{{}}}", entries.join(", "))
        }
        Value::Array(items) => format!(
            "[{}]",
            items.iter().map(inline_toml).collect::<Vec<_>>().join(", ")
        ),
        scalar => scalar.to_string(),
    }
}
