//! Lists the endpoints of exports, and gives each the mTLS mode of its pod.
//!
//! Clients accept the identities of the east-west gateways and of all sidecars, also of pods that
//! are not ready yet. So they know an identity before they reach it, and a rollout that adds or
//! removes sidecars needs no delay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::endpoint_selector::Tag;
use agent_ir::memo::MemoTable;
use agent_ir::waypoint::ROUTABLE_LABEL;
use agent_ir::{DataPlaneMode, Workload, Workloads};
use federation_model::endpoint_list::{
    EndpointClass, EndpointId, EndpointList, ListedEndpoint, MAX_ENDPOINT_LABELS,
    MAX_LISTED_ENDPOINTS,
};
use federation_model::export::{MAX_LABEL_VALUE, MAX_NAMES, MAX_QUALIFIED_NAME};
use federation_model::{Export, ExportKind, MtlsMode, ServiceId, SpiffeId, TrustDomain};

use crate::local::{LocalEndpoint, LocalExport, LocalView};

/// Maximum size of a list in memory. It leaves room for the rest of an export in a message.
const MAX_LIST_BYTES: usize = 1024 * 1024;

/// The pod or virtual machine of each local endpoint, if it is known.
type Pods = Vec<Option<Arc<Workload>>>;

/// Completes successive views. Unchanged exports keep their pointer.
#[derive(Debug, Default)]
pub struct EndpointLister {
    /// Whether all east-west gateways of this cluster keep the idle HTTP/1.1 connections of Envoys.
    pub gateways_keep_connections: bool,
    /// The exports whose policies treat no waypoint of another cluster better than its clients.
    pub open_to_waypoints: BTreeSet<ServiceId>,
    listed: MemoTable<ServiceId, (Arc<LocalExport>, Pods, Traits), LocalExport>,
}

/// The fields of [`EndpointLister`] for one export.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Traits {
    gateways_keep_connections: bool,
    is_open_to_waypoints: bool,
}

impl EndpointLister {
    /// Adds the lists and mTLS modes to the exports.
    pub fn apply(&mut self, view: &mut LocalView, domain: &TrustDomain, workloads: &Workloads) {
        let pod = |backend: &LocalEndpoint| workloads.at(backend.address.ip()).cloned();
        let with_vip = view
            .exports
            .iter()
            .filter(|(_, own)| own.export.kind == ExportKind::ClusterSetIp);

        let inputs = with_vip.map(|(id, own)| {
            let traits = Traits {
                gateways_keep_connections: self.gateways_keep_connections,
                is_open_to_waypoints: self.open_to_waypoints.contains(id),
            };

            (
                id.clone(),
                (
                    Arc::clone(own),
                    own.backends.iter().map(pod).collect(),
                    traits,
                ),
            )
        });

        let listed = self.listed.update(inputs, |_, (own, pods, traits)| {
            with_list(own, pods, domain, *traits)
        });

        view.exports.extend(
            listed
                .into_iter()
                .map(|(id, own)| (id.clone(), Arc::clone(own))),
        );
    }
}

/// Keeps the lists and mTLS modes that the cluster has `published`, while its pods are not known.
pub fn keep_published<'a>(
    view: &mut LocalView,
    published: impl Fn(&ServiceId) -> Option<&'a Export>,
) {
    for (id, own) in view
        .exports
        .iter_mut()
        .filter(|(_, own)| own.export.kind == ExportKind::ClusterSetIp)
    {
        let Some(last) = published(id) else { continue };
        let own = Arc::make_mut(own);
        let export = Arc::make_mut(&mut own.export);
        export.endpoint_list.clone_from(&last.endpoint_list);

        let listed =
            |backend: &LocalEndpoint| last.endpoint_list.as_ref()?.endpoints().get(&backend.id);
        for backend in &own.backends {
            if listed(backend).is_some_and(|it| it.class.is_subset_only(backend.port)) {
                own.subset_only.insert((backend.port, backend.address));
            }
        }

        if own.is_mtls_automatic {
            export.mtls = last.mtls.clone();
            let identity = |backend: &LocalEndpoint| {
                Some((backend.address, listed(backend)?.class.identity.clone()?))
            };
            own.sidecars = own.backends.iter().filter_map(identity).collect();
            own.has_pod_with_proxy = !own.sidecars.is_empty();

            own.gateways_forward = last.mtls.is_end_to_end()
                && own
                    .backends
                    .iter()
                    .filter_map(listed)
                    .all(|endpoint| endpoint.class.identity.is_some());
        }
    }
}

