//! Makes the pods of a StatefulSet reachable from other networks. Each one is exported as a service
//! of its own, and so gets a VIP that outlasts the pod and leads through the gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::endpoint_list::{EndpointState, stable_hash};
use federation_model::export::{Locality, Protocol, SessionAffinity};
use federation_model::{Export, ExportKind, PortName, ServiceId, ServiceName};

use super::DrainedZones;
use crate::local::{LocalEndpoint, LocalExport};

/// Maximum number of pods with a VIP in one export. Each takes a Service and a port of the gateways
/// in every cluster.
const MAX_PODS: usize = 100;
/// The part of a hostname that fits into the name of its service.
const MAX_HOSTNAME: usize = 46;

/// The exports for the pods of a headless export that have a hostname. Names them in its endpoints.
pub(super) fn split(headless: &mut LocalExport, drained: &DrainedZones) -> Vec<LocalExport> {
    let export = &headless.export;
    if export.kind != ExportKind::Headless || !export.visible_to_other_clusters() {
        return Vec::new();
    }

    let backends = headless.backends.iter().chain(&headless.udp_backends);
    let hostnames: BTreeSet<&PortName> = backends
        .filter_map(|backend| backend.hostname.as_ref())
        .collect();

    let pods: BTreeMap<PortName, LocalExport> = hostnames
        .into_iter()
        .take(MAX_PODS)
        .filter_map(|hostname| Some((hostname.clone(), pod_export(headless, hostname, drained)?)))
        .collect();

    for endpoint in &mut Arc::make_mut(&mut headless.export).endpoints {
        let pod = endpoint
            .hostname
            .as_ref()
            .and_then(|hostname| pods.get(hostname));
        endpoint.vip_service = pod.map(|pod| pod.export.service.name.clone());
    }

    pods.into_values().collect()
}

fn pod_export(
    headless: &LocalExport,
    hostname: &PortName,
    drained: &DrainedZones,
) -> Option<LocalExport> {
    // Like the address of a pod, its VIP also works while the pod is not ready. Only DNS omits it.
    // A completed drain of its zone ends that, as a fence of the cluster does.
    let serve = |backend: &LocalEndpoint| {
        if drained.is_complete(backend.zone.as_ref()) {
            backend.clone()
        } else {
            LocalEndpoint {
                ready: true,
                state: EndpointState::Ready,
                ..backend.clone()
            }
        }
    };

    let of_pod = |backends: &[LocalEndpoint]| -> Vec<LocalEndpoint> {
        let backends = backends
            .iter()
            .filter(|backend| backend.hostname.as_ref() == Some(hostname));
        backends.map(serve).collect()
    };

    let backends = of_pod(&headless.backends);
    let udp_backends = of_pod(&headless.udp_backends);
    let zone = backends.iter().chain(&udp_backends).next()?.zone.clone();
    let parent = headless.export.as_ref();

    let export = Export {
        service: ServiceId {
            namespace: parent.service.namespace.clone(),
            name: service_name(parent, hostname)?,
        },
        kind: ExportKind::ClusterSetIp,
        ports: parent
            .ports
            .iter()
            .filter(|port| port.protocol != Protocol::Sctp)
            .cloned()
            .collect(),
        session_affinity: SessionAffinity::None,
        labels: BTreeMap::new(),
        annotations: BTreeMap::new(),
        localities: vec![Locality {
            ready: (!drained.is_complete(zone.as_ref())).into(),
            zone,
            total: 1,
        }],
        endpoints: Vec::new(),
        ..parent.clone()
    };

    Some(LocalExport {
        export: export.into(),
        backends,
        udp_backends,
        ..headless.clone()
    })
}

/// `pod-<hostname>-<hash>`, as [`ServiceName::is_of_pod`] expects. It differs between clusters, so
/// that no other pod can answer.
fn service_name(headless: &Export, hostname: &PortName) -> Option<ServiceName> {
    let hash = stable_hash(&[
        headless.cluster.as_str(),
        headless.service.name.as_str(),
        hostname.as_str(),
    ]);

    format!(
        "pod-{:.MAX_HOSTNAME$}-{:012x}",
        hostname.as_str(),
        hash >> 16
    )
    .parse()
    .ok()
}
