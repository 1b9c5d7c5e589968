//! Virtual machines are ambient pods for the mesh, and endpoints for Kubernetes. So policies,
//! exports and kube-proxy need no special case.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_data_plane::machine::{GROUP_LABEL, NAME_PREFIX};
use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_ir::PodNetwork;
use agent_objects::{ObjectKey, SERVICE_NAME, SLICE_MANAGED_BY, Table};
use agent_policy::{WorkloadEntry, matches_labels};
use k8s_openapi::api::core::v1::{Service, ServicePort};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::{MeshObjects, MeshPod};
use crate::addresses::{AddressOwners, AddressUse};

/// The value of [`SLICE_MANAGED_BY`] on the EndpointSlices of machines.
pub const SLICE_MANAGER: &str = "machines.isthmus.dev";

/// An entry must not take the address of a pod or a Service. Of several with one address, only the
/// oldest gets it.
pub(super) fn as_pods(owners: &AddressOwners, entries: &Table<WorkloadEntry>) -> Table<MeshPod> {
    let mut by_address: BTreeMap<IpAddr, Vec<_>> = BTreeMap::new();
    for (key, entry) in entries {
        if let (Some(machine), Ok(address)) = (&entry.machine, entry.address.parse()) {
            by_address
                .entry(address)
                .or_default()
                .push((key, entry, machine));
        }
    }

    let pods = by_address
        .into_iter()
        .filter_map(|(address, mut machines)| {
            machines.sort_by_key(|(_, entry, _)| &entry.created);
            let &(key, entry, machine) = machines.first()?;
            if machines
                .get(1)
                .is_some_and(|(_, other, _)| other.created == entry.created)
            {
                return None;
            }

            owners
                .claim_ip(&key.namespace, address, AddressUse::Machine)
                .ok()?;

            let network = PodNetwork {
                uid: machine.uid.clone(),
                waits_for_rules: true,
                condition: Some(machine.has_reported),
                machine: Some(machine.clone()),
                ..PodNetwork::default()
            };

            let pod = MeshPod {
                namespace: key.namespace.parse().ok()?,
                service_account: entry.service_account.clone()?,
                addresses: vec![address],
                labels: entry.labels.clone().into(),
                workload: WorkloadInfo::new(
                    entry.labels.get(GROUP_LABEL)?,
                    &key.namespace,
                    &entry.labels,
                )
                .into(),
                inbound_ports: PortSet {
                    by_default: false,
                    exceptions: machine.ports.clone(),
                },
                node: None,
                gateway: None,
                network: Some(network.into()),
                is_in_node_network: false,
                sidecar_killed_at: None,
            };

            Some((pod_key(key), pod.into()))
        });

    pods.collect()
}

fn pod_key(entry: &ObjectKey) -> ObjectKey {
    ObjectKey {
        name: format!("{NAME_PREFIX}{}", entry.name).into(),
        ..entry.clone()
    }
}

/// The EndpointSlice of a machine that has joined, if a Service of its namespace selects it. The
/// mesh must have accepted its address: the Service would otherwise expose a pod of another
/// namespace.
pub fn endpoint_slice(
    mesh: &MeshObjects,
    service: &Service,
    key: &ObjectKey,
    entry: &WorkloadEntry,
    is_ready: bool,
) -> Option<EndpointSlice> {
    let name = service.metadata.name.as_deref()?;
    let spec = service.spec.as_ref()?;
    let machine = entry
        .machine
        .as_ref()
        .filter(|machine| machine.has_reported)?;
    let address = entry.address.parse().ok()?;
    mesh.ambient
        .get(&pod_key(key))
        .filter(|pod| pod.addresses.contains(&address))?;
    spec.selector
        .as_ref()
        .filter(|selector| !selector.is_empty() && matches_labels(selector, &entry.labels))?;
    let owner = OwnerReference {
        api_version: "networking.istio.io/v1beta1".into(),
        kind: "WorkloadEntry".into(),
        name: key.name.to_string(),
        uid: machine.uid.clone(),
        ..OwnerReference::default()
    };
    let ready = Some(is_ready || spec.publish_not_ready_addresses == Some(true));
    let endpoint = Endpoint {
        addresses: vec![entry.address.clone()],
        conditions: Some(EndpointConditions {
            ready,
            serving: Some(is_ready),
            terminating: Some(false),
        }),
        ..Endpoint::default()
    };
    let ports: Vec<_> = spec
        .ports
        .iter()
        .flatten()
        .filter_map(|port| endpoint_port(port, entry))
        .collect();
    if ports.is_empty() {
        return None;
    }

    Some(EndpointSlice {
        metadata: ObjectMeta {
            name: Some(format!("{name}.{}.machine", key.name)),
            namespace: Some(key.namespace.to_string()),
            labels: Some(
                [(SERVICE_NAME, name), (SLICE_MANAGED_BY, SLICE_MANAGER)]
                    .map(|(key, value)| (key.into(), value.into()))
                    .into(),
            ),
            owner_references: Some(vec![owner]),
            ..ObjectMeta::default()
        },
        address_type: if entry.address.contains(':') {
            "IPv6"
        } else {
            "IPv4"
        }
        .into(),
        endpoints: vec![endpoint].into(),
        ports: Some(ports),
    })
}

/// As in Istio, the name of the port has priority. A port that the entry lacks would have no mTLS
/// and no policies, so it is omitted.
fn endpoint_port(port: &ServicePort, entry: &WorkloadEntry) -> Option<EndpointPort> {
    let name = port.name.clone().unwrap_or_default();
    let target = || match port
        .target_port
        .clone()
        .unwrap_or(IntOrString::Int(port.port))
    {
        IntOrString::String(name) => entry.ports.get(&name),
        IntOrString::Int(number) => entry
            .ports
            .values()
            .find(|listed| i32::from(listed.get()) == number),
    };

    Some(EndpointPort {
        port: Some(entry.ports.get(&name).or_else(target)?.get().into()),
        name: Some(name),
        protocol: port.protocol.clone(),
        app_protocol: port.app_protocol.clone(),
    })
}
