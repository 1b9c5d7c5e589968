//! What the catalog, the values and the Service of the gateways say about the paths to a new
//! cluster. Pure.

use federation_model::{Cluster, ClusterId, FederationView, Lease, Link};
use serde_json::{Value, json};

use crate::catalog::CatalogView;
use crate::failure::Failure;
use crate::kubernetes::{LoadBalancerIngress, Service};
use crate::setup::facts::Facts;
use crate::setup::{GATEWAY, abbreviate, problem};
use crate::values::Values;

/// What the probes of all east-west gateways show about one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Observation {
    /// Another cluster has reached its gateways, or there is no other. An outage must not change
    /// the values of a member.
    Reachable,
    /// It has not registered, or no probe shows a path in one direction only.
    Unclear,
    /// Its gateways have no address.
    NoAddress(String),
    /// It reaches clusters that cannot reach it.
    OneWay(String),
}

impl Observation {
    pub(super) fn new(name: &ClusterId, catalog: &CatalogView) -> Self {
        let Some(own) = catalog.view.clusters.get(name) else {
            return Self::Unclear;
        };

        let link =
            |from: &ClusterId, to: &ClusterId| catalog.failover_inputs.get(from)?.links.get(to);

        let others = || {
            catalog
                .view
                .clusters
                .values()
                .filter(|other| other.id != *name)
        };

        // A link keeps its round trip while it is down.
        let has_answered = |link: &Link| link.round_trip.is_some() && link.relays.is_empty();
        if others().any(|other| link(&other.id, name).is_some_and(has_answered)) {
            return Self::Reachable;
        }

        let addresses = own.gateway_host_ports();
        if addresses.is_empty() {
            return Self::NoAddress(format!(
                "the Service {GATEWAY} in {name} has had no address"
            ));
        }

        if others().next().is_none() {
            return Self::Reachable;
        }

        let is_one_way = |other: &&Cluster| {
            matches!(other.lease, Lease::Held { .. })
                && link(name, &other.id)
                    .is_some_and(|link| link.is_reachable() && has_answered(link))
                && link(&other.id, name)
                    .is_some_and(|link| !link.is_reachable() || !link.relays.is_empty())
        };

        let names: Vec<String> = others()
            .filter(is_one_way)
            .map(|other| other.id.to_string())
            .collect();
        if names.is_empty() {
            return Self::Unclear;
        }

        let names = abbreviate(&names);
        let addresses = abbreviate(&addresses);
        Self::OneWay(format!(
            "{name} has reached {names}, but no cluster has reached its gateways at {addresses}"
        ))
    }
}

/// False if the values, without the defaults, say whether or where other clusters reach the
/// gateways.
pub(super) fn may_detect(values: &Values) -> bool {
    values.connectivity.inbound.is_none()
        && !values.connectivity.relay
        && values.agent.gateways.is_empty()
        && values.connectivity.private_gateways.is_empty()
}

/// The values after a detection. For a member, the cause can be an outage, and a deleted load
/// balancer would not get its address back.
pub(super) fn without_inbound(is_member: bool, services: &[Service]) -> Value {
    if is_member
        && services
            .iter()
            .any(|service| !service.balancer_addresses().is_empty())
    {
        return json!({"connectivity": {"inbound": false, "keepServiceType": true}});
    }
    json!({"connectivity": {"inbound": false}})
}

/// Whether a controller may still be creating a load balancer. Those of the clouds add a finalizer
/// first. So does ServiceLB of k3s, which works as soon as it lists the nodes.
pub(super) fn may_be_starting(service: &Service, facts: &Facts) -> bool {
    let is_node = |entry: &LoadBalancerIngress| facts.node_rank(&entry.ip).is_some();
    service.spec.r#type == "LoadBalancer"
        && !service.metadata.finalizers.is_empty()
        && !service.balancer_addresses().iter().any(is_node)
}

/// Warnings about the relays in the `values` of the cluster `name`. They can still join or opt in
/// later.
pub(crate) fn unusable_relays(
    name: &ClusterId,
    values: &Values,
    view: &FederationView,
) -> Vec<Failure> {
    let warning = |relay: ClusterId| {
        let opt_in = "isthmus join --context CONTEXT --relay";
        let (cause, next) = match view.clusters.get(&relay) {
            Some(known) if known.is_relay() => return None,
            None => (
                "is not in the clusterset",
                format!("check the name with isthmus clusters, or add it: {opt_in}"),
            ),
            Some(known) if known.has_no_inbound() => (
                "has no inbound address",
                "name another cluster with --relays".to_owned(),
            ),
            Some(_) => (
                "has not opted in",
                format!("with the context of {relay}: {opt_in}"),
            ),
        };

        Some(problem(
            format!("no connections reach {name} through {relay} yet: {relay} {cause}"),
            next,
        ))
    };

    let relays = values
        .connectivity
        .relays
        .iter()
        .filter_map(|relay| relay.parse().ok());

    relays
        .filter(|relay| relay != name)
        .filter_map(warning)
        .collect()
}

#[cfg(test)]
mod tests;
