//! All Services and pods, for policies, the owners of addresses, and proxies. Also routes, for
//! their status.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use agent_inject::ProxyUser;
use agent_objects::{ObjectKey, Resource, RouteObject};
use agent_translate::cluster::{MeshObjects, MeshPod, MeshService};
use federation_model::{Namespace, ServiceId, Zone};
use ipnet::IpNet;

use super::local::LocalIndex;

/// Follows the objects of the other indexes. Without proxies it has no routes and no nodes.
#[derive(Debug, Default)]
pub(in crate::source) struct MeshIndex {
    has_proxies: bool,
    cluster_ips: HashMap<ServiceId, Vec<IpAddr>>,
    with_failover_label: BTreeSet<ServiceId>,
    objects: MeshObjects,
    /// Services that changed since the last [`update`](Self::update).
    changed_services: BTreeSet<ServiceId>,
    /// Whether pods, namespaces or routes changed.
    objects_changed: bool,
}

impl MeshIndex {
    pub(super) fn new(has_proxies: bool) -> Self {
        Self {
            has_proxies,
            // An empty cluster is published too.
            objects_changed: true,
            ..Self::default()
        }
    }

    pub(in crate::source) fn has_proxies(&self) -> bool {
        self.has_proxies
    }

    /// Sets the cluster IPs of a Service; `None` for a deleted one.
    pub(in crate::source) fn set_service(
        &mut self,
        id: &ServiceId,
        cluster_ips: Option<Vec<IpAddr>>,
    ) {
        match cluster_ips {
            Some(cluster_ips) => drop(self.cluster_ips.insert(id.clone(), cluster_ips)),
            None => drop(self.cluster_ips.remove(id)),
        }
        self.endpoints_changed(id);
    }

    /// Sets the cluster IPs of a derived Service; `None` for a deleted one.
    pub(in crate::source) fn set_derived(
        &mut self,
        id: &ServiceId,
        cluster_ips: Option<&Vec<IpAddr>>,
    ) {
        self.objects_changed |= self.objects.derived_services.set(id, cluster_ips.cloned());
    }

    pub(super) fn set_failover_label(&mut self, id: &ServiceId, has_label: bool) {
        let has_changed = if has_label {
            self.with_failover_label.insert(id.clone())
        } else {
            self.with_failover_label.remove(id)
        };

        if has_changed {
            self.endpoints_changed(id);
        }
    }

    /// Records that the Service or its endpoints changed.
    pub(in crate::source) fn endpoints_changed(&mut self, id: &ServiceId) {
        self.changed_services.insert(id.clone());
    }

    /// Sets the labels of a namespace; `None` for a deleted one.
    pub(in crate::source) fn set_namespace(
        &mut self,
        name: &Namespace,
        labels: Option<BTreeMap<String, String>>,
    ) {
        self.objects_changed |= self.objects.namespaces.set(name, labels.map(Arc::new));
    }

    pub(in crate::source) fn set_proxy_user(&mut self, name: &Namespace, user: Option<ProxyUser>) {
        if self.has_proxies {
            self.objects_changed |= self.objects.proxy_users.set(name, user);
        }
    }

    pub(in crate::source) fn set_zone(&mut self, node: &Arc<str>, zone: Option<Zone>) {
        if self.has_proxies {
            self.objects_changed |= self.objects.zones.set(node, zone.map(Arc::new));
        }
    }

    pub(in crate::source) fn set_pod_ranges(
        &mut self,
        node: &Arc<str>,
        ranges: Option<Vec<IpNet>>,
    ) {
        if self.has_proxies {
            self.objects_changed |= self.objects.pod_ranges.set(node, ranges);
        }
    }

    pub(in crate::source) fn set_pod(&mut self, key: ObjectKey, pod: MeshPod, has_sidecar: bool) {
        let MeshObjects {
            pods,
            pods_without_sidecar,
            ..
        } = &mut self.objects;

        // A sidecar from an earlier installation gets no configuration, and enforces nothing.
        let (own, other) = if has_sidecar && self.has_proxies {
            (pods, pods_without_sidecar)
        } else {
            (pods_without_sidecar, pods)
        };
        self.objects_changed |= other.remove(&key).is_some() | own.set(&key, Some(Arc::new(pod)));
    }

    pub(in crate::source) fn remove_pod(&mut self, key: &ObjectKey) {
        let MeshObjects {
            pods,
            pods_without_sidecar,
            ..
        } = &mut self.objects;

        self.objects_changed |= pods
            .remove(key)
            .or_else(|| pods_without_sidecar.remove(key))
            .is_some();
    }

    pub(in crate::source) fn pods(&self) -> usize {
        self.objects.pods.len() + self.objects.pods_without_sidecar.len()
    }

    pub(in crate::source) fn pod_keys(&self) -> impl Iterator<Item = &ObjectKey> {
        self.objects
            .pods
            .keys()
            .chain(self.objects.pods_without_sidecar.keys())
    }

    /// Sets what the status of a route depends on; `None` for a route that needs no status, and for
    /// other objects.
    pub(super) fn set_route(
        &mut self,
        kind: &'static Resource,
        key: &ObjectKey,
        route: Option<Box<RouteObject>>,
    ) {
        if self.has_proxies {
            self.objects_changed |= self
                .objects
                .routes
                .set(&(kind, key.clone()), route.map(Arc::from));
        }
    }

    pub(super) fn route_keys(&self, kind: &Resource) -> impl Iterator<Item = ObjectKey> {
        let routes = self
            .objects
            .routes
            .keys()
            .filter(move |(other, _)| *other == kind);
        routes.map(|(_, key)| key.clone())
    }

    /// Applies the changes. Returns the objects if they differ from the last ones.
    pub(in crate::source) fn update(&mut self, local: &LocalIndex) -> Option<MeshObjects> {
        let mut changed = std::mem::take(&mut self.objects_changed);
        for id in std::mem::take(&mut self.changed_services) {
            let service = self.cluster_ips.get(&id).and_then(|cluster_ips| {
                let (service, slices) = local.service_with_slices(&id)?;
                Some(MeshService::new(&service, cluster_ips.clone(), &slices))
            });

            let service = match service {
                None | Some(Ok(None)) => None,
                Some(Ok(Some(service))) => Some(Arc::new(MeshService {
                    has_failover_label: self.with_failover_label.contains(&id),
                    ..service
                })),
                Some(Err(error)) => {
                    tracing::warn!(service = %id, %error, "keeping the last valid state of a Service");
                    continue;
                }
            };

            changed |= self.objects.services.set(&id, service);
        }

        changed.then(|| self.objects.clone())
    }
}
