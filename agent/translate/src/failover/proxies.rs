//! Sidecars, node proxies and ingress gateways connect to other clusters themselves. The backend of
//! a guarded port has the endpoints of other clusters only for the clients that the guard admits.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_ir::memo::{Derived, Memo};
use agent_ir::{DataPlaneMode, GatewayMembers, Workload, Workloads};
use federation_model::ServiceId;
use federation_model::export::Protocol;

use super::{Guards, ServiceGuard};
use crate::ingress::NamespaceLabels;

pub(crate) type Ports = BTreeSet<ServicePortId>;

/// The guards that can deny a proxy. Clones are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ProxyGuards {
    /// The ports with such a guard.
    pub(crate) ports: Arc<Ports>,
    guards: Guards,
    namespaces: NamespaceLabels,
}

/// Follows the guards.
#[derive(Debug, Default)]
pub(crate) struct ProxyTable {
    pub(crate) current: ProxyGuards,
    guards: Derived<Guards, ServiceId, Arc<ServiceGuard>>,
    ports: Memo<Guards, Ports>,
}

impl ProxyTable {
    pub(super) fn set(&mut self, guards: &Guards, namespaces: &NamespaceLabels) {
        let guards = self.guards.update(guards, |id, guard| {
            guarded_ports(id, guard).next()?;
            Some((id.clone(), Arc::clone(guard)))
        });
        let ports = self.ports.get(guards.clone(), |guards| {
            let ports = guards.iter().flat_map(|(id, it)| guarded_ports(id, it));
            ports.collect()
        });

        // Each change of these inputs evaluates all pods again.
        let namespaces = if guards.is_empty() {
            NamespaceLabels::new()
        } else {
            namespaces.clone()
        };
        self.current = ProxyGuards {
            ports,
            guards,
            namespaces,
        };
    }
}

fn guarded_ports(id: &ServiceId, guard: &ServiceGuard) -> impl Iterator<Item = ServicePortId> {
    let ports = guard.ports.iter();
    let ports = ports.filter(|((_, it), port)| *it == Protocol::Tcp && port.restricts_proxies());
    ports.map(|((port, _), _)| ServicePortId {
        service: id.clone(),
        port: *port,
    })
}

pub(super) fn connects_itself(pod: &Workload) -> bool {
    pod.mode.has_proxy() || pod.mode == DataPlaneMode::Gateway
}

impl ProxyGuards {
    /// The guarded ports at which a pod may reach other clusters.
    pub(crate) fn admitted_ports(&self, pod: &Workload) -> Ports {
        let admits = |id: &&ServicePortId| {
            let guard = self.guards.get(&id.service);
            let port = guard.and_then(|guard| guard.ports.get(&(id.port, Protocol::Tcp)));
            port.is_some_and(|port| port.admits_proxy(pod, &self.namespaces))
        };
        self.ports.iter().filter(admits).cloned().collect()
    }

    /// The same for all running Envoys of an ingress gateway, which share their backends.
    pub(crate) fn admitted_ports_of(&self, members: &GatewayMembers, all: &Workloads) -> Ports {
        if self.ports.is_empty() {
            return Ports::new();
        }

        let mut pods = Vec::new();
        match members {
            GatewayMembers::Pods(keys) => pods.extend(keys.iter().filter_map(|key| all.get(key))),
            GatewayMembers::Account(key) => {
                if let Some((namespace, account)) = key.split_once('/')
                    && let Ok(namespace) = namespace.parse()
                {
                    let own = all.in_namespace(&namespace);
                    pods.extend(own.filter(|pod| pod.service_account == account));
                }
            }
        }

        let running = pods.into_iter().filter(|pod| !pod.addresses.is_empty());
        let admitted = running.map(|pod| self.admitted_ports(pod));
        admitted
            .reduce(|first, second| &first & &second)
            .unwrap_or_default()
    }
}
