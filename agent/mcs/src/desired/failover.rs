//! The EndpointSlices through which a Service of a user fails over under its own name.
//!
//! They list the local gateways only while no local pod is ready and another cluster can take the
//! traffic. Otherwise they are empty, and kube-proxy uses terminating pods or rejects connections.

use agent_imports::pod_access::RemotePorts;
use agent_objects::service_labels::Obstacle;
use federation_model::ServiceId;

use super::slices::{Gateways, gateway, gateway_port};
use super::{DesiredObjects, DesiredSlice};
use crate::content::{SliceContent, SlicePort, SliceRole};
use crate::input::Input;
use crate::labeled::FailoverService;
use crate::names;
use crate::observed::ObservedObjects;

/// Where the `cluster.local` name of a labeled Service leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailoverState {
    LocalPods,
    OtherClusters,
    /// Neither a local pod is ready, nor can another cluster take the traffic.
    Unavailable,
    Unsupported(Obstacle),
}

/// Adds the slices and the state of the Service with the name of the import `id`.
pub(super) fn add(
    desired: &mut DesiredObjects,
    id: &ServiceId,
    input: &Input,
    observed: &ObservedObjects,
    gateways: &Gateways,
) {
    let Some(failover) = observed.labeled.get(id).and_then(|it| it.failover.as_ref()) else {
        return;
    };

    let remote = input.remote.get(id).cloned().unwrap_or_default();
    let state = match failover {
        Err(obstacle) => FailoverState::Unsupported(*obstacle),
        Ok(service) if service.has_selector && remote.is_manual => {
            FailoverState::Unsupported(Obstacle::ManualFailover)
        }
        Ok(_) if input.access(id).has_unevaluated_policy => {
            FailoverState::Unsupported(Obstacle::UnevaluatedPolicy)
        }
        Ok(service) => {
            let ports = forwarded_ports(id, service, &remote, input);
            add_slices(desired, id, service, &ports, observed, gateways);

            if service.has_ready_pod {
                FailoverState::LocalPods
            } else if ports.is_empty() {
                FailoverState::Unavailable
            } else {
                FailoverState::OtherClusters
            }
        }
    };

    desired.failover_states.insert(id.clone(), state);
}

/// A port of the Service matches a port of the import by number and protocol. It keeps its own
/// name, because kube-proxy matches a slice with its Service by the names.
fn forwarded_ports(
    id: &ServiceId,
    service: &FailoverService,
    remote: &RemotePorts,
    input: &Input,
) -> Vec<SlicePort> {
    if service.has_ready_pod {
        return Vec::new();
    }

    let ports = service.ports.iter();
    ports
        .filter(|port| remote.served.contains(&(port.port, port.protocol)))
        .filter_map(|port| gateway_port(id, port, input))
        .collect()
}

fn add_slices(
    desired: &mut DesiredObjects,
    id: &ServiceId,
    service: &FailoverService,
    ports: &[SlicePort],
    observed: &ObservedObjects,
    gateways: &Gateways,
) {
    for family in service.families.iter().copied() {
        let name = names::failover_slice_name(id, family);
        let mut content = SliceContent {
            role: SliceRole::Failover {
                service: id.clone(),
            },
            family,
            ports: Vec::new(),
            endpoints: Vec::new(),
        };

        // A slice is created empty. Writes with gateways have the highest priority, and a new label
        // on a large namespace must not queue hundreds of them before the next failover.
        if !ports.is_empty()
            && observed.slices.contains_key(&name)
            && let Some(addresses) = gateways.get(&family)
        {
            content.ports = ports.to_vec();
            content.endpoints = addresses.iter().map(|it| gateway(*it, true)).collect();
        }

        let slice = DesiredSlice {
            import: id.clone(),
            content,
        };
        desired.slices.insert(name, slice);
    }
}
