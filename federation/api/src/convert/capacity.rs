//! The demand of client clusters, and their room in the exporters.

use std::collections::BTreeMap;

use federation_model::capacity::{Demand, Utilization};
use federation_model::traffic::MAX_IMPORTS;
use federation_model::{ClusterId, Rate, ServiceId};

use super::{ConvertError, field};
use crate::federation as wire;

/// Maximum number of rooms in a response. Each takes at most 210 bytes, so that the response fits
/// into a message.
pub const MAX_ROOMS: usize = 16_000;

/// The room of one client cluster in each exporter of each service.
pub type Rooms = BTreeMap<ServiceId, BTreeMap<ClusterId, Utilization>>;

/// Converts the demand of one cluster for at most `max` services.
pub fn demand_from_wire(
    name: &str,
    from: Vec<wire::ServiceDemand>,
    max: usize,
) -> Result<BTreeMap<ServiceId, Rate>, ConvertError> {
    field::map(name, from, max, |it| {
        Ok((
            field::nested("service", it.service)?,
            Rate::from_millis(it.rate_millis),
        ))
    })
}

/// The reverse of [`demand_from_wire`].
pub fn demand_to_wire(from: &BTreeMap<ServiceId, Rate>) -> Vec<wire::ServiceDemand> {
    let to_wire = |(service, rate): (&ServiceId, &Rate)| wire::ServiceDemand {
        service: Some(service.into()),
        rate_millis: rate.millis(),
    };
    from.iter().map(to_wire).collect()
}

/// Converts the demand of all clusters.
pub fn all_demand_from_wire(from: wire::DemandResponse) -> Result<Demand, ConvertError> {
    let mut demand = Demand::new();
    for client in from.clients {
        let cluster: ClusterId = field::parse("clients.cluster", &client.cluster)?;
        for (service, rate) in demand_from_wire("clients.services", client.services, MAX_IMPORTS)? {
            demand
                .entry(service)
                .or_default()
                .insert(cluster.clone(), rate);
        }
    }

    Ok(demand)
}

/// Converts the rooms of one client cluster.
pub fn rooms_from_wire(from: Vec<wire::Room>) -> Result<Rooms, ConvertError> {
    let list: Vec<(ServiceId, ClusterId, u32)> = field::list("rooms", from, MAX_ROOMS, |it| {
        Ok((
            field::nested("service", it.service)?,
            field::parse("exporter", &it.exporter)?,
            it.millionths,
        ))
    })?;

    let mut rooms = Rooms::new();
    for (service, exporter, millionths) in list {
        rooms
            .entry(service)
            .or_default()
            .insert(exporter, Utilization(millionths));
    }

    Ok(rooms)
}

/// The reverse of [`rooms_from_wire`]. Keeps the first [`MAX_ROOMS`].
pub fn rooms_to_wire(from: &Rooms) -> Vec<wire::Room> {
    let rooms = from.iter().flat_map(|(service, exporters)| {
        exporters.iter().map(move |(exporter, room)| wire::Room {
            service: Some(service.into()),
            exporter: exporter.to_string(),
            millionths: room.0,
        })
    });
    rooms.take(MAX_ROOMS).collect()
}
