//! The endpoints of a Service from its EndpointSlices.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;

use agent_objects::Slices;
use federation_model::endpoint::{MAX_ENDPOINTS, TargetPort};
use federation_model::endpoint_list::{EndpointId, EndpointState};
use federation_model::export::{MAX_LOCALITIES, Protocol};
use federation_model::{Endpoint, PortName, ServicePort, Zone};
use k8s_openapi::api::discovery::v1::{Endpoint as KubeEndpoint, EndpointSlice};

use super::pod_counts::{PodState, Pods};
use super::{DrainedZones, invalid_field, ports, shorten};
use crate::local::{InvalidExport, LocalEndpoint};

/// The endpoints of one Service.
#[derive(Debug, Default)]
pub(super) struct ServiceEndpoints {
    pub(super) backends: Vec<LocalEndpoint>,
    pub(super) pods: Pods,
    pub(super) endpoints: Vec<Endpoint>,
    /// The addresses that are not ready only because their zone is drained.
    pub(super) withheld: BTreeSet<IpAddr>,
    /// Why there are none, although slices list some.
    pub(super) unused: Option<String>,
}

/// Identifies an endpoint. Several slices may list the same one (discovery/v1).
type EndpointKey = (IpAddr, Vec<TargetPort>);

/// An endpoint, and a name of its pod.
#[derive(Debug)]
struct Found {
    endpoint: Endpoint,
    pod: String,
    state: EndpointState,
    /// How the pod counts if it gets no traffic.
    unused_state: PodState,
}

/// Which endpoints may receive traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Usable {
    /// Ready ones; if there are none, terminating ones that still serve (KEP-1669).
    ReadyOrServing,
    /// Ready ones.
    Ready,
    /// All (`publishNotReadyAddresses`).
    All,
}

/// What makes endpoints not ready, although their pods are ready.
#[derive(Debug, Clone, Copy)]
pub(super) struct Exclusions<'a> {
    pub(super) drained: &'a DrainedZones,
    /// The addresses that fail the health check.
    pub(super) failing: &'a BTreeSet<IpAddr>,
}

/// Parses the slices in the order of their names. Slices with FQDNs are skipped, because they have
/// no IP address. The backends are those for `protocol`.
pub(super) fn parse(
    slices: Option<&Slices>,
    service_ports: &[ServicePort],
    default_zone: Option<&Zone>,
    usable: Usable,
    exclusions: Exclusions<'_>,
    protocol: Protocol,
) -> Result<ServiceEndpoints, InvalidExport> {
    let mut endpoints: BTreeMap<EndpointKey, Found> = BTreeMap::new();

    let mut unused = None;
    for (name, slice) in slices.into_iter().flatten() {
        let has_endpoints = slice
            .endpoints
            .as_ref()
            .is_some_and(|endpoints| !endpoints.is_empty());

        let mut skip = |reason: &str| {
            if has_endpoints {
                unused = Some(format!("EndpointSlice {name} {reason}"));
            }
        };
        if slice.address_type == "FQDN" {
            skip("has host names instead of IP addresses");
            continue;
        }

        let matched = matched_ports(name, slice, service_ports)?;
        if matched.is_empty() && !service_ports.is_empty() {
            skip("has no port with the name and protocol of a port of the Service");
            continue;
        }

        for (index, given) in slice.endpoints.iter().flatten().enumerate() {
            let endpoint = parse_endpoint(name, index, given, default_zone)?;
            let state = match &given.conditions {
                _ if exclusions.failing.contains(&endpoint.address) => EndpointState::NotReady,
                _ if endpoint.ready || usable == Usable::All => EndpointState::Ready,
                Some(it) if it.terminating == Some(true) && it.serving == Some(true) => {
                    EndpointState::Terminating
                }
                _ => EndpointState::NotReady,
            };

            let key = (endpoint.address, matched.clone());
            let found = endpoints.entry(key).or_insert_with(|| Found {
                pod: pod_of(given),
                unused_state: unused_state(given, &endpoint),
                endpoint,
                state,
            });
            found.state = found.state.min(state);
        }

        if endpoints.len() > MAX_ENDPOINTS {
            return Err(invalid_field(
                "EndpointSlices",
                format!("more than {MAX_ENDPOINTS} endpoints"),
            ));
        }
    }

    let withheld = withhold(&mut endpoints, exclusions.drained);
    let has_ready = endpoints
        .values()
        .any(|found| found.state == EndpointState::Ready);

    let serving = if usable == Usable::ReadyOrServing && !has_ready {
        EndpointState::Terminating
    } else {
        EndpointState::Ready
    };

    endpoints
        .values_mut()
        .for_each(|found| found.endpoint.ready = found.state == serving);

    let unused = if endpoints.is_empty() { unused } else { None };
    Ok(ServiceEndpoints {
        withheld,
        unused,
        ..summarize(endpoints, protocol)?
    })
}

