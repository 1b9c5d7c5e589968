//! The pods that Istio Gateways can select.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_inject::gateway::{DeclaredGateway, Exposure, GatewayPods, resource_name};
use agent_ir::GatewayMembers;
use agent_objects::{IstioGateway, LocalObjects, ObjectKey};
use agent_policy::{GatewayTarget, GatewayTopology, gateway_labels, matches_labels};
use federation_model::Namespace;

use crate::MeshSettings;
use crate::cluster::{MeshObjects, MeshPod};
use crate::ingress::deployment::{self, PlannedGateway};

/// Labels that differ between the pods of one workload.
const REVISION_LABELS: [&str; 3] =
    ["pod-template-hash", "controller-revision-hash", "pod-template-generation"];

/// Gateway pods with the same configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct GatewayWorkload {
    /// Their namespace, and a name such as `app=istio-ingressgateway` that no Kubernetes object can have.
    pub(super) key: ObjectKey,
    /// Without listeners.
    pub(super) planned: PlannedGateway,
    /// Set if the pods exist only for Gateways with exactly this selector.
    pub(super) selector: Option<String>,
    /// Whether they may have the Secrets of other namespaces, because the agent runs them in a root namespace.
    pub(super) is_shared: bool,
    /// The port of a server is that of a Service. These are the ports of the pods behind them.
    pub(super) target_ports: BTreeMap<NonZeroU16, NonZeroU16>,
    pub(super) topology: GatewayTopology,
}

impl GatewayWorkload {
    /// The Gateways that select it.
    pub(super) fn gateways<'a>(
        &self,
        objects: &'a LocalObjects,
    ) -> impl Iterator<Item = (&'a ObjectKey, &'a Arc<IstioGateway>)> {
        objects.istio_gateways.iter().filter(|(_, gateway)| match &self.selector {
            Some(selector) => *selector == gateway_labels(&gateway.selector),
            None => matches_labels(&gateway.selector, self.planned.target.labels()),
        })
    }

    pub(super) fn target_port(&self, port: NonZeroU16) -> NonZeroU16 {
        self.target_ports.get(&port).copied().unwrap_or(port)
    }
}

/// The pods of users, and those that the agent runs: with Istio's semantics the declared ones, otherwise some for each selector.
pub fn workloads(
    objects: &LocalObjects,
    mesh: &MeshObjects,
    settings: &MeshSettings,
    system: &Namespace,
) -> Vec<GatewayWorkload> {
    let mut all = of_users(mesh, &settings.ingress);
    let managed: Vec<_> = if settings.semantics.is_istio() {
        settings.ingress.gateways.iter().map(|gateway| declared(gateway, settings)).collect()
    } else {
        let selectors: BTreeSet<_> =
            objects.istio_gateways.values().map(|gateway| gateway_labels(&gateway.selector)).collect();
        selectors
            .into_iter()
            .filter(|selector| !selector.is_empty())
            .map(|selector| for_selector(selector, system, &settings.ingress))
            .collect()
    };
    for workload in managed {
        if workload.gateways(objects).next().is_some() && !all.iter().any(|other| other.key == workload.key) {
            all.push(workload);
        }
    }
    all
}

fn for_selector(selector: String, system: &Namespace, exposure: &Exposure) -> GatewayWorkload {
    let key = ObjectKey { namespace: system.as_str().into(), name: selector.as_str().into() };
    let pods = deployment::pods(&key, resource_name(&selector), exposure);
    GatewayWorkload {
        key,
        planned: PlannedGateway::managed(pods, GatewayTarget::new(&selector, BTreeMap::new())),
        selector: Some(selector),
        is_shared: true,
        target_ports: BTreeMap::new(),
        topology: deployment::topology(exposure.topology, exposure),
    }
}

fn declared(gateway: &DeclaredGateway, MeshSettings { ingress, root, .. }: &MeshSettings) -> GatewayWorkload {
    let (key, target_ports) = (key(&gateway.namespace, gateway.name.as_str()), ingress.ports_of(gateway));
    let mut labels = gateway.labels.clone();
    labels.entry("app".to_owned()).or_insert_with(|| gateway.name.to_string());
    let pods = GatewayPods {
        account: format!("{}-service-account", gateway.name),
        labels: labels.clone(),
        declared_ports: Some(target_ports.clone()),
        parameters: gateway.parameters.clone(),
        ..deployment::pods(&key, gateway.name.to_string(), ingress)
    };
    GatewayWorkload {
        planned: PlannedGateway::managed(pods, GatewayTarget::with_labels(labels)),
        selector: None,
        is_shared: root.contains(&key.namespace),
        topology: deployment::topology(gateway.topology, ingress),
        target_ports,
        key,
    }
}

fn of_users(mesh: &MeshObjects, exposure: &Exposure) -> Vec<GatewayWorkload> {
    let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (key, pod) in &mesh.pods_without_sidecar {
        let Some(topology) = pod.gateway else { continue };
        let mut labels = pod.labels.as_ref().clone();
        labels.retain(|name, _| !REVISION_LABELS.contains(&name.as_str()));
        groups
            .entry((&pod.namespace, &pod.workload.name, labels, topology))
            .or_default()
            .push((key, pod.as_ref()));
    }
    let mut versions = BTreeMap::new();
    let workloads = groups.into_iter().map(|((namespace, name, labels, topology), pods)| {
        // During a rollout, the pods of a Deployment can differ.
        let name = match *versions.entry((namespace, name)).and_modify(|count| *count += 1).or_insert(1) {
            1 => name.clone(),
            version => format!("{name}_{version}"),
        };
        let members = GatewayMembers::Pods(pods.iter().map(|(key, _)| key.to_string()).collect());
        GatewayWorkload {
            key: key(namespace, &name),
            planned: PlannedGateway::new(name, members, GatewayTarget::with_labels(labels)),
            selector: None,
            is_shared: false,
            target_ports: target_ports(mesh, namespace, &pods),
            topology: deployment::topology(topology, exposure),
        }
    });
    workloads.collect()
}

/// The ports of the Services that have one of the pods. For the same port, the first Service by name applies.
fn target_ports(
    mesh: &MeshObjects,
    namespace: &Namespace,
    pods: &[(&ObjectKey, &MeshPod)],
) -> BTreeMap<NonZeroU16, NonZeroU16> {
    let addresses: BTreeSet<_> = pods.iter().flat_map(|(_, pod)| &pod.addresses).collect();
    let ports = mesh
        .services
        .iter()
        .rev()
        .filter(|(id, _)| id.namespace == *namespace)
        .flat_map(|(_, service)| &service.ports);
    let served = ports.filter_map(|port| {
        let endpoint =
            port.endpoints.iter().chain(&port.unready).find(|endpoint| addresses.contains(&endpoint.ip()))?;
        Some((port.port, endpoint.port().try_into().ok()?))
    });
    served.collect()
}

fn key(namespace: &Namespace, deployment: &str) -> ObjectKey {
    ObjectKey { namespace: namespace.as_str().into(), name: format!("app={deployment}").into() }
}
