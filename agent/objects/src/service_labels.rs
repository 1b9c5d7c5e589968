//! What the labels `isthmus.dev/export` and `isthmus.dev/cluster-local` mean for a Service. The
//! label of the Service overrides the label of its namespace.
//!
//! Reading order: `labels` (their values) → [`Sign`] and [`evidence`] (which Services inherit
//! nothing) → this file (the decision) → [`LabelInventory`] and [`ServiceHistory`] → [`preview`].

pub mod evidence;
mod history;
mod inventory;
mod labels;
mod manifest;
mod obstacle;
mod ports;
pub mod preview;
mod sign;

use federation_model::{Namespace, ServiceId};
use k8s_openapi::api::core::v1::{Service, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};

pub use self::history::ServiceHistory;
pub use self::inventory::{KnownExport, LabelInventory};
use self::labels::Value;
pub use self::labels::{CLUSTER_LOCAL, EXPORT, Labels};
pub use self::obstacle::Obstacle;
pub use self::ports::{is_data_store_number, metrics_ports};
pub use self::sign::Sign;
use crate::Finding;
use crate::names::Place;

/// The label of the Services that a controller generates for ingress gateways and waypoints.
const GATEWAY_NAME: &str = "gateway.networking.k8s.io/gateway-name";

/// Whether the decision reads this label or annotation of a Service.
pub fn reads_key(key: &str) -> bool {
    key == GATEWAY_NAME || key == ports::PROMETHEUS_PORT || labels::is_meant(key)
}

/// Which objects can start an export with their label.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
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

/// What the labels do to one Service, or why they do not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Effect {
    pub export: Result<(), Obstacle>,
    /// The failover under its own name.
    pub failover: Result<(), Obstacle>,
}

/// Whether the agent keeps a ServiceExport for a Service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ExportDecision {
    #[default]
    Absent,
    Present,
    /// The input is doubtful, which must neither start nor end an export.
    Unchanged,
}

/// What the agent does for one Service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Decision {
    pub export: ExportDecision,
    /// Whether the Service fails over under its own name; `None` if no label asks for that.
    pub failover: Option<Result<(), Obstacle>>,
    /// The labels of the Service that have no effect. A namespace's label skips such Services.
    pub findings: Vec<Finding>,
}

impl Effect {
    const UNLABELED: Self = Self {
        export: Err(Obstacle::Unlabeled),
        failover: Err(Obstacle::Unlabeled),
    };

    fn export_decision(self) -> ExportDecision {
        match self.export {
            Ok(()) => ExportDecision::Present,
            Err(Obstacle::InvalidLabel | Obstacle::UnknownSigns) => ExportDecision::Unchanged,
            Err(_) => ExportDecision::Absent,
        }
    }
}

impl Decision {
    /// `own` are the labels of the Service itself.
    fn new(effect: Effect, own: Labels) -> Self {
        let mut findings = Vec::new();
        for (label, is_set, result) in [
            (EXPORT, own.asks_for_export(), effect.export),
            (CLUSTER_LOCAL, own.asks_for_failover(), effect.failover),
        ] {
            // An invalid label has a finding of its own.
            if let Err(obstacle) = result
                && is_set
                && obstacle != Obstacle::InvalidLabel
            {
                findings.push(no_effect(label, obstacle));
            }
        }

        let failover = match effect.failover {
            Err(
                Obstacle::Unlabeled
                | Obstacle::Excluded
                | Obstacle::Regional
                | Obstacle::InvalidLabel
                | Obstacle::GatewayService,
            ) => None,
            result => Some(result),
        };

        Self {
            export: effect.export_decision(),
            failover,
            findings,
        }
    }
}

