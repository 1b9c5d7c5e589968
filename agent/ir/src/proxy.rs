//! Finds an Envoy in the IR, and selects the resources that apply to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_policy::envoy_filter::Patch;
use agent_policy::telemetry::{Mode, Signals};
use agent_policy::{Client, ConnectionChecks, GatewayTarget};
use federation_model::{AppProtocol, Namespace};

use crate::waypoint::Waypoint;
use crate::{ClientView, GatewayMembers, IngressGateway, Ir, TargetPorts, Workload, WorkloadClass};

/// An Envoy in one version of the IR.
#[derive(Debug, Clone, Copy)]
pub struct Proxy<'a> {
    /// That version.
    pub ir: &'a Ir,
    /// The namespace of its service account. Without one, it has no certificate and no policies.
    pub namespace: Option<&'a Namespace>,
    /// What it works for.
    pub role: Role<'a>,
}

/// What an Envoy works for.
#[derive(Debug, Clone, Copy)]
pub enum Role<'a> {
    /// A pod. `None` while the agent does not know the pod.
    Sidecar(Option<&'a Arc<Workload>>),
    /// The ingress gateway with this Deployment. `None` without a Gateway.
    Ingress(Option<(&'a String, &'a Arc<IngressGateway>)>),
    /// The waypoint with this Gateway.
    Waypoint(&'a (Namespace, String), &'a Waypoint),
    /// A workload that a user runs it for, with its labels if they are known.
    Standalone(Option<&'a Arc<BTreeMap<String, String>>>),
}

impl Ir {
    /// The role of the sidecar in the pod `namespace/name`.
    pub fn sidecar_role(&self, pod: &str, account: &str) -> Role<'_> {
        let is_member = |pod: &Workload| pod.mode.has_proxy() || pod.mode.is_ambient();
        Role::Sidecar(
            self.workloads
                .get(pod)
                .filter(|pod| is_member(pod) && pod.service_account == account),
        )
    }

    /// The role of the gateway in the pod `namespace/name`. A Gateway that selects the pod precedes
    /// one that owns the service account.
    pub fn gateway_role(&self, pod: &str, namespace: &str, account: &str) -> Role<'_> {
        let mut waypoints = self
            .waypoints
            .iter()
            .filter(|((other, _), _)| other.as_str() == namespace);
        if let Some((key, waypoint)) =
            waypoints.find(|(_, waypoint)| waypoint.deployment == account)
        {
            return Role::Waypoint(key, waypoint);
        }

        let gateways = || self.ingresses.iter();
        let by_pod = gateways().find(
            |(_, it)| matches!(&it.members, GatewayMembers::Pods(pods) if pods.contains(pod)),
        );
        let account = GatewayMembers::Account(format!("{namespace}/{account}"));
        Role::Ingress(by_pod.or_else(|| gateways().find(|(_, gateway)| gateway.members == account)))
    }

    /// The service ports of which a workload is an endpoint, including the export of a single
    /// StatefulSet pod.
    pub fn services_of<'a>(
        &'a self,
        workload: &'a Workload,
    ) -> impl Iterator<Item = &'a ServicePortId> {
        self.target_ports(workload).map(|(id, _)| id)
    }

    /// The ports of a workload that other clusters may reach, by export.
    pub fn exported_ports(&self, workload: &Workload) -> TargetPorts {
        let exported = self
            .target_ports(workload)
            .filter(|(id, _)| self.clusterset.exports.contains_key(id));
        exported
            .map(|(id, ports)| (id.clone(), ports.clone()))
            .collect()
    }

    fn target_ports<'a>(
        &'a self,
        workload: &'a Workload,
    ) -> impl Iterator<Item = (&'a ServicePortId, &'a BTreeSet<u16>)> {
        let own_exports = workload
            .addresses
            .iter()
            .filter_map(|address| self.pod_exports.get(address));
        workload.services.iter().chain(own_exports.flatten())
    }

    /// The checks of connections to a workload.
    pub fn checks(&self, workload: &Workload) -> ConnectionChecks {
        let scope =
            |id: &ServicePortId| Some((id.clone(), self.clusterset.exports.get(id)?.scope.clone()));
        let forwarded = self.forwarded_exports.get(&workload.namespace);
        let mut exports = forwarded.map(|it| it.exports.clone()).unwrap_or_default();
        exports.extend(self.services_of(workload).filter_map(scope));

        ConnectionChecks {
            trust: Arc::clone(self.trust()),
            exports: Arc::new(exports),
            mtls_required: workload.mtls_required.clone(),
            http_required: self.http_required(workload),
            policies: self.policies.get(&workload.class()),
        }
    }

    /// The ports of a workload that accept only HTTP: with a RequestAuthentication or a
    /// RateLimitPolicy, all that are not declared as TCP.
    fn http_required(&self, workload: &Workload) -> PortSet {
        let policies = self.policies.get(&workload.class());
        if !workload.mode.has_proxy() || policies.http_policy().is_none() {
            return PortSet::default();
        }

        let protocols = self.declared_protocols(workload).into_iter();
        let tcp = protocols.filter(|(_, app)| *app == AppProtocol::Tcp);
        PortSet {
            by_default: true,
            exceptions: tcp.map(|(port, _)| port).collect(),
        }
    }

    /// The protocols of the ports of a workload. Its Sidecar resource overrides the Services.
    fn declared_protocols(&self, workload: &Workload) -> BTreeMap<u16, AppProtocol> {
        let mut protocols = workload.protocols.clone();
        if !workload.mode.is_ambient()
            && let Some((_, sidecar)) = self.for_workload(workload).sidecar()
        {
            protocols.extend(sidecar.ingress.iter().map(|(port, it)| (*port, it.app)));
        }
        protocols
    }
}

