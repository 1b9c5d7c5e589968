//! Completed drains, and the connections that a gateway reports for them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_data_plane::CompletedDrain;
use federation_model::drain::{DrainScope, MAX_PARTIAL_DRAINS};

use super::{ConvertError, Problem, field};
use crate::gateway as wire;

/// Maximum number of drains: those of services and zones, and one of the whole cluster.
const MAX_DRAINS: usize = MAX_PARTIAL_DRAINS + 1;

pub(super) fn from_wire(
    from: Vec<wire::CompletedDrain>,
) -> Result<BTreeMap<DrainScope, CompletedDrain>, ConvertError> {
    field::map(
        "drains",
        from,
        MAX_DRAINS,
        |wire::CompletedDrain {
             scope,
             closes,
             endpoints,
         }| {
            let scope = field::parse("scope", &scope)?;
            if !endpoints.is_empty() && !matches!(scope, DrainScope::Zone(_)) {
                let problem = Problem::Contradiction("must be empty unless the scope is a zone");
                return Err(ConvertError::new("endpoints", problem));
            }

            Ok((
                scope,
                CompletedDrain {
                    closes,
                    endpoints: addresses("endpoints", endpoints)?,
                },
            ))
        },
    )
}

pub(super) fn to_wire(from: &BTreeMap<DrainScope, CompletedDrain>) -> Vec<wire::CompletedDrain> {
    let drain = |(scope, drain): (&DrainScope, &CompletedDrain)| wire::CompletedDrain {
        scope: scope.to_string(),
        closes: drain.closes,
        endpoints: drain.endpoints.iter().map(ToString::to_string).collect(),
    };
    from.iter().map(drain).collect()
}

pub(super) fn addresses(name: &str, from: Vec<String>) -> Result<BTreeSet<IpAddr>, ConvertError> {
    field::list(name, from, usize::MAX, |text| {
        field::ip::<IpAddr>("", &text)
    })
}

/// Reads [`wire::ReportRequest::drained_connections`].
///
/// # Errors
/// If a scope is invalid or repeated, or if there are more scopes than a cluster can have drains.
pub fn connections_from_wire(
    from: Vec<wire::DrainedConnections>,
) -> Result<BTreeMap<DrainScope, u32>, ConvertError> {
    field::map("drained_connections", from, MAX_DRAINS, |entry| {
        Ok((field::parse("scope", &entry.scope)?, entry.open))
    })
}

/// Writes [`wire::ReportRequest::drained_connections`].
pub fn connections_to_wire(from: &BTreeMap<DrainScope, u32>) -> Vec<wire::DrainedConnections> {
    from.iter()
        .map(|(scope, &open)| wire::DrainedConnections {
            scope: scope.to_string(),
            open,
        })
        .collect()
}
