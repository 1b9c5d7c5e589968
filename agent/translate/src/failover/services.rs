//! The Services that can fail over, each with its pods. Policies select pods by their labels, and
//! the pods are gone when a Service fails over, so the agent remembers the last ones.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_exports::local::{ExportRole, LocalExports};
use agent_ir::{NamedPort, Workload, Workloads};
use agent_objects::{PodPort, ServiceExport};
use agent_policy::matches_labels;
use federation_model::export::Protocol;
use federation_model::{AppProtocol, IpFamily, Namespace, ServiceId, SharedMap};
use serde::{Deserialize, Serialize};

use super::FailoverInput;
use crate::MeshSettings;
use crate::cluster::{MeshPort, MeshService, Services, TargetPort};

/// The pods that each Service has, or had last.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastPods(SharedMap<ServiceId, Arc<Vec<PodClass>>>);

/// Pods that no policy can tell apart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct PodClass {
    pub(super) namespace: Namespace,
    pub(super) labels: Arc<BTreeMap<String, String>>,
    /// Whether a sidecar or a node proxy enforces their policies.
    pub(super) has_proxy: bool,
    named_ports: BTreeSet<NamedPort>,
    /// Those of the first pod. They stand for the pod network in egress rules.
    pub(super) addresses: Vec<IpAddr>,
}

pub(super) type LocalServices = SharedMap<ServiceId, Arc<LocalService>>;

/// A Service without its endpoints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalService {
    pub(super) ports: Vec<LocalPort>,
    /// That of its first cluster IP.
    pub(super) family: IpFamily,
    /// At least one class.
    pub(super) pods: Arc<Vec<PodClass>>,
    /// If false, `pods` has only the labels of the selector.
    pub(super) has_all_labels: bool,
    /// Whether clients without a proxy fail over under its own name.
    pub(super) has_failover_slice: bool,
    pub(super) is_exported: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalPort {
    pub(super) port: NonZeroU16,
    pub(super) protocol: Protocol,
    pub(super) app: AppProtocol,
    target: TargetPort,
}

impl LastPods {
    /// Forgets the Services for which `keep` is false.
    pub fn retain(&mut self, keep: impl Fn(&ServiceId) -> bool) {
        self.0.retain(|id, _| keep(id));
    }
}

impl PodClass {
    fn new(pod: &Workload) -> Self {
        let network = pod.network.as_ref();
        Self {
            namespace: pod.namespace.clone(),
            labels: Arc::clone(&pod.labels),
            has_proxy: pod.mode.has_proxy() || pod.mode.is_ambient(),
            named_ports: network.map(|it| it.named_ports.clone()).unwrap_or_default(),
            addresses: Vec::new(),
        }
    }

    /// The port of these pods to which a port of their Service leads.
    pub(super) fn port<'a>(&'a self, port: &'a LocalPort) -> PodPort<'a> {
        let named = || (self.named_ports.iter()).filter(|it| it.protocol == port.protocol);

        let mut names = Vec::new();
        let number = match &port.target {
            TargetPort::Number(number) => Some(*number),
            TargetPort::Name(name) => {
                names.push(name.as_str());
                named().find(|it| it.name == *name).map(|it| it.number)
            }
        };

        let with_number = named().filter(|it| Some(it.number) == number);
        names.extend(with_number.map(|it| it.name.as_str()));
        PodPort {
            protocol: port.protocol,
            number,
            names,
        }
    }
}

/// Follows the Services whose spec, export or pods can have changed.
#[derive(Debug, Default)]
pub(super) struct ServiceTable {
    services: Services,
    resources: SharedMap<ServiceId, Arc<ServiceExport>>,
    exports: LocalExports,
    workloads: Workloads,
    table: LocalServices,
}

impl ServiceTable {
    pub(super) fn update(
        &mut self,
        input: FailoverInput<'_>,
        workloads: &Workloads,
        settings: &MeshSettings,
        last_pods: &mut LastPods,
    ) -> LocalServices {
        for id in &self.stale_services(input, workloads) {
            let service = local_service(id, input, workloads, settings, last_pods);
            self.table.set(id, service.map(Arc::new));
        }
        self.table.clone()
    }

