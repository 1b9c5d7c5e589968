//! Decodes a pod, for the agent and for the checks of `isthmus upgrade`.

mod containers;
mod network;

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_inject::SIDECAR_LABEL;
use agent_inject::gateway::GATEWAY_POD_LABEL;
use agent_inject::istio::ProxyConfig;
use agent_inject::options::inbound_ports;
use agent_objects::{Document, Finding};
use serde::Deserialize;

use super::MeshPod;

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
    #[serde(default)]
    spec: Spec,
    #[serde(default)]
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    uid: String,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    owner_references: Vec<Owner>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Owner {
    kind: String,
    name: String,
    controller: bool,
}

impl Metadata {
    fn workload(&self) -> Option<&str> {
        let owner = self.owner_references.iter().find(|it| it.controller)?;
        Some(workload_name(&owner.kind, &owner.name, &self.labels))
    }
}

/// The Deployment, Rollout, CronJob or other workload of a pod with this controller and these
/// labels. The name is part of metrics, so it must outlast ReplicaSets and Jobs.
pub fn workload_name<'a>(kind: &str, name: &'a str, labels: &BTreeMap<String, String>) -> &'a str {
    let is_generated = |suffix: &str| match kind {
        "ReplicaSet" => ["pod-template-hash", "rollouts-pod-template-hash"]
            .iter()
            .any(|label| labels.get(*label).is_some_and(|hash| hash == suffix)),
        // The scheduled time, in minutes or seconds.
        "Job" => {
            (8..=10).contains(&suffix.len()) && suffix.bytes().all(|byte| byte.is_ascii_digit())
        }
        _ => false,
    };

    name.rsplit_once('-')
        .filter(|(_, suffix)| is_generated(suffix))
        .map_or(name, |(owner, _)| owner)
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    service_account_name: Option<String>,
    node_name: Option<String>,
    host_network: bool,
    init_containers: Vec<network::Container>,
    containers: Vec<network::Container>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    phase: String,
    conditions: Vec<network::Condition>,
    #[serde(rename = "podIPs")]
    pod_ips: Vec<PodIp>,
    #[serde(rename = "hostIP")]
    host_ip: String,
    #[serde(rename = "initContainerStatuses")]
    init_containers: Vec<containers::Status>,
    #[serde(rename = "containerStatuses")]
    containers: Vec<containers::Status>,
}

#[derive(Deserialize)]
struct PodIp {
    ip: String,
}

/// Whether two addresses could come from one virtual network of a cloud. Overlay networks have
/// ranges of their own.
fn is_same_network(pod: IpAddr, node: IpAddr) -> bool {
    match (pod, node) {
        (IpAddr::V4(pod), IpAddr::V4(node)) => pod.to_bits() >> 16 == node.to_bits() >> 16,
        // IPv6 addresses are not scarce enough to be reused.
        _ => false,
    }
}

impl MeshPod {
    /// Decodes a Pod of the API server.
    ///
    /// # Errors
    /// When a field has another type, or the namespace is invalid.
    pub fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest {
            metadata,
            spec,
            status,
        } = document.parse_fast()?;

        // The address of a finished pod can already belong to another one.
        let has_own_address =
            !spec.host_network && !matches!(status.phase.as_str(), "Succeeded" | "Failed");

        let own_ips = if has_own_address {
            status.pod_ips.as_slice()
        } else {
            &[]
        };

        let addresses: Vec<IpAddr> = own_ips
            .iter()
            .filter_map(|pod| pod.ip.parse().ok())
            .collect();
        let node = status.host_ip.parse();
        let key = document.key();
        let workload = metadata.workload().unwrap_or(&key.name);

        Ok(Self {
            network: has_own_address.then(|| network::decode(&metadata, &spec, &status).into()),
            workload: WorkloadInfo::new(workload, &key.namespace, &metadata.labels).into(),
            namespace: document.namespace()?,
            service_account: spec
                .service_account_name
                .unwrap_or_else(|| "default".to_owned()),
            is_in_node_network: node
                .is_ok_and(|node| addresses.iter().any(|pod| is_same_network(*pod, node))),
            addresses,
            sidecar_killed_at: containers::sidecar_killed_at(
                &status.init_containers,
                &status.containers,
            ),
            node: spec.node_name,
            gateway: metadata.labels.contains_key(GATEWAY_POD_LABEL).then(|| {
                ProxyConfig::from_annotations(&metadata.annotations)
                    .unwrap_or_default()
                    .topology
            }),
            labels: metadata.labels.into(),
            // A pod with an invalid annotation gets no sidecar. It was changed later, without
            // effect.
            inbound_ports: inbound_ports(&metadata.annotations).unwrap_or_else(|_| PortSet::all()),
        })
    }

    /// Whether it has the label that the injection adds.
    pub fn has_sidecar(&self) -> bool {
        self.labels.contains_key(SIDECAR_LABEL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workload_is_the_lasting_controller() {
        for (kind, name, expected) in [
            ("ReplicaSet", "web-v2-5d8f", "web-v2"),
            ("ReplicaSet", "web-v2", "web-v2"),
            ("Job", "backup-29481234", "backup"),
            ("Job", "migrate-7", "migrate-7"),
            ("StatefulSet", "db-5d8f", "db-5d8f"),
        ] {
            let metadata = Metadata {
                labels: [("pod-template-hash".to_owned(), "5d8f".to_owned())].into(),
                owner_references: vec![Owner {
                    kind: kind.to_owned(),
                    name: name.to_owned(),
                    controller: true,
                }],
                ..Metadata::default()
            };

            assert_eq!(metadata.workload(), Some(expected));
        }

        assert_eq!(Metadata::default().workload(), None);
    }

    #[test]
    fn overlay_pod_is_outside_the_network_of_its_node() {
        for (pod, node, expected) in [
            ("10.1.0.2", "10.1.200.9", true),
            ("10.244.0.2", "172.18.0.2", false),
            ("fd00::2", "fd00::1", false),
        ] {
            let is_same = is_same_network(pod.parse().unwrap(), node.parse().unwrap());
            assert_eq!(is_same, expected, "{pod}");
        }
    }
}