impl<'a> Proxy<'a> {
    /// The backends and routes of a sidecar or a standalone Envoy. An ingress gateway has its own.
    pub fn view(self) -> ClientView<'a> {
        match self.role {
            Role::Sidecar(Some(pod)) => self.ir.for_pod(pod),
            // A standalone Envoy states its labels itself, so they must not select a
            // DestinationRule with a Secret.
            _ => self.ir.for_client(Client {
                namespace: self.namespace,
                ..Client::UNKNOWN
            }),
        }
    }

    /// Whether the agent has read all Secrets that this Envoy can need.
    pub fn has_secrets(self) -> bool {
        match self.role {
            Role::Ingress(found) => found.is_none_or(|(_, gateway)| !gateway.is_waiting),
            Role::Waypoint(..) => true,
            Role::Sidecar(None) => {
                // Any DestinationRule of the namespace could select the pod.
                let classes = self.ir.scoped.0.client_backends.iter();
                let own = classes.filter(|(class, _)| self.namespace == Some(&class.namespace));
                own.flat_map(|(_, all)| all.values())
                    .all(|backend| !backend.is_waiting())
            }
            Role::Sidecar(Some(_)) | Role::Standalone(_) => self
                .view()
                .own_backends()
                .all(|backend| !backend.is_waiting()),
        }
    }

    /// The checks of inbound connections.
    pub fn checks(self) -> ConnectionChecks {
        let mtls_required = match self.role {
            Role::Sidecar(Some(pod)) => return self.ir.checks(pod),
            // Any PeerAuthentication could apply to the pod.
            Role::Sidecar(None) => PortSet::all(),
            _ => PortSet::default(),
        };

        let policies = self
            .class()
            .map(|class| self.ir.policies.get(&class))
            .unwrap_or_default();

        ConnectionChecks {
            trust: Arc::clone(self.ir.trust()),
            exports: Arc::default(),
            mtls_required,
            http_required: PortSet::default(),
            policies,
        }
    }

    /// What it reports about outbound and inbound traffic. `None` for a standalone Envoy.
    pub fn signals(self) -> Option<[Signals; 2]> {
        if matches!(self.role, Role::Standalone(_)) {
            return None;
        }

        let class = self.class()?;
        let (namespace, target) = class.target();
        Some(
            [Mode::Client, Mode::Server]
                .map(|mode| self.ir.scoped.0.telemetry.signals(namespace, target, mode)),
        )
    }

    /// The patches of its EnvoyFilters in their order, each with a name such as `shop/headers[0]`.
    pub fn patches(self) -> Vec<(String, Arc<Patch>)> {
        let (Role::Sidecar(_) | Role::Ingress(_), Some(class)) = (self.role, self.class()) else {
            return Vec::new();
        };
        let (namespace, target) = class.target();
        self.ir.scoped.0.envoy_filters.patches(namespace, target)
    }

    /// How telemetry names it. `None` for a standalone Envoy, and while its pod or Gateway is
    /// unknown.
    pub fn info(self) -> Option<Arc<WorkloadInfo>> {
        match self.role {
            Role::Sidecar(pod) => Some(Arc::clone(&pod?.info)),
            Role::Ingress(found) => {
                let (deployment, gateway) = found?;
                let WorkloadClass::Ingress(_, target) = &gateway.class else {
                    return None;
                };
                let (namespace, name) = deployment.split_once('/')?;
                Some(WorkloadInfo::new(name, namespace, target.labels()).into())
            }
            Role::Waypoint((namespace, _), waypoint) => {
                Some(WorkloadInfo::new(&waypoint.deployment, namespace.as_str(), &[].into()).into())
            }
            Role::Standalone(_) => None,
        }
    }

    /// Envoys of one class have the same policies.
    pub fn class(self) -> Option<WorkloadClass> {
        let namespace = self.namespace?.clone();
        Some(match self.role {
            Role::Sidecar(Some(pod)) => pod.class(),
            Role::Sidecar(None) => WorkloadClass::Pods(namespace, None),
            Role::Ingress(Some((_, gateway))) => gateway.class.clone(),
            Role::Ingress(None) => WorkloadClass::Ingress(namespace, GatewayTarget::default()),
            Role::Waypoint((_, name), _) => {
                WorkloadClass::Ingress(namespace, GatewayTarget::new(name, [].into()))
            }
            Role::Standalone(labels) => WorkloadClass::Pods(namespace, labels.cloned()),
        })
    }
}
