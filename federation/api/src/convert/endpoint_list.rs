//! The endpoint lists of exports, and patches.

use std::net::IpAddr;
use std::sync::Arc;

use federation_model::endpoint::MAX_ENDPOINTS;
use federation_model::endpoint_list::{
    EndpointClass, EndpointId, EndpointList, EndpointState, ExportPatch, ListedEndpoint,
    MAX_ENDPOINT_LABELS, MAX_LISTED_ENDPOINTS,
};
use federation_model::export::{MAX_LABEL_VALUE, MAX_PORTS};

use super::export::metadata;
use super::{ConvertError, Problem, field};
use crate::federation as wire;

impl TryFrom<wire::EndpointList> for EndpointList {
    type Error = ConvertError;
    fn try_from(from: wire::EndpointList) -> Result<Self, ConvertError> {
        let classes: Vec<_> = field::list("classes", from.classes, MAX_LISTED_ENDPOINTS, class)?;
        let endpoints = field::map("endpoints", from.endpoints, MAX_LISTED_ENDPOINTS, |from| {
            endpoint(from, &classes)
        })?;
        Ok(endpoints.into_iter().collect())
    }
}

fn class(from: wire::EndpointClass) -> Result<Arc<EndpointClass>, ConvertError> {
    Ok(Arc::new(EndpointClass {
        identity: field::optional("identity", &from.identity)?,
        labels: metadata("labels", from.labels, MAX_ENDPOINT_LABELS, MAX_LABEL_VALUE)?,
        ports: field::list("ports", from.ports, MAX_PORTS, |port| field::port("", port))?,
    }))
}

fn endpoint(
    from: wire::ListedEndpoint,
    classes: &[Arc<EndpointClass>],
) -> Result<(EndpointId, ListedEndpoint), ConvertError> {
    let class = usize::try_from(from.class)
        .ok()
        .and_then(|index| classes.get(index));
    let class = class
        .ok_or_else(|| ConvertError::new("class", Problem::Contradiction("is not in the list")))?;

    // An endpoint in a state of a later release gets no traffic.
    let state = match from.state() {
        wire::EndpointState::Ready => EndpointState::Ready,
        wire::EndpointState::Terminating => EndpointState::Terminating,
        wire::EndpointState::NotReady | wire::EndpointState::Unspecified => EndpointState::NotReady,
    };

    let zone = field::optional("zone", &from.zone)?;
    let hostname = field::optional("hostname", &from.hostname)?;

    Ok((
        EndpointId(from.id),
        ListedEndpoint {
            state,
            zone,
            hostname,
            class: Arc::clone(class),
        },
    ))
}

impl From<&EndpointList> for wire::EndpointList {
    fn from(from: &EndpointList) -> Self {
        let (classes, indexes) = from.indexed();
        let classes = classes.into_iter().map(|class| wire::EndpointClass {
            identity: field::text_or_empty(class.identity.as_ref()),
            labels: class.labels.clone(),
            ports: class.ports.iter().map(|port| port.get().into()).collect(),
        });

        let endpoints = from
            .endpoints()
            .iter()
            .zip(indexes)
            .map(|((id, endpoint), class)| {
                let state = match endpoint.state {
                    EndpointState::Ready => wire::EndpointState::Ready,
                    EndpointState::Terminating => wire::EndpointState::Terminating,
                    EndpointState::NotReady => wire::EndpointState::NotReady,
                };

                wire::ListedEndpoint {
                    id: id.0,
                    class: u32::try_from(class).unwrap_or(u32::MAX),
                    state: state.into(),
                    zone: field::text_or_empty(endpoint.zone.as_ref()),
                    hostname: field::text_or_empty(endpoint.hostname.as_ref()),
                }
            });

        Self {
            classes: classes.collect(),
            endpoints: endpoints.collect(),
        }
    }
}

impl TryFrom<wire::ExportPatch> for ExportPatch {
    type Error = ConvertError;
    fn try_from(from: wire::ExportPatch) -> Result<Self, ConvertError> {
        let addresses = |list: wire::AddressList| {
            field::list("changed_addresses", list.addresses, MAX_ENDPOINTS, |text| {
                field::ip::<IpAddr>("", &text)
            })
        };

        Ok(Self {
            export: field::nested("export", from.export)?,
            removed: field::list("removed", from.removed, MAX_LISTED_ENDPOINTS, |id| {
                Ok(EndpointId(id))
            })?,
            changed_addresses: from.changed_addresses.map(addresses).transpose()?,
        })
    }
}

impl From<&ExportPatch> for wire::ExportPatch {
    /// Leaves the base generation zero.
    fn from(from: &ExportPatch) -> Self {
        let removed = from.removed.iter().map(|id| id.0).collect();
        let changed_addresses =
            from.changed_addresses
                .as_ref()
                .map(|addresses| wire::AddressList {
                    addresses: addresses.iter().map(ToString::to_string).collect(),
                });

        Self {
            export: Some((&from.export).into()),
            removed,
            changed_addresses,
            base_generation: 0,
        }
    }
}