/// Marks the endpoints that drains take out as not ready, and returns their addresses.
fn withhold(
    endpoints: &mut BTreeMap<EndpointKey, Found>,
    drained: &DrainedZones,
) -> BTreeSet<IpAddr> {
    let mut withheld = BTreeSet::new();
    for zone in drained.zones() {
        // Terminating endpoints serve if no endpoint is ready, so they are drained in the same way.
        for state in [EndpointState::Ready, EndpointState::Terminating] {
            let is_affected =
                |it: &&mut Found| it.state == state && it.endpoint.zone.as_ref() == Some(zone);
            let affected: Vec<&mut Found> = endpoints.values_mut().filter(is_affected).collect();
            let remaining = drained.remaining(
                zone,
                affected.iter().map(|it| EndpointId::of(&it.pod)).collect(),
            );

            for found in affected
                .into_iter()
                .filter(|it| !remaining.contains(&EndpointId::of(&it.pod)))
            {
                found.state = EndpointState::NotReady;
                withheld.insert(found.endpoint.address);
            }
        }
    }

    withheld
}

fn summarize(
    by_key: BTreeMap<EndpointKey, Found>,
    protocol: Protocol,
) -> Result<ServiceEndpoints, InvalidExport> {
    let mut backends = BTreeMap::new();

    let mut pods = Pods::new();
    let mut endpoints = BTreeSet::new();

    for (
        (address, ports),
        Found {
            mut endpoint,
            pod,
            state,
            unused_state,
        },
    ) in by_key
    {
        let id = EndpointId::of(&pod);
        let pod_state = match state {
            EndpointState::Ready => PodState::Ready,
            EndpointState::Terminating if endpoint.ready => PodState::Serving,
            EndpointState::Terminating | EndpointState::NotReady => unused_state,
        };
        let best = pods.entry((endpoint.zone.clone(), id)).or_insert(pod_state);
        *best = pod_state.min(*best);

        for TargetPort { port, target, .. } in
            ports.iter().copied().filter(|m| m.protocol == protocol)
        {
            let address = SocketAddr::new(address, target.get());
            let Endpoint {
                ready,
                zone,
                hostname,
                ..
            } = endpoint.clone();

            let backend = backends.entry((port, address)).or_insert(LocalEndpoint {
                port,
                address,
                ready,
                zone,
                id,
                state,
                hostname,
            });

            backend.ready = backend.ready || ready;
            backend.state = backend.state.min(state);
        }

        endpoint.target_ports = ports;
        endpoint.target_ports.retain(|it| it.port != it.target);
        endpoints.insert(endpoint);
    }

    let zones = BTreeSet::from_iter(pods.keys().map(|(zone, _)| zone));
    if zones.len() > MAX_LOCALITIES {
        return Err(invalid_field(
            "EndpointSlices",
            format!("more than {MAX_LOCALITIES} zones"),
        ));
    }

    Ok(ServiceEndpoints {
        backends: backends.into_values().collect(),
        pods,
        endpoints: endpoints.into_iter().collect(),
        ..ServiceEndpoints::default()
    })
}