fn with_list(own: &LocalExport, pods: &Pods, domain: &TrustDomain, traits: Traits) -> LocalExport {
    let mut own = own.clone();
    let sidecars = own.backends.iter().zip(pods).filter_map(|(backend, pod)| {
        Some((
            backend.address,
            pod.as_ref()?.mtls_identity(backend.address.port())?.clone(),
        ))
    });

    let sidecars: BTreeMap<SocketAddr, SpiffeId> = sidecars.collect();
    own.has_pod_with_proxy = !sidecars.is_empty();

    let identities: BTreeSet<SpiffeId> = sidecars
        .values()
        .cloned()
        .chain(SpiffeId::gateway(domain))
        .collect();

    if own.is_mtls_automatic && (2..=MAX_NAMES).contains(&identities.len()) {
        // Pods that are not ready count if there are no others.
        let is_serving = own.backends.iter().any(|backend| backend.ready);
        let mut counted = own
            .backends
            .iter()
            .filter(|backend| backend.ready == is_serving);
        own.gateways_forward = counted.all(|backend| sidecars.contains_key(&backend.address));
        own.sidecars = sidecars;
        Arc::make_mut(&mut own.export).mtls = MtlsMode::EndToEnd { identities };
    }

    Arc::make_mut(&mut own.export).endpoint_list = list(&own, pods, traits);
    own
}

/// `None` if the list would exceed its limits, or no other cluster would get it.
fn list(own: &LocalExport, pods: &Pods, traits: Traits) -> Option<EndpointList> {
    if !own.export.visible_to_other_clusters() {
        return None;
    }

    let mut by_id: BTreeMap<EndpointId, Vec<(&LocalEndpoint, Option<&Workload>)>> = BTreeMap::new();
    for (backend, pod) in own.backends.iter().zip(pods) {
        by_id
            .entry(backend.id)
            .or_default()
            .push((backend, pod.as_deref()));
    }

    if by_id.len() > MAX_LISTED_ENDPOINTS {
        return None;
    }

    let endpoints = by_id.into_iter().filter_map(|(id, ports)| {
        let (best, pod) = ports.iter().min_by_key(|(backend, _)| backend.state)?;
        let mut class = EndpointClass {
            identity: ports
                .iter()
                .find_map(|(backend, _)| own.sidecars.get(&backend.address))
                .cloned(),
            labels: listed_labels(own, *pod),
            ports: ports.iter().map(|(backend, _)| backend.port).collect(),
        };

        let subset_only = ports.iter().filter(|(it, _)| own.is_subset_only(it));
        class.set_subset_only(&subset_only.map(|(backend, _)| backend.port).collect());
        class.set_keeps_connections(
            traits.gateways_keep_connections
                && ports
                    .iter()
                    .all(|(backend, pod)| has_http_proxy(own, backend, *pod)),
        );

        let is_forwarded = ports
            .iter()
            .all(|(backend, _)| own.sidecars.contains_key(&backend.address));

        if let Some(value) = routable_label(*pod, is_forwarded, traits)
            && class.labels.len() < MAX_ENDPOINT_LABELS
        {
            class.labels.insert(ROUTABLE_LABEL.to_owned(), value);
        }

        let LocalEndpoint {
            state,
            zone,
            hostname,
            ..
        } = (*best).clone();

        Some((
            id,
            ListedEndpoint {
                state,
                zone,
                hostname,
                class: class.into(),
            },
        ))
    });

    Some(endpoints.collect::<EndpointList>())
        .filter(|list| list.estimated_bytes() <= MAX_LIST_BYTES)
}

/// Whether a sidecar or a gateway terminates mTLS for a backend. A node proxy or an unknown proxy
/// forwards each close of the application.
fn has_http_proxy(own: &LocalExport, backend: &LocalEndpoint, pod: Option<&Workload>) -> bool {
    if own.sidecars.contains_key(&backend.address) {
        pod.is_some_and(|pod| !pod.mode.is_ambient())
    } else {
        !own.gateways_forward
    }
}

/// The value of [`ROUTABLE_LABEL`]. `is_forwarded`: the gateways forward mTLS to all ports of the
/// pod.
fn routable_label(pod: Option<&Workload>, is_forwarded: bool, traits: Traits) -> Option<String> {
    match pod {
        // A node proxy checks each client. For a substitute with another identity, the gateway
        // would terminate mTLS instead.
        Some(pod) if pod.mode == DataPlaneMode::Ambient && is_forwarded => {
            Some(format!("{:08x}", Tag::of_identity(Some(&pod.id)).0))
        }
        Some(pod) if pod.mode == DataPlaneMode::Gateway => None,
        _ => traits.is_open_to_waypoints.then(|| "true".to_owned()),
    }
}

fn listed_labels(own: &LocalExport, pod: Option<&Workload>) -> BTreeMap<String, String> {
    let labels = pod
        .iter()
        .flat_map(|pod| pod.labels.iter())
        .filter(|(key, value)| {
            let is_valid =
                (1..=MAX_QUALIFIED_NAME).contains(&key.len()) && value.len() <= MAX_LABEL_VALUE;
            is_valid
                && *key != ROUTABLE_LABEL
                && own
                    .listed_labels
                    .as_ref()
                    .is_none_or(|listed| listed.contains(*key))
        });

    labels
        .take(MAX_ENDPOINT_LABELS)
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

#[cfg(test)]
mod tests;
