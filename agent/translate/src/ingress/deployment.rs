//! The pods of a gateway.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_inject::bootstrap::READY_PORT;
use agent_inject::gateway::{
    DeclaredPort, Exposure, GatewayPods, Parameters, ServiceType, resource_name,
};
use agent_inject::istio::{ProxyConfig, Topology};
use agent_ir::GatewayMembers;
use agent_objects::gateway::Infrastructure;
use agent_objects::{Gateway, ObjectKey};
use agent_policy::{ENVOY_PORTS, GatewayTarget, GatewayTopology, Ingress};
use federation_model::ServiceId;

use super::contents::{Contents, content};
use crate::cluster::RouteKey;
use crate::status::conditions::Cause;

/// The Envoys of a Gateway, or those that Istio Gateways share.
#[derive(Debug, Clone, PartialEq)]
pub struct PlannedGateway {
    /// The name of their Deployment.
    pub deployment: String,
    /// The objects to create. `None` leaves them as they are: the user owns them, or their
    /// parameters are invalid.
    pub pods: Option<GatewayPods>,
    /// What its Envoys accept.
    pub ingress: Arc<Ingress>,
    pub(crate) members: GatewayMembers,
    pub(crate) target: GatewayTarget,
    /// The services that its routes name.
    pub(crate) services: BTreeSet<ServiceId>,
    /// The resources whose Secrets and ConfigMaps it uses.
    pub(super) sources: BTreeSet<RouteKey>,
    /// Whether the agent has not read one of these yet.
    pub(super) is_waiting: bool,
}

impl PlannedGateway {
    /// A gateway without listeners, whose objects the agent creates.
    pub(super) fn managed(pods: GatewayPods, target: GatewayTarget) -> Self {
        let members = GatewayMembers::Account(format!("{}/{}", pods.namespace, pods.account));
        Self {
            pods: Some(pods.clone()),
            ..Self::new(pods.deployment, members, target)
        }
    }

    pub(super) fn new(deployment: String, members: GatewayMembers, target: GatewayTarget) -> Self {
        Self {
            deployment,
            pods: None,
            ingress: Arc::default(),
            members,
            target,
            services: BTreeSet::new(),
            sources: BTreeSet::new(),
            is_waiting: false,
        }
    }

    /// Sets the listeners, and with them the ports of the Service.
    pub(super) fn with(mut self, ingress: Ingress) -> Self {
        if let Some(pods) = &mut self.pods {
            let tcp = ingress.tcp.keys().map(|port| (*port, false));
            pods.ports = tcp
                .chain(ingress.udp.keys().map(|port| (*port, true)))
                .collect();
        }

        Self {
            ingress: ingress.into(),
            ..self
        }
    }
}

/// Pods whose objects all have the same name.
pub(super) fn pods(key: &ObjectKey, deployment: String, exposure: &Exposure) -> GatewayPods {
    let namespace = key.namespace.to_string();
    let name = key.name.to_string();
    GatewayPods {
        namespace,
        name,
        account: deployment.clone(),
        deployment,
        exposure: exposure.clone(),
        ..GatewayPods::default()
    }
}

/// The settings of one gateway, or else those of all.
pub(super) fn topology(
    own: Topology,
    Exposure { topology: all, .. }: &Exposure,
) -> GatewayTopology {
    GatewayTopology {
        trusted_proxies: own
            .trusted_proxies
            .or(all.trusted_proxies)
            .unwrap_or_default(),
        proxy_protocol: own
            .proxy_protocol
            .or(all.proxy_protocol)
            .unwrap_or_default(),
    }
}

/// The pods of a Gateway, and whether its parameters are valid.
pub(super) fn of_gateway(
    (key, gateway): (&ObjectKey, &Gateway),
    contents: &Contents,
    exposure: &Exposure,
) -> (GatewayPods, GatewayTopology, Result<(), Cause>) {
    let Infrastructure {
        mut labels,
        mut annotations,
        ..
    } = gateway.spec.infrastructure.clone();

    let mut name = resource_name(&key.name);
    if exposure.istio_class && gateway.spec.gateway_class_name == "istio" {
        name = resource_name(&format!("app={}-istio", key.name));
        for (own, default) in [
            (&mut labels, &gateway.metadata.labels),
            (&mut annotations, &gateway.metadata.annotations),
        ] {
            if own.is_empty() {
                own.clone_from(default);
            }
        }
    }

    let config = ProxyConfig::from_annotations(&annotations).map_err(|error| error.to_string());
    let read = read_parameters(key, gateway, contents);
    let error = config
        .as_ref()
        .err()
        .or_else(|| read.as_ref().err())
        .map(|message| Cause::new("InvalidParameters", message));

    let mut parameters = read.unwrap_or_default();
    parameters.service_type = parameters.service_type.or_else(|| {
        (gateway.is_internal || super::is_waypoint(gateway)).then_some(ServiceType::ClusterIP)
    });

    if let [address] = gateway.spec.addresses.as_slice() {
        parameters.address = address
            .value
            .as_ref()
            .and_then(|text| text.parse().ok())
            .or(parameters.address);
    }

    let pods = GatewayPods {
        uid: Some(gateway.state.uid.clone()),
        labels,
        annotations,
        parameters,
        ..pods(key, name, exposure)
    };

    (
        pods,
        topology(config.unwrap_or_default().topology, exposure),
        error.map_or(Ok(()), Err),
    )
}

/// The ports of the Service that Istio creates for a Gateway: one for health checks, and those of
/// the listeners with their names.
pub(super) fn ports_of_istio(gateway: &Gateway) -> Vec<DeclaredPort> {
    let named = |port, name: &str, protocol: &str| DeclaredPort {
        name: name.replace('.', "-").parse().ok(),
        app_protocol: Some(protocol.to_ascii_lowercase()),
        ..DeclaredPort::new(port)
    };

    let status = READY_PORT
        .try_into()
        .ok()
        .map(|port| named(port, "status-port", "TCP"));
    let mut used = BTreeSet::from(ENVOY_PORTS);
    let listeners = gateway.spec.listeners.iter().filter(|listener| {
        ["HTTP", "HTTPS", "TLS", "TCP"].contains(&listener.protocol.as_str())
            && used.insert(listener.port.get())
    });

    status
        .into_iter()
        .chain(listeners.map(|it| named(it.port, &it.name, &it.protocol)))
        .collect()
}

/// The ConfigMap that `parametersRef` names, or the error for another kind.
pub(super) fn parameters_ref(
    key: &ObjectKey,
    gateway: &Gateway,
) -> Option<Result<ObjectKey, String>> {
    let reference = gateway.spec.infrastructure.parameters_ref.as_ref()?;
    let is_name = reference
        .name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));

    Some(match (reference.group.as_str(), reference.kind.as_str()) {
        ("", "ConfigMap") if is_name => Ok(ObjectKey {
            name: reference.name.as_str().into(),
            ..key.clone()
        }),
        _ => Err("infrastructure.parametersRef must name a ConfigMap".to_owned()),
    })
}

fn read_parameters(
    key: &ObjectKey,
    gateway: &Gateway,
    contents: &Contents,
) -> Result<Parameters, String> {
    let Some(key) = parameters_ref(key, gateway).transpose()? else {
        return Ok(Parameters::default());
    };
    let read = content(&contents.parameters, &key);
    read.map_err(|message| format!("ConfigMap {key} {message}"))
}
