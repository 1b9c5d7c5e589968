//! Makes the pods of a headless Service reachable from other networks. Each member of a StatefulSet
//! is exported as a service of its own, and so gets an address that outlasts the pod and leads
//! through the gateways. Pods without a hostname are interchangeable, so they share one export.

mod own_ports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::endpoint_list::{EndpointState, stable_hash};
use federation_model::export::{Locality, SessionAffinity};
use federation_model::{Export, ExportKind, PortName, ServiceId, ServiceName, Zone};

use super::DrainedZones;
use crate::local::{LocalEndpoint, LocalExport};

/// Maximum number of pods with their own export. Each takes a Service and a port of the gateways in
/// every cluster.
const MAX_PODS: usize = 100;

/// The part of a hostname that fits into the name of its service.
const MAX_HOSTNAME: usize = 46;

/// What clusters in other networks get of a headless export.
#[derive(Debug, Clone, Default)]
pub(super) struct PodExports {
    pub(super) exports: Vec<Arc<LocalExport>>,
    /// Which pods they cannot reach.
    pub(super) warning: Option<String>,
}

/// Creates the exports for the pods of a headless export.
///
/// Each endpoint gets the name of its export, even if that export is not created. Clusters in other
/// networks then omit the endpoint from DNS, instead of returning the address of the pod.
pub(super) fn split(headless: &mut LocalExport, drained: &DrainedZones) -> PodExports {
    let export = &headless.export;
    if export.kind != ExportKind::Headless || !export.visible_to_other_clusters() {
        return PodExports::default();
    }

    let endpoints = export.endpoints.iter();
    let hostnames: BTreeSet<_> = endpoints.filter_map(|it| it.hostname.as_ref()).collect();
    let members = hostnames.iter().take(MAX_PODS).copied().map(Some);
    let exports = members
        .chain([None])
        .filter_map(|hostname| pod_export(headless, hostname, drained))
        .map(Arc::new)
        .collect();
    let warning = warning(export, hostnames.len());

    let names: Vec<_> = export
        .endpoints
        .iter()
        .map(|endpoint| service_name(export, endpoint.hostname.as_ref()))
        .collect();
    let endpoints = &mut Arc::make_mut(&mut headless.export).endpoints;
    for (endpoint, name) in endpoints.iter_mut().zip(names) {
        endpoint.vip_service = name;
    }

    PodExports { exports, warning }
}

fn warning(headless: &Export, members: usize) -> Option<String> {
    if own_ports::forwarded(headless).next().is_none() {
        return Some(
            "the Service lists no TCP or UDP port, so clusters in other networks cannot reach its pods"
                .to_owned(),
        );
    }

    if members > MAX_PODS {
        return Some(format!(
            "clusters in other networks reach only the first {MAX_PODS} of its {members} pods"
        ));
    }

    None
}

/// The export of one member, or of the pods without a hostname.
fn pod_export(
    headless: &LocalExport,
    hostname: Option<&PortName>,
    drained: &DrainedZones,
) -> Option<LocalExport> {
    // Like the address of a pod, the address of a member also works while it is not ready. Only DNS
    // omits it. A completed drain of its zone ends that, as a fence of the cluster does.
    let serve = |backend: &LocalEndpoint| {
        if hostname.is_none() || drained.is_complete(backend.zone.as_ref()) {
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
            .filter(|backend| backend.hostname.as_ref() == hostname);
        backends.map(serve).collect()
    };

    let mut backends = of_pod(&headless.backends);
    let mut udp_backends = of_pod(&headless.udp_backends);
    let localities = localities(backends.iter().chain(&udp_backends));
    if localities.is_empty() {
        return None;
    }

    let parent = headless.export.as_ref();
    let export = Export {
        service: ServiceId {
            namespace: parent.service.namespace.clone(),
            name: service_name(parent, hostname)?,
        },
        kind: ExportKind::ClusterSetIp,
        ports: own_ports::add(parent, &mut backends, &mut udp_backends),
        session_affinity: SessionAffinity::None,
        labels: BTreeMap::new(),
        annotations: BTreeMap::new(),
        localities,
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

/// Counts the pods by zone.
fn localities<'a>(backends: impl Iterator<Item = &'a LocalEndpoint>) -> Vec<Locality> {
    let mut pods: BTreeMap<&Option<Zone>, BTreeMap<_, bool>> = BTreeMap::new();
    for backend in backends {
        let of_zone = pods.entry(&backend.zone).or_default();
        *of_zone.entry(backend.id).or_default() |= backend.ready;
    }

    let locality = |(zone, pods): (&Option<Zone>, BTreeMap<_, bool>)| Locality {
        zone: zone.clone(),
        ready: pods.values().copied().map(u32::from).sum(),
        total: u32::try_from(pods.len()).unwrap_or(u32::MAX),
    };
    pods.into_iter().map(locality).collect()
}

/// `pod-<hostname>-<hash>`, as [`ServiceName::is_of_pod`] expects. It differs between clusters, so
/// that no other pod can answer.
fn service_name(headless: &Export, hostname: Option<&PortName>) -> Option<ServiceName> {
    let hostname = hostname.map_or("", PortName::as_str);
    let hash = stable_hash(&[
        headless.cluster.as_str(),
        headless.service.name.as_str(),
        hostname,
    ]);

    format!("pod-{hostname:.MAX_HOSTNAME$}-{:012x}", hash >> 16)
        .parse()
        .ok()
}
