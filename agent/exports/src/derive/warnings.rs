//! What does not work as the objects of a valid export say.

use agent_objects::service_labels::{CLUSTER_LOCAL, Labels, Obstacle};
use federation_model::export::{InternalTrafficPolicy, Protocol, ServicePort};
use federation_model::{Export, ExportKind, SpiffeId, TrustDomain};
use k8s_openapi::api::core::v1::Service;

/// Describes the differences, beginning with those that are already `known`.
pub(super) fn warning(
    export: &Export,
    domain: &TrustDomain,
    known: [Option<String>; 3],
) -> Option<String> {
    let warnings: Vec<String> = known
        .into_iter()
        .flatten()
        .chain(behind_gateways(export, domain))
        .collect();
    if warnings.is_empty() {
        return None;
    }

    Some(warnings.join("; "))
}

/// The only obstacle to the label `isthmus.dev/cluster-local` that the Service does not show.
pub(super) fn failover_label(service: &Service, export: &Export) -> Option<String> {
    let has_selector = !service.spec.as_ref()?.selector.as_ref()?.is_empty();
    if export.active.is_none() || !has_selector || !Labels::of_service(service).asks_for_failover()
    {
        return None;
    }

    Some(format!(
        "the label {CLUSTER_LOCAL} has no effect, because {}",
        Obstacle::ManualFailover
    ))
}

/// What gateways do not support. Clients reach headless services directly.
fn behind_gateways(export: &Export, domain: &TrustDomain) -> Vec<String> {
    if export.kind == ExportKind::Headless {
        return Vec::new();
    }

    let unreachable = |protocol, reason: &str| {
        let ports = export.ports.iter().filter(|port| port.protocol == protocol);
        let ports: Vec<String> = ports.map(ServicePort::to_string).collect();
        if ports.is_empty() {
            return None;
        }

        Some(format!(
            "{reason}, so other clusters cannot reach {}",
            ports.join(", ")
        ))
    };

    let sctp = unreachable(Protocol::Sctp, "gateways do not forward SCTP");
    let is_end_to_end =
        !SpiffeId::gateway(domain).is_some_and(|gateway| export.has_datagrams_from(&gateway));

    let udp = if is_end_to_end {
        unreachable(Protocol::Udp, "UDP has no mTLS that ends at the endpoints")
    } else {
        None
    };

    let local = if export.internal_traffic_policy == InternalTrafficPolicy::Local {
        Some("internalTrafficPolicy Local has no effect for clients in other clusters: gateways use all endpoints"
            .to_owned())
    } else {
        None
    };
    sctp.into_iter().chain(udp).chain(local).collect()
}
