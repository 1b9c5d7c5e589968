//! Finds an Envoy in the IR.

use std::sync::Arc;

use agent_data_plane::sidecars::{PortSet, SidecarPod};
use agent_data_plane::workload_info::WorkloadInfo;
use agent_ir::waypoint::Waypoint;
use agent_ir::{IngressGateway, Ir, WorkloadClass};
use agent_policy::GatewayTarget;
use federation_model::Namespace;

use crate::node::NodeInfo;

/// What an Envoy works for.
pub(crate) enum Role<'a> {
    Sidecar {
        pod: Arc<SidecarPod>,
        is_known: bool,
    },
    /// With the name of its Deployment.
    Ingress(Option<(&'a String, &'a Arc<IngressGateway>)>),
    /// With the namespace and name of its Gateway.
    Waypoint(&'a (Namespace, String), &'a Waypoint),
    Standalone,
}

impl<'a> Role<'a> {
    pub(crate) fn new(ir: &'a Ir, NodeInfo { id, meta, .. }: &NodeInfo) -> Self {
        let account = meta.service_account.as_deref().unwrap_or_default();
        if meta.pod_ips.is_none() {
            return Self::Standalone;
        }
        if meta.gateway {
            let mut of_namespace =
                ir.waypoints.iter().filter(|((namespace, _), _)| meta.namespace.as_ref() == Some(namespace));
            if let Some((key, waypoint)) = of_namespace.find(|(_, waypoint)| waypoint.deployment == account) {
                return Self::Waypoint(key, waypoint);
            }
            let account =
                format!("{}/{account}", meta.namespace.as_ref().map_or("", |namespace| namespace.as_str()));
            return Self::Ingress(ir.ingress_of(id, &account));
        }
        match ir.sidecars.get(id).filter(|pod| pod.service_account == account) {
            Some(pod) => Self::Sidecar { pod: Arc::clone(pod), is_known: true },
            // Any PeerAuthentication could apply to it.
            None => Self::Sidecar {
                pod: SidecarPod { required: PortSet::all(), ..SidecarPod::default() }.into(),
                is_known: false,
            },
        }
    }

    /// How telemetry names it. `None` for a standalone Envoy, and while its pod or Gateway is unknown.
    pub(crate) fn workload(&self) -> Option<Arc<WorkloadInfo>> {
        match self {
            Self::Sidecar { pod, is_known } => is_known.then(|| Arc::clone(&pod.workload)),
            Self::Ingress(found) => {
                let (deployment, gateway) = (*found)?;
                let WorkloadClass::Ingress(_, target) = &gateway.class else { return None };
                let (namespace, name) = deployment.split_once('/')?;
                Some(WorkloadInfo::new(name, namespace, target.labels()).into())
            }
            Self::Waypoint((namespace, _), waypoint) => {
                Some(WorkloadInfo::new(&waypoint.deployment, namespace.as_str(), &[].into()).into())
            }
            Self::Standalone => None,
        }
    }

    /// What selects its policies. `None` without a namespace: it then has no certificate either.
    pub(crate) fn class(&self, NodeInfo { meta, .. }: &NodeInfo) -> Option<WorkloadClass> {
        let namespace = meta.namespace.clone()?;
        Some(match self {
            Self::Sidecar { pod, is_known } => {
                WorkloadClass::Pods(namespace, is_known.then(|| Arc::clone(&pod.labels)))
            }
            Self::Ingress(Some((_, gateway))) => gateway.class.clone(),
            Self::Waypoint((_, name), _) => {
                WorkloadClass::Ingress(namespace, GatewayTarget::new(name, [].into()))
            }
            Self::Ingress(None) => WorkloadClass::Ingress(namespace, Default::default()),
            Self::Standalone => WorkloadClass::Pods(namespace, meta.labels.clone()),
        })
    }
}
