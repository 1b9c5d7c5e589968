//! The EndpointSlices of a derived Service: the local gateways, or the endpoints that clients reach
//! directly.

use std::collections::{BTreeMap, BTreeSet};

use agent_imports::pod_access::{DirectEndpoint, LocalPath};
use federation_model::{IpFamily, ServicePort, Zone};

use super::DesiredSlice;
use super::slices::{Gateways, MAX_SLICE, exported_port, gateway, gateway_port, is_valid_endpoint};
use crate::content::{DerivedContent, SliceContent, SliceEndpoint, SlicePort, SliceRole};
use crate::input::Input;
use crate::names;
use crate::observed::ObjectName;

/// A Service usually has one slice for each IP family. It keeps its name when it changes between
/// gateways and pods, so that kube-proxy never sees the Service without endpoints.
pub(super) fn add(
    slices: &mut BTreeMap<ObjectName, DesiredSlice>,
    name: &ObjectName,
    derived: &DerivedContent,
    input: &Input,
    gateways: &Gateways,
) {
    let direct = input
        .direct
        .get(&derived.import)
        .map_or(&[][..], AsRef::as_ref);

    // Clients can have cached an address of an IP family that the pods lack.
    let is_changing = input.access(&derived.import).local_path == LocalPath::BecomingDirect;

    let zones = input.plan.pod_access.gateway_zones.as_deref();

    for family in input.families.iter().copied() {
        let pods = || {
            direct
                .iter()
                .filter(|pod| !is_changing || IpFamily::of(pod.address) == family)
        };

        let is_direct = |port: &ServicePort| {
            pods().any(|pod| pod.ports.contains_key(&(port.port, port.protocol)))
        };

        let forwarded: Vec<&ServicePort> = derived
            .ports
            .iter()
            .filter(|port| !is_direct(port))
            .collect();

        let mut contents = direct_slices(name, derived, direct, family);

        if !forwarded.is_empty()
            && let Some(addresses) = gateways.get(&family)
        {
            let ports = forwarded
                .iter()
                .filter_map(|port| gateway_port(&derived.import, port, input))
                .collect();

            let role = SliceRole::Derived {
                service: name.name.clone(),
            };
            let endpoints = addresses
                .iter()
                .map(|address| {
                    let zone = zones.and_then(|zones| zones.by_address.get(address));
                    with_hint(gateway(*address, true), zone, derived)
                })
                .collect();

            contents.insert(
                0,
                SliceContent {
                    role,
                    family,
                    ports,
                    endpoints,
                },
            );
        }

        for (index, content) in contents.into_iter().enumerate() {
            let slice = DesiredSlice {
                import: derived.import.clone(),
                content,
            };
            slices.insert(
                names::derived_slice_name(&derived.import, family, index),
                slice,
            );
        }
    }
}

/// kube-proxy uses all endpoints if one has no hint, or if the zone of the client has none.
fn with_hint(
    endpoint: SliceEndpoint,
    zone: Option<&Zone>,
    service: &DerivedContent,
) -> SliceEndpoint {
    if !service.prefers_zone {
        return endpoint;
    }

    SliceEndpoint {
        zone: zone.cloned(),
        has_zone_hint: zone.is_some(),
        ..endpoint
    }
}

/// The endpoints of a slice have the same ports.
fn direct_slices(
    name: &ObjectName,
    derived: &DerivedContent,
    endpoints: &[DirectEndpoint],
    family: IpFamily,
) -> Vec<SliceContent> {
    let mut by_ports: BTreeMap<Vec<SlicePort>, BTreeSet<SliceEndpoint>> = BTreeMap::new();
    for DirectEndpoint {
        address,
        hostname,
        zone,
        ports,
    } in endpoints
    {
        if IpFamily::of(*address) != family || !is_valid_endpoint(*address) {
            continue;
        }

        let target = |port: &ServicePort| {
            Some(SlicePort {
                port: *ports.get(&(port.port, port.protocol))?,
                ..exported_port(port)
            })
        };

        let endpoint = SliceEndpoint {
            address: *address,
            ready: true,
            hostname: hostname.clone(),
            zone: None,
            has_zone_hint: false,
        };

        by_ports
            .entry(derived.ports.iter().filter_map(target).collect())
            .or_default()
            .insert(with_hint(endpoint, zone.as_ref(), derived));
    }

    let mut slices = Vec::new();
    for (ports, endpoints) in by_ports {
        for part in Vec::from_iter(endpoints).chunks(MAX_SLICE) {
            let role = SliceRole::Direct {
                service: name.name.clone(),
            };

            slices.push(SliceContent {
                role,
                family,
                ports: ports.clone(),
                endpoints: part.to_vec(),
            });
        }
    }

    slices
}
