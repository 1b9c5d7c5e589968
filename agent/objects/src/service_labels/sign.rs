//! The signs that a Service has state or a local role, so that no other cluster can answer for it.

use std::fmt;

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use serde::{Deserialize, Serialize};

use super::ports::is_data_store_port;

/// A sign of state or of a local role. A Service with one inherits neither label of its namespace.
/// The agent stores these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sign {
    StatefulSet,
    PersistentVolumeClaim,
    Operator,
    SinglePod,
    DataStorePort,
    Webhook,
    ApiService,
}

/// The names of labels that identify one pod, without their domain, letter case and separators.
const SINGLE_POD_LABELS: [&str; 4] = ["podname", "podindex", "instancename", "jobcompletionindex"];

impl Sign {
    /// The first sign that the Service itself shows.
    pub(super) fn of_service(service: &Service) -> Option<Self> {
        let spec = service.spec.as_ref()?;

        let mut selector = spec.selector.iter().flatten();
        if selector.any(|(key, _)| identifies_one_pod(key)) {
            return Some(Self::SinglePod);
        }

        if spec.ports.iter().flatten().any(is_data_store_port) {
            return Some(Self::DataStorePort);
        }

        let mut owners = service.metadata.owner_references.iter().flatten();
        owners.find_map(Self::of_owner)
    }

    /// Flagger owns the Services of a stateless application, and so do the workloads of Kubernetes
    /// for tools that delete both together.
    fn of_owner(owner: &OwnerReference) -> Option<Self> {
        let (group, _version) = owner.api_version.split_once('/').unwrap_or_default();

        match (group, owner.kind.as_str()) {
            (_, "StatefulSet") => Some(Self::StatefulSet),
            ("", "Pod") => Some(Self::SinglePod),
            ("" | "apps" | "flagger.app", _) => None,
            _ => Some(Self::Operator),
        }
    }
}

fn identifies_one_pod(key: &str) -> bool {
    let name = key.rsplit_once('/').map_or(key, |(_domain, name)| name);
    let letters = name.replace(['-', '_', '.'], "").to_ascii_lowercase();
    SINGLE_POD_LABELS.contains(&letters.as_str())
}

impl fmt::Display for Sign {
    /// Completes "the Service has".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::StatefulSet => "pods of a StatefulSet",
            Self::PersistentVolumeClaim => "pods with a PersistentVolumeClaim",
            Self::Operator => "an operator as its owner",
            Self::SinglePod => "a selector for one pod",
            Self::DataStorePort => "the port of a data store or broker",
            Self::Webhook => "an admission webhook behind it",
            Self::ApiService => "an APIService behind it",
        })
    }
}
