//! Pods, their controllers and their nodes.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::{Conditions, Object, Reference};

/// A Deployment, StatefulSet, DaemonSet or Job.
pub(crate) type Workload = Object<WorkloadSpec, WorkloadStatus>;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct WorkloadSpec {
    pub(crate) replicas: Option<u64>,
    pub(crate) min_ready_seconds: u64,
    pub(crate) template: Pod,
    pub(crate) volume_claim_templates: Vec<Object>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct WorkloadStatus {
    pub(crate) observed_generation: u64,
    pub(crate) replicas: u64,
    pub(crate) ready_replicas: u64,
    pub(crate) updated_replicas: u64,
    pub(crate) update_revision: String,
    pub(crate) desired_number_scheduled: Option<u64>,
    pub(crate) current_number_scheduled: u64,
    pub(crate) conditions: Conditions,
}

/// A pod, or the template of one.
pub(crate) type Pod = Object<PodSpec, PodStatus>;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodSpec {
    pub(crate) node_name: String,
    pub(crate) host_network: bool,
    pub(crate) service_account_name: String,
    pub(crate) priority_class_name: String,
    pub(crate) containers: Vec<Container>,
    pub(crate) init_containers: Vec<Container>,
    pub(crate) image_pull_secrets: Vec<Reference>,
    pub(crate) security_context: Value,
    pub(crate) node_selector: Value,
    pub(crate) tolerations: Value,
    pub(crate) volumes: Vec<Value>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Container {
    pub(crate) name: String,
    pub(crate) image: String,
    pub(crate) image_pull_policy: Option<String>,
    pub(crate) args: Vec<String>,
    pub(crate) env: Vec<EnvVar>,
    pub(crate) ports: Vec<ContainerPort>,
    pub(crate) security_context: Value,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct EnvVar {
    pub(crate) name: String,
    pub(crate) value: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ContainerPort {
    pub(crate) name: String,
    pub(crate) container_port: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodStatus {
    pub(crate) conditions: Conditions,
    pub(crate) container_statuses: Vec<ContainerStatus>,
    pub(crate) init_container_statuses: Vec<ContainerStatus>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ContainerStatus {
    pub(crate) name: String,
    pub(crate) image: String,
    pub(crate) ready: bool,
    pub(crate) started: bool,
    pub(crate) restart_count: u64,
    pub(crate) state: ContainerState,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct ContainerState {
    pub(crate) running: Option<IgnoredAny>,
    pub(crate) waiting: Waiting,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Waiting {
    pub(crate) reason: String,
    pub(crate) message: String,
}

impl Pod {
    pub(crate) fn is_ready(&self) -> bool {
        self.status.conditions.is_true("Ready")
    }

    /// The first container; empty if there is none.
    pub(crate) fn container(&self) -> Container {
        self.spec.containers.first().cloned().unwrap_or_default()
    }

    /// The status of the first container; empty until the kubelet reports it.
    pub(crate) fn container_status(&self) -> ContainerStatus {
        let first = self.status.container_statuses.first();
        first.cloned().unwrap_or_default()
    }
}

pub(crate) type Node = Object<NodeSpec, NodeStatus>;

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NodeSpec {
    #[serde(rename = "podCIDRs")]
    pub(crate) pod_cidrs: Vec<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NodeStatus {
    pub(crate) addresses: Vec<NodeAddress>,
    pub(crate) conditions: Conditions,
    pub(crate) node_info: NodeInfo,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct NodeAddress {
    pub(crate) r#type: String,
    pub(crate) address: String,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NodeInfo {
    pub(crate) architecture: String,
    pub(crate) kubelet_version: String,
}
