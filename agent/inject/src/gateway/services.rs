//! The Services of an ingress gateway.
//!
//! In Istio, the operator chooses the ports of the load balancer, and a Gateway cannot add one.
//! Resources that were written for Istio rely on that, so their other ports stay inside the cluster
//! here too.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{DeclaredGateway, DeclaredPort, GatewayPods, MAX_NAME};
use crate::ambient::WAYPOINT_CLASSES;
use crate::istio::Topology;

/// In Istio, the Service maps these ports to others. Gateways name the latter.
const PORTS_OF_ISTIO: [(u16, u16); 2] = [(80, 8_080), (443, 8_443)];
/// Words in the selectors of Istio Gateways that serve only the cluster.
const INTERNAL: [&str; 3] = ["egress", "internal", "local"];

/// The type of a Service.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceType {
    /// Through a load balancer.
    #[default]
    LoadBalancer,
    /// At the addresses of the nodes.
    NodePort,
    /// Only from the network of the cluster.
    ClusterIP,
}

/// How clients reach ingress gateways, and how their pods are scheduled.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Exposure {
    /// Whether the agent runs ingress gateways. Without them, the other settings apply only to
    /// waypoints. Default: true.
    pub enabled: bool,
    /// The type of their Services.
    pub service_type: ServiceType,
    /// The ports of Istio Gateways that are reachable from outside of the cluster.
    pub published_ports: BTreeSet<u16>,
    /// The number of pods of a new Gateway.
    pub replicas: NonZeroU16,
    /// The PriorityClass of declared gateways, and of those in a root namespace.
    pub priority_class: Option<String>,
    /// Whether the agent also creates the GatewayClass `istio`, and names the objects of its
    /// Gateways as Istio does.
    pub istio_class: bool,
    /// Whether it creates the GatewayClasses of waypoints.
    pub waypoints: bool,
    /// How gateways learn the address of a client behind a load balancer.
    pub topology: Topology,
    /// The pods for Istio Gateways, with Istio's semantics.
    pub gateways: Vec<DeclaredGateway>,
    /// With the default semantics: the selectors for which the Istio Gateways of all namespaces
    /// share pods in the system namespace. Default: `istio = "ingressgateway"` and
    /// `istio = "egressgateway"`.
    pub shared_selectors: Vec<BTreeMap<String, String>>,
}

impl Default for Exposure {
    fn default() -> Self {
        Self {
            enabled: true,
            service_type: ServiceType::default(),
            published_ports: [80, 443].into(),
            replicas: NonZeroU16::MIN,
            priority_class: None,
            istio_class: false,
            waypoints: false,
            topology: Topology::default(),
            gateways: Vec::new(),
            shared_selectors: ["ingressgateway", "egressgateway"]
                .map(|name| [("istio".to_owned(), name.to_owned())].into())
                .into(),
        }
    }
}

impl Exposure {
    /// The GatewayClasses that the agent creates.
    pub fn classes(&self) -> Vec<&'static str> {
        let mut classes = Vec::new();
        for (is_enabled, [own, of_istio]) in [
            (self.enabled, ["isthmus", "istio"]),
            (self.waypoints, WAYPOINT_CLASSES),
        ] {
            if is_enabled {
                classes.push(own);
            }
            if is_enabled && self.istio_class {
                classes.push(of_istio);
            }
        }

        classes
    }

    /// The published ports of a gateway. Of several with the same number, the first applies.
    pub fn ports_of(&self, gateway: &DeclaredGateway) -> Vec<DeclaredPort> {
        let default = |port: &u16| {
            let target = PORTS_OF_ISTIO
                .iter()
                .find(|(published, _)| published == port);
            let target_port = target.and_then(|(_, target)| NonZeroU16::new(*target));
            Some(DeclaredPort {
                target_port,
                ..DeclaredPort::new(NonZeroU16::new(*port)?)
            })
        };

        let defaults = || self.published_ports.iter().filter_map(default).collect();
        let mut ports = gateway.ports.clone().unwrap_or_else(defaults);
        let mut numbers = BTreeSet::new();
        ports.retain(|it| numbers.insert(it.port));
        ports
    }
}

/// The name of the Service for ports that are not published, from that of the Deployment.
pub fn internal_name(name: &str) -> String {
    const SUFFIX: &str = "-unpublished";
    name.chars()
        .take(MAX_NAME - SUFFIX.len())
        .chain(SUFFIX.chars())
        .collect()
}

/// A port of a Service, and whether it is for UDP.
type Port = (DeclaredPort, bool);

