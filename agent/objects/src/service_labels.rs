//! What the labels `isthmus.dev/export` and `isthmus.dev/cluster-local` mean for a Service. The
//! label of the Service overrides the label of its namespace.

mod obstacle;

use std::collections::BTreeMap;

use federation_model::{Namespace, ServiceId};
use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::Deserialize;

pub use self::obstacle::Obstacle;
use crate::Finding;
use crate::names::Place;

/// Label of namespaces and Services: `true` creates ServiceExports, `false` excludes a Service.
pub const EXPORT: &str = "isthmus.dev/export";
/// Label of namespaces and Services: with `failover`, a Service without a ready pod leads to the
/// other exporters. `none` excludes a Service.
pub const CLUSTER_LOCAL: &str = "isthmus.dev/cluster-local";

/// The label of the Services that a controller generates for ingress gateways and waypoints.
const GATEWAY_NAME: &str = "gateway.networking.k8s.io/gateway-name";

/// The labels of a Service that [`LabelSettings::decide`] reads.
pub const READ_LABELS: [&str; 3] = [EXPORT, CLUSTER_LOCAL, GATEWAY_NAME];

/// Which objects can start an export with their label.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ExportByLabel {
    #[default]
    Off,
    /// Only namespaces, so the right to edit a Service is no right to export it.
    Namespaces,
    /// Namespaces and single Services.
    Services,
}

/// The settings of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelSettings {
    pub export_by_label: ExportByLabel,
    /// The system namespace.
    pub system_namespace: Option<Namespace>,
}

/// The two labels of a Service or a namespace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Labels {
    export: Option<Value>,
    failover: Option<Value>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Value {
    On,
    Off,
    Invalid,
}

/// Whether the agent keeps a ServiceExport for a Service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ExportDecision {
    #[default]
    Absent,
    Present,
    /// A label has an invalid value, which must neither start nor end an export.
    Unchanged,
}

/// What the labels mean for one Service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    pub export: ExportDecision,
    /// Whether the Service fails over under its own name; `None` if no label asks for that.
    pub failover: Option<Result<(), Obstacle>>,
    /// The labels of the Service that have no effect. A namespace's label skips such Services.
    pub findings: Vec<Finding>,
}

impl Labels {
    pub fn read(labels: &BTreeMap<String, String>) -> Self {
        Self {
            export: labels.get(EXPORT).map(|it| parse(it, "true", "false")),
            failover: labels
                .get(CLUSTER_LOCAL)
                .map(|it| parse(it, "failover", "none")),
        }
    }

    pub fn of_service(service: &Service) -> Self {
        let labels = service.metadata.labels.as_ref();
        labels.map(Self::read).unwrap_or_default()
    }

    pub fn asks_for_failover(self) -> bool {
        self.failover == Some(Value::On)
    }
}

fn parse(text: &str, on: &str, off: &str) -> Value {
    if text == on {
        Value::On
    } else if text == off {
        Value::Off
    } else {
        Value::Invalid
    }
}

const EXPORTS_ARE_OFF: &str = "has no effect; set the chart value exports.byLabel";
const NEEDS_NAMESPACE: &str = "has no effect unless the namespace has this label too; label the \
    namespace, or set the chart value exports.byLabel=services";

impl LabelSettings {
    /// The labels of a namespace that have no effect.
    pub fn namespace_findings(&self, name: &Namespace, labels: Labels) -> Vec<Finding> {
        let is_system = self.is_system(name);
        let mut findings = Vec::new();

        if labels.export == Some(Value::On) {
            if is_system {
                findings.push(no_effect(EXPORT, Obstacle::SystemService));
            } else if self.export_by_label == ExportByLabel::Off {
                findings.push(Finding::new(Place::Label.field(EXPORT), EXPORTS_ARE_OFF));
            }
        }

        if labels.asks_for_failover() && is_system {
            findings.push(no_effect(CLUSTER_LOCAL, Obstacle::SystemService));
        }

        findings
    }