    fn stale_services(
        &mut self,
        input: FailoverInput<'_>,
        workloads: &Workloads,
    ) -> BTreeSet<ServiceId> {
        let services = &input.mesh.services;
        let resources = &input.source.objects.exports;
        let mut stale = BTreeSet::new();

        let before = replace(&mut self.services, services.clone());
        stale.extend(services.changed_keys(&before).cloned());
        let before = replace(&mut self.resources, resources.clone());
        stale.extend(resources.changed_keys(&before).cloned());
        let before = replace(&mut self.exports, input.exports.clone());
        stale.extend(input.exports.changed_keys(&before).cloned());

        let before = replace(&mut self.workloads, workloads.clone());
        let changes = workloads.by_key().changes(before.by_key());
        let pods = changes.flat_map(|change| change.values());
        for namespace in BTreeSet::from_iter(pods.map(|pod| &pod.namespace)) {
            let own = services.group(|id| id.namespace.cmp(namespace));
            stale.extend(own.map(|(id, _)| id.clone()));
        }
        stale
    }
}

/// `None` if no name of the Service leads to both local pods and other clusters.
fn local_service(
    id: &ServiceId,
    input: FailoverInput<'_>,
    workloads: &Workloads,
    settings: &MeshSettings,
    last_pods: &mut LastPods,
) -> Option<LocalService> {
    let service = input.mesh.services.get(id)?;
    let is_exported = input.source.objects.exports.contains_key(id);
    let fails_over_for_proxies =
        settings.cluster_local_failover && !settings.semantics.security().merges_services_by_name;
    let can_fail_over = is_exported || service.has_failover_label || fails_over_for_proxies;
    let family = IpFamily::of(*service.addresses.first()?);
    if !can_fail_over {
        return None;
    }

    remember_pods(id, service, workloads, last_pods);
    let is_selected = |pods: &PodClass| matches_labels(&service.selector, &pods.labels);
    let known = last_pods.0.get(id).filter(|it| it.iter().all(is_selected));

    let pods = match known {
        Some(pods) => Arc::clone(pods),
        // It stands for an import, or for something outside the cluster.
        None if service.selector.is_empty() => return None,
        None => Arc::new(vec![PodClass {
            namespace: id.namespace.clone(),
            labels: service.selector.clone().into(),
            has_proxy: settings.has_proxies(),
            named_ports: BTreeSet::new(),
            addresses: Vec::new(),
        }]),
    };

    // See `Obstacle::ManualFailover`.
    let is_manual = (input.exports.get(id)).is_some_and(|own| own.role != ExportRole::Automatic);
    let is_excluded = is_manual && !service.selector.is_empty();

    let tcp = service.ports.iter().map(|port| (port, Protocol::Tcp));
    let udp = service.udp.iter().map(|port| (port, Protocol::Udp));
    let ports = tcp.chain(udp).map(|(port, protocol)| LocalPort {
        port: port.port,
        protocol,
        app: port.app,
        target: target_port(service, port, protocol),
    });

    Some(LocalService {
        ports: ports.collect(),
        family,
        pods,
        has_all_labels: known.is_some(),
        has_failover_slice: service.has_failover_label && !is_excluded,
        is_exported,
    })
}

/// Kubernetes ignores the `targetPort` of a Service without a selector.
fn target_port(service: &MeshService, port: &MeshPort, protocol: Protocol) -> TargetPort {
    let endpoint = port.endpoints.iter().chain(&port.unready).next();
    match (endpoint, service.target_ports.get(&(port.port, protocol))) {
        (Some(endpoint), _) if service.selector.is_empty() => TargetPort::Number(endpoint.port()),
        (_, Some(target)) => target.clone(),
        (_, None) => TargetPort::Number(port.port.get()),
    }
}

/// Stores the present pods of a Service, if it has any.
fn remember_pods(
    id: &ServiceId,
    service: &MeshService,
    workloads: &Workloads,
    last_pods: &mut LastPods,
) {
    // An endpoint outlasts the labels of its pod, and its address can go to another pod.
    let is_selected = |pod: &&Arc<Workload>| {
        service.selector.is_empty()
            || (pod.namespace == id.namespace && matches_labels(&service.selector, &pod.labels))
    };
    let pods = service.endpoint_addresses().flat_map(|address| {
        let all = workloads.all_at(address).iter();
        all.filter(is_selected)
    });

    let mut classes = BTreeMap::new();
    for pod in pods {
        classes.entry(PodClass::new(pod)).or_insert(&pod.addresses);
    }
    if classes.is_empty() {
        return;
    }

    // A class keeps its addresses, so that a replaced pod changes nothing on disk.
    let before = last_pods.0.get(id).cloned().unwrap_or_default();
    for pods in before.iter() {
        let class = PodClass {
            addresses: Vec::new(),
            ..pods.clone()
        };
        classes.entry(class).and_modify(|it| *it = &pods.addresses);
    }

    let classes = classes.into_iter().map(|(class, addresses)| PodClass {
        addresses: addresses.clone(),
        ..class
    });
    last_pods.0.set(id, Some(Arc::new(classes.collect())));
}
