//! The Services on which a label has no effect.

use std::fmt;

use k8s_openapi::api::core::v1::ServiceSpec;

use super::{Sign, has_selector};

/// Why a Service does not fail over under its own name, or is not exported by a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    Unlabeled,
    /// Its label is `false` or `none`.
    Excluded,
    /// It has `isthmus.dev/cluster-local=only`.
    Regional,
    InvalidLabel,
    ExportsAreOff,
    NamespaceIsUnlabeled,
    GatewayService,
    NeedsOwnExportLabel,
    HasSign(Sign),
    HadSign(Sign),
    /// The agent may not read a kind that can show a sign.
    UnknownSigns,
    SystemService,
    ExternalName,
    /// Its clients connect to the ports of the pods, which the gateways do not have.
    Headless,
    /// Clients outside the cluster would appear as nodes, and get the identity of the gateways.
    ExternalAddress,
    NodeLocal,
    OnlyMetricsPorts,
    /// The east-west gateways would bypass it.
    UnevaluatedPolicy,
    /// Its name would lead to a standby or to the active cluster, depending on the local pods.
    ManualFailover,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const INHERITS_NOTHING: &str = "so it inherits no label of its namespace";

        f.write_str(match self {
            Self::Unlabeled => "no label asks for it",
            Self::Excluded => "a label excludes it",
            Self::Regional => "the Service has the label isthmus.dev/cluster-local=only",
            Self::InvalidLabel => "a label has a wrong name or value",
            Self::ExportsAreOff => "exports by label are off; set the chart value exports.byLabel",
            Self::NamespaceIsUnlabeled => {
                "the namespace lacks this label; label the namespace, or set the chart value \
                 exports.byLabel=services"
            }
            Self::GatewayService => {
                return write!(f, "the Service belongs to a Gateway, {INHERITS_NOTHING}");
            }
            Self::NeedsOwnExportLabel => {
                "a Service that is headless or has no selector needs the export label itself"
            }
            Self::HasSign(sign) => return write!(f, "the Service has {sign}, {INHERITS_NOTHING}"),
            Self::HadSign(sign) => return write!(f, "the Service had {sign}, {INHERITS_NOTHING}"),
            Self::UnknownSigns => {
                "the agent may not read the objects that show whether the Service has state; see \
                 isthmus check"
            }
            Self::SystemService => "the labels do not apply to system Services",
            Self::ExternalName => "the Service has the type ExternalName",
            Self::Headless => "the Service is headless",
            Self::ExternalAddress => {
                "the Service has a node port, a load balancer or an external IP, whose clients \
                 would get the identity of this cluster"
            }
            Self::NodeLocal => "the Service has internalTrafficPolicy: Local",
            Self::OnlyMetricsPorts => "the Service has only ports for metrics",
            Self::UnevaluatedPolicy => {
                "a network policy that the east-west gateways cannot evaluate may select its pods"
            }
            Self::ManualFailover => {
                "the service has one active cluster (isthmus.dev/failover: Manual), and the \
                 Service has a selector"
            }
        })
    }
}

pub(super) fn check_export(spec: &ServiceSpec) -> Result<(), Obstacle> {
    if spec.type_.as_deref() == Some("ExternalName") {
        return Err(Obstacle::ExternalName);
    }
    Ok(())
}

/// Each pod of a headless Service becomes an export. A Service without a selector stands for
/// something outside the cluster, or for an import.
pub(super) fn needs_own_export_label(spec: &ServiceSpec) -> bool {
    is_headless(spec) || !has_selector(spec)
}

pub(super) fn check_failover(spec: &ServiceSpec) -> Result<(), Obstacle> {
    check_export(spec)?;

    let is_internal = matches!(spec.type_.as_deref(), None | Some("" | "ClusterIP"));
    let has_external_ips = spec.external_ips.iter().flatten().next().is_some();
    if !is_internal || has_external_ips {
        Err(Obstacle::ExternalAddress)
    } else if is_headless(spec) {
        Err(Obstacle::Headless)
    } else if spec.internal_traffic_policy.as_deref() == Some("Local") {
        Err(Obstacle::NodeLocal)
    } else {
        Ok(())
    }
}

fn is_headless(spec: &ServiceSpec) -> bool {
    let mut addresses = spec
        .cluster_ip
        .iter()
        .chain(spec.cluster_ips.iter().flatten());
    addresses.any(|address| address == "None")
}
