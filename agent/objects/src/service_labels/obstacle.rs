//! The Services on which a label has no effect.

use std::fmt;

use k8s_openapi::api::core::v1::ServiceSpec;

/// Why a Service cannot fail over under its own name, or cannot be exported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    SystemService,
    ExternalName,
    /// Its clients connect to the ports of the pods, which the gateways do not have.
    Headless,
    /// Clients outside the cluster would appear as nodes, and get the identity of the gateways.
    ExternalAddress,
    NodeLocal,
    /// The east-west gateways would bypass it.
    UnevaluatedPolicy,
    /// Its name would lead to a standby or to the active cluster, depending on the local pods.
    ManualFailover,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SystemService => "the labels do not apply to system Services",
            Self::ExternalName => "the Service has the type ExternalName",
            Self::Headless => "the Service is headless",
            Self::ExternalAddress => {
                "the Service has a node port, a load balancer or an external IP, whose clients \
                 would get the identity of this cluster"
            }
            Self::NodeLocal => "the Service has internalTrafficPolicy: Local",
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
    is_headless(spec) || spec.selector.as_ref().is_none_or(|it| it.is_empty())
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
