//! Makes the pods of a headless Service reachable from other networks. Each member of a StatefulSet
//! is exported as a service of its own, and so gets an address that outlasts the pod and leads
//! through the gateways. Pods without a hostname get numbered slots instead.

mod own_ports;
mod slots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::endpoint_list::{EndpointState, stable_hash};
use federation_model::export::{Locality, SessionAffinity};
use federation_model::{Endpoint, Export, ExportKind, PortName, ServiceId, ServiceName, Zone};

use self::slots::Slots;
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

/// Creates the exports for the pods of a headless export. `earlier` are the endpoints of its
/// earlier versions, which have the slots of the pods.
///
/// Each endpoint gets the name of its export, even if that export is not created. Clusters in other
/// networks then omit the endpoint from DNS, instead of returning the address of the pod.
pub(super) fn split(
    headless: &mut LocalExport,
    drained: &DrainedZones,
    earlier: &[&Endpoint],
) -> PodExports {
    let export = &headless.export;
    if export.kind != ExportKind::Headless || !export.visible_to_other_clusters() {
        return PodExports::default();
    }

    let endpoints = export.endpoints.iter();
    let hostnames: BTreeSet<_> = endpoints.filter_map(|it| it.hostname.as_ref()).collect();
    let members = hostnames.iter().take(MAX_PODS);
    let mut exports: Vec<_> = members
        .filter_map(|hostname| member_export(headless, hostname, drained))
        .collect();
    let warning = warning(export, hostnames.len());

    let backends = headless.backends.iter().chain(&headless.udp_backends);
    let unnamed: Vec<_> = backends.filter(|it| it.hostname.is_none()).collect();
    let slot_names: Vec<_> = (0..MAX_PODS.saturating_sub(hostnames.len()).max(1))
        .filter_map(|slot| slot_name(export, slot))
        .collect();
    let slots = Slots::assign(&unnamed, &slot_names, earlier);
    for (slot, name) in slot_names.iter().enumerate().take(slots.count) {
        exports.extend(slot_export(headless, name, &slots, slot));
    }

    let name_of = |endpoint: &Endpoint| match &endpoint.hostname {
        Some(hostname) => member_name(export, hostname.as_str()),
        None => {
            let slot = slots.of_address(endpoint.address).unwrap_or_default();
            slot_names.get(slot).cloned()
        }
    };
    let names: Vec<_> = export.endpoints.iter().map(name_of).collect();
    let endpoints = &mut Arc::make_mut(&mut headless.export).endpoints;
    for (endpoint, name) in endpoints.iter_mut().zip(names) {
        endpoint.vip_service = name;
    }

    PodExports {
        exports: exports.into_iter().map(Arc::new).collect(),
        warning,
    }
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

/// Like the address of a pod, the address of a member also works while it is not ready. Only DNS
/// omits it. A completed drain of its zone ends that, as a fence of the cluster does.
fn member_export(
    headless: &LocalExport,
    hostname: &PortName,
    drained: &DrainedZones,
) -> Option<LocalExport> {
    let name = member_name(&headless.export, hostname.as_str())?;

    pod_export(headless, name, |backend| {
        if backend.hostname.as_ref() != Some(hostname) {
            return None;
        }

        let mut backend = backend.clone();
        if !drained.is_complete(backend.zone.as_ref()) {
            backend.ready = true;
            backend.state = EndpointState::Ready;
        }
        Some(backend)
    })
}

/// A slot without a ready pod leads to the other pods, because clients can have cached its address.
fn slot_export(
    headless: &LocalExport,
    name: &ServiceName,
    slots: &Slots,
    slot: usize,
) -> Option<LocalExport> {
    let is_own = |backend: &LocalEndpoint| slots.of_address(backend.address.ip()) == Some(slot);
    let mut backends = headless.backends.iter().chain(&headless.udp_backends);
    let has_ready_pod = backends.any(|backend| backend.ready && is_own(backend));

    pod_export(headless, name.clone(), |backend| {
        let is_used = backend.hostname.is_none() && (is_own(backend) || !has_ready_pod);
        is_used.then(|| backend.clone())
    })
}

/// The export with the backends that `select` returns; `None` if there are none.
fn pod_export(
    headless: &LocalExport,
    name: ServiceName,
    select: impl Fn(&LocalEndpoint) -> Option<LocalEndpoint>,
) -> Option<LocalExport> {
    let mut backends: Vec<_> = headless.backends.iter().filter_map(&select).collect();
    let mut udp_backends: Vec<_> = headless.udp_backends.iter().filter_map(&select).collect();
    let localities = localities(backends.iter().chain(&udp_backends));
    if localities.is_empty() {
        return None;
    }

    let parent = headless.export.as_ref();
    let export = Export {
        service: ServiceId {
            namespace: parent.service.namespace.clone(),
            name,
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
fn member_name(headless: &Export, hostname: &str) -> Option<ServiceName> {
    export_name(headless, hostname, hostname)
}

/// `pod--<hash>`, as [`ServiceName::is_of_unnamed_pods`] expects. The first slot has the name of the
/// export that all pods share in release 0.4, so its address outlasts an upgrade.
fn slot_name(headless: &Export, slot: usize) -> Option<ServiceName> {
    if slot == 0 {
        export_name(headless, "", "")
    } else {
        export_name(headless, "", &format!("slot {slot}"))
    }
}

fn export_name(headless: &Export, hostname: &str, key: &str) -> Option<ServiceName> {
    let hash = stable_hash(&[
        headless.cluster.as_str(),
        headless.service.name.as_str(),
        key,
    ]);

    format!("pod-{hostname:.MAX_HOSTNAME$}-{:012x}", hash >> 16)
        .parse()
        .ok()
}
