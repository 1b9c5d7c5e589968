//! The filters for the local clients of imports, and the groups of pods that they name.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_data_plane::client_filter::{
    ClientAccess, ClientFilter, ClientSet, FiltersByPort, GroupId, PortFilters,
};
use federation_api::convert::{ConvertError, field};

use super::service_port;
use crate::gateway as wire;

pub(super) fn from_wire(
    tcp: Vec<wire::PortFilters>,
    udp: Vec<wire::PortFilters>,
    groups: Vec<wire::PodGroups>,
) -> Result<ClientAccess, ConvertError> {
    let mut access = ClientAccess {
        tcp: field::map("client_filters", tcp, usize::MAX, port_filters)?.into(),
        udp: field::map("udp_client_filters", udp, usize::MAX, port_filters)?.into(),
        ..ClientAccess::default()
    };
    update_groups(&mut access, groups)?;
    Ok(access)
}

/// An entry without groups removes its address.
pub(super) fn update_groups(
    access: &mut ClientAccess,
    changes: Vec<wire::PodGroups>,
) -> Result<(), ConvertError> {
    for wire::PodGroups { address, groups } in changes {
        let address: IpAddr = field::ip("pod_groups.address", &address)?;
        if groups.is_empty() {
            access.groups.remove(&address);
        } else {
            let groups = Arc::new(BTreeSet::from_iter(groups));
            access.groups.insert(address, groups);
        }
    }
    Ok(())
}

fn port_filters(from: wire::PortFilters) -> Result<(ServicePortId, PortFilters), ConvertError> {
    let filters = PortFilters {
        local: ClientFilter(field::list("local", from.local, usize::MAX, client_set)?),
        remote: ClientFilter(field::list("remote", from.remote, usize::MAX, client_set)?),
    };
    Ok((
        service_port(&from.namespace, &from.service, from.port)?,
        filters,
    ))
}

fn client_set(from: wire::ClientSet) -> Result<ClientSet, ConvertError> {
    let addresses = field::list("addresses", from.addresses, usize::MAX, |range| {
        Ok(field::ip::<IpAddr>("first", &range.first)?..=field::ip("last", &range.last)?)
    })?;

    Ok(ClientSet {
        only_for: from.only_for,
        pods: from.pods,
        addresses,
    })
}

pub(super) fn filters_to_wire(filters: &FiltersByPort) -> Vec<wire::PortFilters> {
    let all = filters.iter().map(|(id, filters)| wire::PortFilters {
        namespace: id.service.namespace.to_string(),
        service: id.service.name.to_string(),
        port: id.port.get().into(),
        local: filters.local.0.iter().map(set_to_wire).collect(),
        remote: filters.remote.0.iter().map(set_to_wire).collect(),
    });
    all.collect()
}

fn set_to_wire(set: &ClientSet) -> wire::ClientSet {
    let addresses = set.addresses.iter().map(|range| wire::AddressRange {
        first: range.start().to_string(),
        last: range.end().to_string(),
    });

    wire::ClientSet {
        only_for: set.only_for,
        pods: set.pods,
        addresses: addresses.collect(),
    }
}

pub(super) fn groups_to_wire(
    address: &IpAddr,
    groups: Option<&Arc<BTreeSet<GroupId>>>,
) -> wire::PodGroups {
    wire::PodGroups {
        address: address.to_string(),
        groups: groups.iter().flat_map(|it| it.iter().copied()).collect(),
    }
}
