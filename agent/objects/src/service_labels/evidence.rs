//! What pods, workloads, webhooks and APIServices say about the Services that lead to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::ServiceId;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Sign;
use crate::{Document, Finding, Resource};

pub const POD: Resource = Resource::namespaced("", &["v1"], "Pod", "Pods");
pub const STATEFUL_SET: Resource =
    Resource::namespaced("apps", &["v1"], "StatefulSet", "StatefulSets");
pub const DEPLOYMENT: Resource = Resource::namespaced("apps", &["v1"], "Deployment", "Deployments");
pub const VALIDATING_WEBHOOKS: Resource = cluster_scoped(
    "admissionregistration.k8s.io",
    "ValidatingWebhookConfiguration",
    "ValidatingWebhookConfigurations",
);
pub const MUTATING_WEBHOOKS: Resource = cluster_scoped(
    "admissionregistration.k8s.io",
    "MutatingWebhookConfiguration",
    "MutatingWebhookConfigurations",
);
pub const API_SERVICE: Resource =
    cluster_scoped("apiregistration.k8s.io", "APIService", "APIServices");

/// The kinds that [`Evidence::decode`] reads. A workload shows a sign before its first pod exists,
/// and while it is scaled to zero.
pub const KINDS: [&Resource; 6] = [
    &POD,
    &STATEFUL_SET,
    &DEPLOYMENT,
    &VALIDATING_WEBHOOKS,
    &MUTATING_WEBHOOKS,
    &API_SERVICE,
];

/// The values of the labels that a database gives its pods after their start.
const ROLES: [&str; 7] = [
    "leader",
    "master",
    "primary",
    "replica",
    "secondary",
    "slave",
    "standby",
];

type PodLabels = Arc<BTreeMap<String, String>>;

/// What one object says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Evidence {
    /// The pods with these labels have state.
    StatefulPods { labels: PodLabels, sign: Sign },
    /// A pod without a sign of state is ready.
    ReadyStatelessPod { labels: PodLabels },
    /// The API server calls these Services.
    Registration {
        services: BTreeSet<ServiceId>,
        sign: Sign,
    },
}

impl Evidence {
    /// Reads an object of one of the [`KINDS`]. `None` if it says nothing.
    ///
    /// # Errors
    /// If a field has the wrong type.
    pub fn decode(kind: &Resource, document: &Document<'_>) -> Result<Option<Self>, Finding> {
        if *kind == POD {
            return Ok(of_pod(document.parse_fast()?));
        }

        if kind.namespaced {
            let Workload { spec } = document.parse_fast()?;
            return Ok(of_template(kind, spec.template));
        }

        Ok(of_registration(kind, document.parse_fast()?))
    }

    /// Replaces the labels of the pods by an equal map that is already in memory.
    pub fn share_labels(&mut self, shared: &PodLabels) {
        if let Self::StatefulPods { labels, .. } | Self::ReadyStatelessPod { labels } = self
            && labels == shared
        {
            *labels = Arc::clone(shared);
        }
    }

    /// Whether a Service of the same namespace with this selector leads to the pods. A stateful pod
    /// also counts before it has the label of its role: no pod is the primary during a switchover.
    pub(super) fn is_selected_by(&self, selector: &BTreeMap<String, String>) -> bool {
        match self {
            Self::StatefulPods { labels, .. } => matches_in_any_role(selector, labels),
            Self::ReadyStatelessPod { labels } => matches(selector, labels),
            Self::Registration { .. } => false,
        }
    }

    pub(super) fn sign(&self) -> Option<Sign> {
        match self {
            Self::StatefulPods { sign, .. } | Self::Registration { sign, .. } => Some(*sign),
            Self::ReadyStatelessPod { .. } => None,
        }
    }
}

fn matches(selector: &BTreeMap<String, String>, labels: &BTreeMap<String, String>) -> bool {
    !selector.is_empty()
        && selector
            .iter()
            .all(|(key, value)| labels.get(key) == Some(value))
}

