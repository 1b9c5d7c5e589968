//! The fields of a pod that a node proxy needs.

use agent_inject::ambient::{CONDITION, WAIT_CONTAINER, has_proxy};
use agent_ir::{NamedPort, PodNetwork};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde::Deserialize;

use super::{Metadata, Spec, Status};
use crate::cluster::parse_protocol;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Container {
    name: String,
    ports: Vec<Port>,
    startup_probe: Handler,
    readiness_probe: Handler,
    liveness_probe: Handler,
    lifecycle: Lifecycle,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Port {
    name: String,
    container_port: i32,
    protocol: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Lifecycle {
    post_start: Handler,
    pre_stop: Handler,
}

/// The API server allows only one action.
#[derive(Default, Deserialize)]
struct Handler {
    #[serde(rename = "httpGet", alias = "tcpSocket", alias = "grpc")]
    action: Option<Action>,
}

#[derive(Deserialize)]
struct Action {
    port: IntOrString,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    r#type: String,
    status: String,
}

impl Container {
    fn named_ports(&self) -> impl Iterator<Item = NamedPort> {
        let named = self.ports.iter().filter(|port| !port.name.is_empty());
        named.filter_map(|port| {
            Some(NamedPort {
                name: port.name.clone(),
                protocol: parse_protocol(&port.protocol)?,
                number: port.container_port.try_into().ok()?,
            })
        })
    }

    fn probe_ports(&self) -> impl Iterator<Item = u16> {
        let Self {
            startup_probe,
            readiness_probe,
            liveness_probe,
            lifecycle,
            ..
        } = self;

        let handlers = [
            startup_probe,
            readiness_probe,
            liveness_probe,
            &lifecycle.post_start,
            &lifecycle.pre_stop,
        ];

        handlers.into_iter().filter_map(|handler| {
            let number = match &handler.action.as_ref()?.port {
                IntOrString::Int(number) => *number,
                IntOrString::String(name) => {
                    self.ports
                        .iter()
                        .find(|port| port.name == *name)?
                        .container_port
                }
            };

            number.try_into().ok()
        })
    }
}

pub(super) fn decode(metadata: &Metadata, spec: &Spec, status: &Status) -> PodNetwork {
    let containers = || spec.init_containers.iter().chain(&spec.containers);
    let annotations = metadata
        .annotations
        .iter()
        .filter(|(name, _)| name.starts_with("isthmus.dev/"));
    let condition = status
        .conditions
        .iter()
        .find(|condition| condition.r#type == CONDITION);

    PodNetwork {
        uid: metadata.uid.clone(),
        annotations: annotations
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect(),
        probe_ports: containers().flat_map(Container::probe_ports).collect(),
        named_ports: containers().flat_map(Container::named_ports).collect(),
        has_proxy: has_proxy(
            &metadata.labels,
            containers().map(|container| container.name.as_str()),
        ),
        machine: None,
        waits_for_rules: spec
            .init_containers
            .iter()
            .any(|container| container.name == WAIT_CONTAINER),
        condition: condition.map(|condition| condition.status == "True"),
    }
}
