//! The UDP ports of pods with a sidecar. Their own rules are written once, so only a node proxy can
//! apply a policy to them.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_ir::{DataPlaneMode, Ir, Workload};
use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, Kind, ObjectKey, Resource};
use agent_policy::{AuthorizationPolicy, PolicyKey, PolicySet, is_complete};
use federation_model::ServiceId;

use super::Checker;
use crate::cluster::MeshObjects;

/// For each AuthorizationPolicy, a port of a Service whose datagrams avoid it.
pub(super) type OpenPorts = BTreeMap<PolicyKey, (ServiceId, NonZeroU16)>;

pub(super) fn open_ports(ir: &Ir, mesh: &MeshObjects) -> OpenPorts {
    let mut open = OpenPorts::new();
    if ir.policies.all.rules.is_empty() {
        return open;
    }

    for (id, service) in mesh.services.iter() {
        for port in &service.udp {
            for endpoint in port.endpoints.iter().chain(&port.unready) {
                let pod = ir.workloads.at(endpoint.ip());
                if let Some(policy) = pod.and_then(|pod| avoided_policy(ir, pod, endpoint.port())) {
                    open.entry(policy)
                        .or_insert_with(|| (id.clone(), port.port));
                }
            }
        }
    }
    open
}

/// The first policy of a pod with a sidecar, if its policies deny some datagrams to a port.
fn avoided_policy(ir: &Ir, pod: &Workload, port: u16) -> Option<PolicyKey> {
    if pod.mode != DataPlaneMode::Sidecar || ir.has_node_proxy(pod) {
        return None;
    }

    let class = pod.class();
    let rules = &ir.policies.get(&class).tcp;
    let sources = rules.plaintext_sources(&ir.trust().trust_domain, NonZeroU16::new(port)?);
    match &*ir.policies.set(&class) {
        PolicySet::Selected(selected) if !is_complete(&sources) => selected.rules.first().cloned(),
        _ => None,
    }
}

pub(super) fn check(
    open: &OpenPorts,
    check: &mut impl FnMut(&'static Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    for ((namespace, name), (service, port)) in open {
        let key = ObjectKey {
            namespace: namespace.clone(),
            name: name.clone(),
        };
        let message = format!(
            "any local client can send to the UDP port {port} of Service {service}, because a sidecar \
             does not see UDP; set the chart value sidecars.capture=node, so that node proxies filter it, or \
             allow the port here and restrict it with a NetworkPolicy"
        );

        check(&AuthorizationPolicy::RESOURCE, &key, &|checker| {
            checker.warn(Reason::UdpUnprotected, FieldPath::of(&["spec"]), &message);
        });
    }
}