/// A selector with nothing but a role must match exactly, or it would select all stateful pods.
fn matches_in_any_role(
    selector: &BTreeMap<String, String>,
    labels: &BTreeMap<String, String>,
) -> bool {
    let mut has_equal_label = false;
    for (key, wanted) in selector {
        let actual = labels.get(key);
        if actual == Some(wanted) {
            has_equal_label = true;
        } else if !(is_role(wanted) && actual.is_none_or(|it| is_role(it))) {
            return false;
        }
    }
    has_equal_label
}

fn is_role(value: &str) -> bool {
    ROLES.contains(&value)
}

fn of_pod(pod: Pod) -> Option<Evidence> {
    if matches!(pod.status.phase.as_deref(), Some("Succeeded" | "Failed")) {
        return None;
    }

    let mut owners = pod.metadata.owner_references.iter().flatten();
    let sign = if owners.any(|owner| owner.kind == STATEFUL_SET.kind) {
        Some(Sign::StatefulSet)
    } else {
        pod.spec.sign()
    };

    let mut conditions = pod.status.conditions.iter().flatten();
    let is_ready = conditions.any(|it| it.kind == "Ready" && it.status == "True");
    let labels = Arc::new(pod.metadata.labels?);

    match sign {
        Some(sign) => Some(Evidence::StatefulPods { labels, sign }),
        None if is_ready => Some(Evidence::ReadyStatelessPod { labels }),
        None => None,
    }
}

fn of_template(kind: &Resource, template: Pod) -> Option<Evidence> {
    let sign = if *kind == STATEFUL_SET {
        Sign::StatefulSet
    } else {
        template.spec.sign()?
    };

    let labels = Arc::new(template.metadata.labels?);
    Some(Evidence::StatefulPods { labels, sign })
}

fn of_registration(kind: &Resource, registration: Registration) -> Option<Evidence> {
    let webhooks = registration.webhooks.into_iter().flatten();
    let targets = webhooks
        .map(|webhook| webhook.client_config)
        .chain([registration.spec]);

    let services: BTreeSet<ServiceId> = targets.filter_map(Target::service_id).collect();
    if services.is_empty() {
        return None;
    }

    let sign = if *kind == API_SERVICE {
        Sign::ApiService
    } else {
        Sign::Webhook
    };
    Some(Evidence::Registration { services, sign })
}

const fn cluster_scoped(group: &'static str, kind: &'static str, plural: &'static str) -> Resource {
    Resource {
        namespaced: false,
        ..Resource::namespaced(group, &["v1"], kind, plural)
    }
}

/// A pod, or the template of one.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Pod {
    metadata: Metadata,
    spec: PodSpec,
    status: PodStatus,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    labels: Option<BTreeMap<String, String>>,
    owner_references: Option<Vec<Owner>>,
}

#[derive(Deserialize)]
struct Owner {
    kind: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodSpec {
    volumes: Option<Vec<Volume>>,
}

impl PodSpec {
    fn sign(&self) -> Option<Sign> {
        let mut volumes = self.volumes.iter().flatten();
        let has_claim = volumes.any(|it| it.persistent_volume_claim.is_some());
        has_claim.then_some(Sign::PersistentVolumeClaim)
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Volume {
    persistent_volume_claim: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    phase: Option<String>,
    conditions: Option<Vec<Condition>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Workload {
    spec: WorkloadSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WorkloadSpec {
    template: Pod,
}

/// A webhook configuration, or an APIService.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Registration {
    webhooks: Option<Vec<Webhook>>,
    spec: Target,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Webhook {
    client_config: Target,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    service: Option<ServiceReference>,
}

impl Target {
    fn service_id(self) -> Option<ServiceId> {
        let ServiceReference { namespace, name } = self.service?;
        Some(ServiceId {
            namespace: namespace.parse().ok()?,
            name: name.parse().ok()?,
        })
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ServiceReference {
    namespace: String,
    name: String,
}
