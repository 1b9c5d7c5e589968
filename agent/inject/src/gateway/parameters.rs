//! What an operator can change in the objects of one gateway.
//!
//! The agent creates them with its own permissions. So this is a fixed list, without images,
//! volumes and privileges.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::num::NonZeroU16;

use federation_model::{Namespace, PortName, ServiceName};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::ServiceType;
use crate::fields::{Fields, parse_yaml};
use crate::istio::Topology;
use crate::resources::DefaultResources;

/// Maximum number of keys in a ConfigMap with patches. Istio has five.
const MAX_KEYS: usize = 16;

/// Pods that Istio Gateways can select. They run while one does.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredGateway {
    /// The name of the Deployment and the Service. The service account is `NAME-service-account`.
    pub name: ServiceName,
    /// Their namespace, which also has the Secrets.
    pub namespace: Namespace,
    /// The labels of the pods, beside `app: NAME`.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The published ports of the Service. Default: `published_ports`, with the target ports 8080
    /// for 80 and 8443 for 443.
    pub ports: Option<Vec<DeclaredPort>>,
    /// Overrides that of all gateways.
    #[serde(default)]
    pub topology: Topology,
    /// Changes of the Deployment and the Service.
    #[serde(default)]
    pub parameters: Parameters,
}

/// A port of a Service.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredPort {
    /// The port of the Service.
    pub port: NonZeroU16,
    /// The port of the pods. Default: the same.
    pub target_port: Option<NonZeroU16>,
    /// Its name, to which the annotations of load balancers refer. Default: `tcp-PORT`.
    pub name: Option<PortName>,
    /// The port of the nodes. Default: Kubernetes selects one. A Service of type ClusterIP has
    /// none.
    pub node_port: Option<NonZeroU16>,
    /// The `appProtocol` of the port.
    pub app_protocol: Option<String>,
}

impl DeclaredPort {
    /// A port with the defaults.
    pub fn new(port: NonZeroU16) -> Self {
        Self {
            port,
            target_port: None,
            name: None,
            node_port: None,
            app_protocol: None,
        }
    }

    /// The port of the pods.
    pub fn target(&self) -> NonZeroU16 {
        self.target_port.unwrap_or(self.port)
    }
}

/// Changes of the Deployment and the Service of a gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Parameters {
    /// A fixed number of pods.
    pub replicas: Option<u16>,
    /// CPU and memory of Envoy.
    pub resources: DefaultResources,
    /// Labels of the nodes for the pods.
    pub node_selector: Option<BTreeMap<String, String>>,
    pub service_type: Option<ServiceType>,
    pub service_annotations: BTreeMap<String, String>,
    /// The IP address of the load balancer, or else the cluster IP.
    pub address: Option<IpAddr>,
    /// `Local` preserves the addresses of clients.
    pub external_traffic_policy: Option<String>,
    /// The implementation of the load balancer.
    pub load_balancer_class: Option<String>,
    /// The address ranges that the load balancer accepts.
    pub load_balancer_source_ranges: Option<Vec<String>>,
}

impl Parameters {
    /// Reads a ConfigMap in Istio's format: patches in the keys `deployment` and `service`.
    ///
    /// # Errors
    /// With the first field that is invalid or not supported.
    pub fn from_patches(data: &BTreeMap<String, String>) -> Result<Self, String> {
        if data.len() > MAX_KEYS {
            return Err(format!(
                "has more than {MAX_KEYS} keys; only deployment and service are supported"
            ));
        }

        let patches = data.iter().map(|(key, text)| match parse_yaml(text) {
            Some(patch) => Ok((key.clone(), patch)),
            None => Err(format!(
                "has invalid YAML in the key {key}, or more than 1,000 values or 64 KiB"
            )),
        });

        let mut fields = Fields(patches.collect::<Result<Map<String, Value>, _>>()?.into());
        let pod = "/deployment/spec/template/spec";
        for name in ["istio-proxy", crate::containers::PROXY] {
            fields.accept(&format!("{pod}/containers/0/name"), name);
        }

        let parameters = Self {
            replicas: fields.take("/deployment/spec/replicas"),
            resources: fields
                .take(&format!("{pod}/containers/0/resources"))
                .unwrap_or_default(),
            node_selector: fields.take(&format!("{pod}/nodeSelector")),
            service_type: fields.take("/service/spec/type"),
            service_annotations: fields
                .take("/service/metadata/annotations")
                .unwrap_or_default(),
            address: fields.take("/service/spec/loadBalancerIP"),
            external_traffic_policy: fields.take("/service/spec/externalTrafficPolicy"),
            load_balancer_class: fields.take("/service/spec/loadBalancerClass"),
            load_balancer_source_ranges: fields.take("/service/spec/loadBalancerSourceRanges"),
        };

        fields.rest().first().map_or(Ok(parameters), |field| {
            Err(format!(
                "has the field {field}, which is invalid or not supported"
            ))
        })
    }
}