impl GatewayPods {
    pub(super) fn services(&self) -> Vec<Value> {
        let service_type = self
            .parameters
            .service_type
            .unwrap_or(self.exposure.service_type);
        let is_internal = INTERNAL.iter().any(|word| self.name.contains(word));
        let publishes_all = self.uid.is_some() || service_type == ServiceType::ClusterIP;
        let declared = self.declared_ports.as_deref().unwrap_or_default();
        let is_declared =
            |(own, is_udp): &Port| !is_udp && declared.iter().any(|it| it.port == own.port);

        let is_published = |port: &Port| match self.declared_ports {
            _ if publishes_all => true,
            Some(_) => is_declared(port),
            None => !is_internal && self.exposure.published_ports.contains(&port.0.port.get()),
        };

        let own = self
            .ports
            .iter()
            .map(|(port, is_udp)| (DeclaredPort::new(*port), *is_udp));

        // Some load balancers check the health of the first port.
        let first = declared.iter().map(|port| (port.clone(), false));
        let all = first
            .chain(own.filter(|port| !is_declared(port)))
            .chain(self.ports_of_istio());

        let (published, others): (Vec<_>, Vec<_>) = all.partition(is_published);
        let services = [(service_type, published), (ServiceType::ClusterIP, others)]
            .into_iter()
            .filter(|(_, ports)| !ports.is_empty());
        let name = &self.deployment;
        services
            .zip([name.clone(), internal_name(name)])
            .map(|((kind, ports), name)| json!(self.service(name, kind, &ports)))
            .collect()
    }

    fn service(&self, name: String, kind: ServiceType, ports: &[Port]) -> Service {
        let mut names = BTreeSet::new();
        let port = |(declared, is_udp): &Port| {
            let protocol = if *is_udp { "UDP" } else { "TCP" };
            let default = || format!("{}-{}", protocol.to_lowercase(), declared.port);
            let mut name = declared
                .name
                .as_ref()
                .map_or_else(default, ToString::to_string);

            // The API server would reject the whole Service.
            if !names.insert(name.clone()) {
                let mut others = (2..=u32::MAX).map(|count| format!("{}-{count}", default()));
                name = others
                    .find(|other| names.insert(other.clone()))
                    .unwrap_or(name);
            }

            let node_port = if kind == ServiceType::ClusterIP {
                None
            } else {
                declared.node_port
            };

            ServicePort {
                name: Some(name),
                port: declared.port.get().into(),
                target_port: Some(IntOrString::Int(declared.target().get().into())),
                node_port: node_port.map(|port| port.get().into()),
                protocol: Some(protocol.into()),
                app_protocol: declared.app_protocol.clone(),
            }
        };

        let mut spec = ServiceSpec {
            type_: json!(kind).as_str().map(String::from),
            selector: Some(self.selector()),
            ports: Some(ports.iter().map(port).collect()),
            ..Default::default()
        };

        let parameters = if name == self.deployment {
            self.parameters.clone()
        } else {
            Default::default()
        };
        let address = parameters.address.map(|address| address.to_string());

        if kind == ServiceType::LoadBalancer {
            spec.load_balancer_ip = address;
            spec.load_balancer_class = parameters.load_balancer_class;
            spec.load_balancer_source_ranges = parameters.load_balancer_source_ranges;
        } else {
            spec.cluster_ip = address;
        }

        spec.external_traffic_policy = if kind == ServiceType::ClusterIP {
            None
        } else {
            parameters.external_traffic_policy
        };

        let mut metadata = self.metadata(name);
        metadata
            .annotations
            .get_or_insert_default()
            .extend(parameters.service_annotations);

        Service {
            metadata,
            spec: Some(spec),
            status: None,
        }
    }

    /// Additional ports of the Service.
    fn ports_of_istio(&self) -> impl Iterator<Item = Port> {
        let has = |port: u16| self.ports.iter().any(|(own, _)| own.get() == port);
        let is_used = move |(port, target): &(u16, u16)| {
            self.uid.is_none() && self.declared_ports.is_none() && has(*target) && !has(*port)
        };

        PORTS_OF_ISTIO
            .into_iter()
            .filter(is_used)
            .filter_map(|(port, target)| {
                let port = DeclaredPort::new(NonZeroU16::new(port)?);
                Some((
                    DeclaredPort {
                        target_port: NonZeroU16::new(target),
                        ..port
                    },
                    false,
                ))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn services(selector: &str, ports: &[u16]) -> Vec<String> {
        let gateway = GatewayPods {
            namespace: "isthmus-system".to_owned(),
            name: selector.to_owned(),
            deployment: crate::gateway::resource_name(selector),
            uid: None,
            labels: [].into(),
            annotations: [].into(),
            ports: ports
                .iter()
                .map(|port| ((*port).try_into().unwrap(), false))
                .collect(),
            exposure: Exposure::default(),
            ..Default::default()
        };

        let describe = |service: &Value| {
            let ports: Vec<_> = service["spec"]["ports"]
                .as_array()
                .unwrap()
                .iter()
                .map(|port| port["port"].to_string())
                .collect();

            format!(
                "{} {} {}",
                service["metadata"]["name"],
                service["spec"]["type"],
                ports.join(",")
            )
            .replace('"', "")
        };

        gateway.services().iter().map(describe).collect()
    }

    #[test]
    fn istio_gateway_publishes_only_the_configured_ports() {
        assert_eq!(
            services("istio=ingressgateway", &[443, 8080, 8085]),
            [
                "istio-ingressgateway LoadBalancer 443,80",
                "istio-ingressgateway-unpublished ClusterIP 8080,8085"
            ]
        );

        assert_eq!(
            services("istio=ingressgateway", &[8085]),
            ["istio-ingressgateway ClusterIP 8085"]
        );
        assert_eq!(
            services("istio=egressgateway", &[80, 443]),
            ["istio-egressgateway ClusterIP 80,443"]
        );
    }
}
