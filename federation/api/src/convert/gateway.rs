//! Addresses of east-west gateways.

use std::net::IpAddr;

use federation_model::cluster::{MAX_GATEWAY_WEIGHT, MAX_GATEWAYS};
use federation_model::named_gateway::MAX_NAMED_GATEWAYS;
use federation_model::{Gateway, NamedGateway};

use super::{ConvertError, field};
use crate::federation as wire;

impl TryFrom<wire::Gateway> for Gateway {
    type Error = ConvertError;
    fn try_from(from: wire::Gateway) -> Result<Self, ConvertError> {
        Ok(Self {
            address: field::socket_address("address", &from.address)?,
            zone: field::optional("zone", &from.zone)?,
            weight: field::range("weight", from.weight, 1, MAX_GATEWAY_WEIGHT)?,
        })
    }
}

impl From<&Gateway> for wire::Gateway {
    fn from(from: &Gateway) -> Self {
        Self {
            address: from.address.to_string(),
            zone: field::text_or_empty(from.zone.as_ref()),
            weight: from.weight,
        }
    }
}

/// Converts the field `gateways` of a cluster or registration.
pub(super) fn gateways(from: Vec<wire::Gateway>) -> Result<Vec<Gateway>, ConvertError> {
    field::list("gateways", from, MAX_GATEWAYS, Gateway::try_from)
}

impl TryFrom<wire::NamedGateway> for NamedGateway {
    type Error = ConvertError;
    fn try_from(from: wire::NamedGateway) -> Result<Self, ConvertError> {
        Ok(Self {
            host: field::parse("host", &from.host)?,
            port: field::port("port", from.port)?,
            zone: field::optional("zone", &from.zone)?,
            weight: field::range("weight", from.weight, 1, MAX_GATEWAY_WEIGHT)?,
            published: field::list("published", from.published, MAX_GATEWAYS, |text| {
                field::ip::<IpAddr>("", &text)
            })?,
        })
    }
}

impl From<&NamedGateway> for wire::NamedGateway {
    fn from(from: &NamedGateway) -> Self {
        Self {
            host: from.host.to_string(),
            port: from.port.get().into(),
            zone: field::text_or_empty(from.zone.as_ref()),
            weight: from.weight,
            published: from.published.iter().map(ToString::to_string).collect(),
        }
    }
}

/// Converts the field `named_gateways` of a cluster or registration.
pub(super) fn named_gateways(
    from: Vec<wire::NamedGateway>,
) -> Result<Vec<NamedGateway>, ConvertError> {
    field::list(
        "named_gateways",
        from,
        MAX_NAMED_GATEWAYS,
        NamedGateway::try_from,
    )
}
