//! The services that a rule forwards requests to, and those that get a copy.

use agent_policy::{ClusterDomain, Destination, Mirror, Share, WeightedDestination};
use federation_model::Namespace;
use serde::Deserialize;

use super::headers::Headers;
use super::host::{Host, SubsetName};
use super::values::{Number, Percentage, PortSelector};
use crate::list::{List, convert_each};
use crate::{FieldPath, Finding};

/// Istio's `Destination`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct IstioDestination {
    /// `serde` cannot parse it, because its meaning depends on the cluster domain.
    host: String,
    subset: Option<SubsetName>,
    port: Option<PortSelector>,
}

impl IstioDestination {
    /// The service that a resource of this namespace means. `field` is the key of the destination.
    pub(super) fn into_destination(
        self,
        field: &str,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<Destination, Finding> {
        let host = Host::parse(&self.host, cluster_domain)
            .map_err(|message| Finding::new(FieldPath::of(&[field, "host"]), message))?;

        Ok(Destination {
            service: host.into_service(namespace),
            port: self.port.map(|port| port.number.0),
            subset: self.subset.map(|SubsetName(name)| name),
            route_namespace: Some(namespace.clone()),
        })
    }
}

/// Istio's `HTTPRouteDestination`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WeightedTarget {
    destination: IstioDestination,
    /// Envoy adds the weights, and the sum must fit into 32 bits.
    weight: Option<Number<0, 1_000_000>>,
    #[serde(default)]
    headers: Headers,
}

/// The destinations of a rule. One of them has a weight.
#[derive(Default, Deserialize)]
#[serde(try_from = "List<WeightedTarget, 100>")]
pub(super) struct Targets(Vec<WeightedTarget>);

impl TryFrom<List<WeightedTarget, 100>> for Targets {
    type Error = &'static str;

    fn try_from(List(targets): List<WeightedTarget, 100>) -> Result<Self, Self::Error> {
        let has_weight =
            |target: &WeightedTarget| target.weight.is_some_and(|weight| weight.0 != 0);
        if targets.len() > 1 && !targets.iter().any(has_weight) {
            return Err("has several destinations, but none with a weight");
        }
        Ok(Self(targets))
    }
}

impl Targets {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn into_destinations(
        self,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<Vec<WeightedDestination>, Finding> {
        let is_only = self.0.len() == 1;
        convert_each(&["route"], self.0, |target| {
            Ok(WeightedDestination {
                to: Some(target.destination.into_destination(
                    "destination",
                    namespace,
                    cluster_domain,
                )?),
                weight: if is_only {
                    1
                } else {
                    target.weight.map_or(0, |weight| weight.0)
                },
                request: target.headers.request.changes,
                host: target.headers.request.host,
                response: target.headers.response.0,
            })
        })
    }
}

/// Istio's `HTTPMirrorPolicy`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorPolicy {
    destination: IstioDestination,
    percentage: Option<Percentage>,
}

impl MirrorPolicy {
    pub(super) fn into_mirror(
        self,
        namespace: &Namespace,
        cluster_domain: &ClusterDomain,
    ) -> Result<Mirror, Finding> {
        let share = self.percentage.map_or(Share::ALL, Share::from);
        Ok(Mirror {
            to: self
                .destination
                .into_destination("destination", namespace, cluster_domain)?,
            share,
        })
    }
}