impl LabelSettings {
    /// The labels of a namespace that have no effect.
    pub fn namespace_findings(&self, name: &Namespace, labels: Labels) -> Vec<Finding> {
        let is_system = self.is_system(name);
        let mut findings = Vec::new();

        if labels.asks_for_export() {
            if is_system {
                findings.push(no_effect(EXPORT, Obstacle::SystemService));
            } else if self.export_by_label == ExportByLabel::Off {
                findings.push(no_effect(EXPORT, Obstacle::ExportsAreOff));
            }
        }

        if labels.asks_for_failover() && is_system {
            findings.push(no_effect(CLUSTER_LOCAL, Obstacle::SystemService));
        }

        findings
    }

    /// Decides for a Service whose namespace has no label. A [`LabelInventory`] knows the others.
    pub fn decide_by_own_labels(&self, id: &ServiceId, service: &Service) -> Decision {
        let effect = self.effect(id, service, Labels::default(), None);
        Decision::new(effect, Labels::of_service(service))
    }

    /// `inherited` are the labels of the namespace, and `by_sign` is why they do not apply.
    fn effect(
        &self,
        id: &ServiceId,
        service: &Service,
        inherited: Labels,
        by_sign: Option<Obstacle>,
    ) -> Effect {
        let Some(spec) = &service.spec else {
            return Effect::UNLABELED;
        };

        let labels = service.metadata.labels.as_ref();
        let inherits = if labels.is_some_and(|it| it.contains_key(GATEWAY_NAME)) {
            Err(Obstacle::GatewayService)
        } else {
            by_sign.map_or(Ok(()), Err)
        };

        let request = Request {
            id,
            service,
            spec,
            own: Labels::of_service(service),
            inherited,
            inherits,
        };
        Effect {
            export: self.check_export(&request),
            failover: self.check_failover(&request),
        }
    }

    fn check_export(&self, request: &Request<'_>) -> Result<(), Obstacle> {
        let Request { own, inherited, .. } = request;
        let failover = own.failover.or(inherited.failover);
        if failover == Some(Value::Only) {
            return Err(Obstacle::Regional);
        }

        Value::check(own.export.or(inherited.export))?;
        self.check_owner(request.id)?;
        obstacle::check_export(request.spec)?;

        if own.export.is_none() {
            if obstacle::needs_own_export_label(request.spec) {
                return Err(Obstacle::NeedsOwnExportLabel);
            }
            request.inherits?;
        }

        match (self.export_by_label, inherited.export) {
            (ExportByLabel::Off, _) => return Err(Obstacle::ExportsAreOff),
            (ExportByLabel::Services, _) | (_, Some(Value::On)) => {}
            (ExportByLabel::Namespaces, Some(Value::Invalid)) => {
                return Err(Obstacle::InvalidLabel);
            }
            (ExportByLabel::Namespaces, _) => return Err(Obstacle::NamespaceIsUnlabeled),
        }

        // The value can be a misspelled `only`.
        if failover == Some(Value::Invalid) {
            return Err(Obstacle::InvalidLabel);
        }
        Ok(())
    }

    fn check_failover(&self, request: &Request<'_>) -> Result<(), Obstacle> {
        let Request { own, inherited, .. } = request;
        Value::check(own.failover.or(inherited.failover))?;
        self.check_owner(request.id)?;
        obstacle::check_failover(request.spec)?;

        if own.failover.is_none() {
            request.inherits?;
        }

        let metrics = metrics_ports(request.service);
        let mut ports = request.spec.ports.iter().flatten();
        let is_metrics = |number| metrics.iter().any(|it| i32::from(it.get()) == number);
        if !metrics.is_empty() && ports.all(|port| is_metrics(port.port)) {
            return Err(Obstacle::OnlyMetricsPorts);
        }
        Ok(())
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

/// One Service with the labels that concern it.
struct Request<'a> {
    id: &'a ServiceId,
    service: &'a Service,
    spec: &'a ServiceSpec,
    own: Labels,
    /// The labels of its namespace.
    inherited: Labels,
    /// Whether the labels of its namespace apply to it.
    inherits: Result<(), Obstacle>,
}

fn has_selector(spec: &ServiceSpec) -> bool {
    spec.selector.as_ref().is_some_and(|it| !it.is_empty())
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