/// Matches the ports of a slice with those of the Service, by name and protocol. Slice ports
/// without a number mean "all ports" (discovery/v1) and are skipped, because they name no target
/// port.
fn matched_ports(
    name: &str,
    slice: &EndpointSlice,
    service_ports: &[ServicePort],
) -> Result<Vec<TargetPort>, InvalidExport> {
    let mut matched = BTreeSet::new();
    for (index, port) in slice.ports.iter().flatten().enumerate() {
        let path = |leaf: &str| format!("EndpointSlice {name}: ports[{index}].{leaf}");
        let Some(number) = port.port else { continue };
        let number = u16::try_from(number)
            .ok()
            .and_then(NonZeroU16::new)
            .ok_or_else(|| {
                invalid_field(
                    path("port"),
                    format!("{number} is not a port number from 1 to 65535"),
                )
            })?;

        let protocol = ports::protocol(port.protocol.as_deref())
            .map_err(|problem| invalid_field(path("protocol"), problem))?;
        let own = port.name.as_deref().filter(|text| !text.is_empty());

        for service_port in service_ports {
            let wanted = service_port.name.as_ref().map(PortName::as_str);
            if wanted == own && service_port.protocol == protocol {
                matched.insert(TargetPort {
                    protocol,
                    port: service_port.port,
                    target: number,
                });
            }
        }
    }

    Ok(matched.into_iter().collect())
}

fn unused_state(given: &KubeEndpoint, parsed: &Endpoint) -> PodState {
    if given
        .conditions
        .as_ref()
        .is_some_and(|it| it.terminating == Some(true))
    {
        PodState::Terminating
    } else if parsed.ready {
        PodState::Excluded
    } else {
        PodState::NotReady
    }
}

/// A name that is the same for all endpoints of a pod; without a reference to the pod, the address.
fn pod_of(given: &KubeEndpoint) -> String {
    let pod = given
        .target_ref
        .as_ref()
        .and_then(|pod| pod.uid.clone().or_else(|| pod.name.clone()));
    pod.or_else(|| given.addresses.first().cloned())
        .unwrap_or_default()
}

fn parse_endpoint(
    slice: &str,
    index: usize,
    given: &KubeEndpoint,
    default_zone: Option<&Zone>,
) -> Result<Endpoint, InvalidExport> {
    let path = |leaf: &str| format!("EndpointSlice {slice}: endpoints[{index}].{leaf}");

    // All addresses of an endpoint belong to the same pod; clients use the first (discovery/v1
    // Endpoint).
    let text = given
        .addresses
        .first()
        .ok_or_else(|| invalid_field(path("addresses"), "has no address"))?;

    let address: IpAddr = text.parse().map_err(|_| {
        invalid_field(
            path("addresses[0]"),
            format!("{:?} is not an IP address", shorten(text)),
        )
    })?;

    let zone = match given.zone.as_deref() {
        None | Some("") => default_zone.cloned(),
        Some(zone) => Some(
            zone.parse()
                .map_err(|error| invalid_field(path("zone"), error))?,
        ),
    };

    let hostname = match given.hostname.as_deref() {
        None | Some("") => None,
        Some(hostname) => Some(
            hostname
                .parse()
                .map_err(|error| invalid_field(path("hostname"), error))?,
        ),
    };

    // "A nil value should be interpreted as true" (discovery/v1 EndpointConditions).
    let ready = given
        .conditions
        .as_ref()
        .and_then(|c| c.ready)
        .unwrap_or(true);

    Ok(Endpoint {
        address,
        hostname,
        zone,
        ready,
        vip_service: None,
        target_ports: Vec::new(),
    })
}
