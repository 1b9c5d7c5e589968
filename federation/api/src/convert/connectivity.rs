//! The paths to a cluster, besides the addresses of its gateways.

use federation_model::cluster::MAX_GATEWAYS;
use federation_model::connectivity::MAX_RELAYS;
use federation_model::{Connectivity, Gateway};

use super::{ConvertError, field};
use crate::federation as wire;

/// Converts the field `connectivity` of a cluster or registration.
pub(super) fn from_wire(
    from: Option<wire::Connectivity>,
) -> Result<Option<Connectivity>, ConvertError> {
    from.map(Connectivity::try_from)
        .transpose()
        .map_err(|error| error.under("connectivity"))
}

impl TryFrom<wire::Connectivity> for Connectivity {
    type Error = ConvertError;
    fn try_from(from: wire::Connectivity) -> Result<Self, ConvertError> {
        Ok(Self {
            no_inbound: from.no_inbound,
            accepts_reverse_sessions: from.accepts_reverse_sessions,
            is_relay: from.is_relay,
            relays: field::texts("relays", from.relays, MAX_RELAYS)?,
            private_gateways: field::list(
                "private_gateways",
                from.private_gateways,
                MAX_GATEWAYS,
                Gateway::try_from,
            )?,
        })
    }
}

impl From<&Connectivity> for wire::Connectivity {
    fn from(from: &Connectivity) -> Self {
        Self {
            no_inbound: from.no_inbound,
            accepts_reverse_sessions: from.accepts_reverse_sessions,
            is_relay: from.is_relay,
            relays: from.relays.iter().map(ToString::to_string).collect(),
            private_gateways: from.private_gateways.iter().map(Into::into).collect(),
        }
    }
}