    /// Decides for a Service whose namespace has the labels `inherited`. The Service of a Gateway
    /// inherits nothing.
    pub fn decide(&self, id: &ServiceId, service: &Service, mut inherited: Labels) -> Decision {
        let labels = service.metadata.labels.as_ref();
        if labels.is_some_and(|it| it.contains_key(GATEWAY_NAME)) {
            inherited = Labels::default();
        }

        let own = Labels::of_service(service);
        let mut decision = Decision::default();
        let Some(spec) = &service.spec else {
            return decision;
        };

        match self.decide_export(id, spec, own.export, inherited.export) {
            Ok(export) => decision.export = export,
            Err(finding) if own.export == Some(Value::On) => decision.findings.push(finding),
            Err(_) => {}
        }

        if own.failover.or(inherited.failover) == Some(Value::On) {
            let failover = self
                .check_owner(id)
                .and_then(|()| obstacle::check_failover(spec));
            if let Err(obstacle) = failover
                && own.asks_for_failover()
            {
                decision.findings.push(no_effect(CLUSTER_LOCAL, obstacle));
            }
            decision.failover = Some(failover);
        }

        decision
    }

    /// Fails if a label asks for an export in vain.
    fn decide_export(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
        own: Option<Value>,
        inherited: Option<Value>,
    ) -> Result<ExportDecision, Finding> {
        match own.or(inherited) {
            None | Some(Value::Off) => return Ok(ExportDecision::Absent),
            Some(Value::Invalid) => return Ok(ExportDecision::Unchanged),
            Some(Value::On) => {}
        }

        self.check_owner(id)
            .and_then(|()| obstacle::check_export(spec))
            .map_err(|obstacle| no_effect(EXPORT, obstacle))?;

        if own.is_none() && obstacle::needs_own_export_label(spec) {
            return Ok(ExportDecision::Absent);
        }

        let field = Place::Label.field(EXPORT);
        match (self.export_by_label, inherited) {
            (ExportByLabel::Off, _) => Err(Finding::new(field, EXPORTS_ARE_OFF)),
            (ExportByLabel::Services, _) | (_, Some(Value::On)) => Ok(ExportDecision::Present),
            (ExportByLabel::Namespaces, Some(Value::Invalid)) => Ok(ExportDecision::Unchanged),
            (ExportByLabel::Namespaces, _) => Err(Finding::new(field, NEEDS_NAMESPACE)),
        }
    }

    /// Another cluster must never answer for the API server, for DNS, or for Isthmus.
    fn check_owner(&self, id: &ServiceId) -> Result<(), Obstacle> {
        let is_api_server = id.namespace.as_str() == "default" && id.name.as_str() == "kubernetes";
        if is_api_server || self.is_system(&id.namespace) {
            return Err(Obstacle::SystemService);
        }
        Ok(())
    }

    fn is_system(&self, namespace: &Namespace) -> bool {
        is_reserved(namespace) || self.system_namespace.as_ref() == Some(namespace)
    }
}

/// Whether Kubernetes or OpenShift reserves the name.
pub fn is_reserved(namespace: &Namespace) -> bool {
    ["kube-", "openshift-"]
        .iter()
        .any(|prefix| namespace.as_str().starts_with(prefix))
}

/// A ServiceExport that has the label of the agent.
#[derive(Debug, Deserialize)]
pub struct LabeledExport {
    pub metadata: ObjectMeta,
}

/// Whether a user has applied a manifest to a generated ServiceExport. It then counts as
/// handwritten, although it still has the label of the agent.
pub fn is_applied_by_user(export: &ObjectMeta) -> bool {
    const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

    let annotations = export.annotations.as_ref();
    let mut managers = export.managed_fields.iter().flatten();
    annotations.is_some_and(|it| it.contains_key(LAST_APPLIED))
        || managers.any(|it| it.operation.as_deref() == Some("Apply") && it.subresource.is_none())
}

fn no_effect(label: &str, obstacle: Obstacle) -> Finding {
    Finding::new(
        Place::Label.field(label),
        format!("has no effect, because {obstacle}"),
    )
}

#[cfg(test)]
mod tests;
