//! Failover inputs of a cluster: link measurements and failover policies.

use federation_model::connectivity::MAX_RELAYS;
use federation_model::endpoint_list::MAX_ENDPOINT_LABELS;
use federation_model::export::{MAX_LABEL_VALUE, MAX_QUALIFIED_NAME};
use federation_model::failover_inputs::{
    FailoverInputs, MAX_LINKS, MAX_POLICIES, MAX_SUBSETS, RoutedSubset,
};
use federation_model::link::{Link, Percentiles};
use federation_model::{ClusterId, RoundTrip};

use super::{ConvertError, field, policy, recovery};
use crate::federation as wire;

impl TryFrom<wire::Outlook> for FailoverInputs {
    type Error = ConvertError;
    fn try_from(from: wire::Outlook) -> Result<Self, ConvertError> {
        Ok(Self {
            links: field::map("links", from.links, MAX_LINKS, link)?,
            policies: field::map("policies", from.policies, MAX_POLICIES, policy::from_wire)?,
            subsets: field::list("subsets", from.subsets, MAX_SUBSETS, subset)?,
        })
    }
}

impl TryFrom<wire::Outlook> for (ClusterId, FailoverInputs) {
    type Error = ConvertError;
    fn try_from(from: wire::Outlook) -> Result<Self, ConvertError> {
        Ok((field::parse("cluster", &from.cluster)?, from.try_into()?))
    }
}

fn subset(from: wire::RoutedSubset) -> Result<RoutedSubset, ConvertError> {
    let label = |(key, value)| {
        let key = field::bounded("key", key, MAX_QUALIFIED_NAME)?;
        Ok((key, field::bounded("value", value, MAX_LABEL_VALUE)?))
    };

    Ok(RoutedSubset {
        service: field::nested("service", from.service)?,
        labels: field::map(
            "labels",
            Vec::from_iter(from.labels),
            MAX_ENDPOINT_LABELS,
            label,
        )?,
    })
}

fn subset_to_wire(from: &RoutedSubset) -> wire::RoutedSubset {
    wire::RoutedSubset {
        service: Some((&from.service).into()),
        labels: from.labels.clone().into_iter().collect(),
    }
}

fn link(from: wire::Link) -> Result<(ClusterId, Link), ConvertError> {
    let percentiles = |from: wire::RoundTrips| Percentiles {
        p50: RoundTrip::from(from.p50_micros),
        p90: RoundTrip::from(from.p90_micros),
        p99: RoundTrip::from(from.p99_micros),
    };

    let loss_percent = field::range("lost_percent", from.lost_percent, 0, 100)?;
    let link = Link {
        round_trip: from.round_trips.map(percentiles),
        loss_percent: u8::try_from(loss_percent).unwrap_or(100),
        recovery: recovery::from_wire(from.recovery),
        relays: field::texts("relays", from.relays, MAX_RELAYS)?,
        is_lossy: from.is_lossy,
    };
    Ok((field::parse("cluster", &from.cluster)?, link))
}

impl From<(&ClusterId, &FailoverInputs)> for wire::Outlook {
    fn from((cluster, inputs): (&ClusterId, &FailoverInputs)) -> Self {
        Self {
            cluster: cluster.to_string(),
            ..inputs.into()
        }
    }
}

/// Leaves the cluster empty. The servers take it from the agent's certificate.
impl From<&FailoverInputs> for wire::Outlook {
    fn from(from: &FailoverInputs) -> Self {
        let link = |(cluster, link): (&ClusterId, &Link)| wire::Link {
            cluster: cluster.to_string(),
            round_trips: link.round_trip.map(|percentiles| wire::RoundTrips {
                p50_micros: percentiles.p50.micros(),
                p90_micros: percentiles.p90.micros(),
                p99_micros: percentiles.p99.micros(),
            }),
            lost_percent: link.loss_percent.into(),
            recovery: recovery::to_wire(link.recovery),
            relays: link.relays.iter().map(ToString::to_string).collect(),
            is_lossy: link.is_lossy,
        };

        Self {
            cluster: String::new(),
            links: from.links.iter().map(link).collect(),
            policies: from.policies.iter().map(policy::to_wire).collect(),
            subsets: from.subsets.iter().map(subset_to_wire).collect(),
        }
    }
}
