//! Selects the endpoints for a connection from another cluster, and with them its mTLS mode.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use agent_data_plane::ExportedPort;
use agent_data_plane::endpoint_selector::{EndpointSelector, EndpointTraits};

use crate::client_key::ClientKey;
use crate::pick::{self, Choice};
use crate::refusal::RefusalReason;

/// The ready endpoints that a client has asked for.
#[derive(Debug)]
pub struct Candidates<'a> {
    route: &'a ExportedPort,
    endpoints: Vec<SocketAddr>,
    selector: Option<EndpointSelector>,
}

impl<'a> Candidates<'a> {
    /// `subset` is the name of a subset, an [`EndpointSelector`], or empty.
    ///
    /// # Errors
    /// With [`RefusalReason::UnknownSubset`].
    pub fn new(route: &'a ExportedPort, subset: &str) -> Result<Self, RefusalReason> {
        let selector = EndpointSelector::parse(subset);
        let endpoints = match &selector {
            Some(selector) => selected_by(route, selector),
            None => {
                let all = route.endpoints_of(subset);
                let mut all = Vec::from_iter(all.ok_or(RefusalReason::UnknownSubset)?.clone());
                if subset.is_empty() {
                    all.retain(|it| {
                        !route
                            .traits
                            .get(it)
                            .is_some_and(EndpointTraits::is_subset_only)
                    });
                }
                all
            }
        };

        Ok(Self {
            route,
            endpoints,
            selector,
        })
    }

    /// The endpoints to forward TLS to, in the order to try them. `None` if the gateway terminates
    /// mTLS for this connection: the first choice has no sidecar, or the client does not know the
    /// identity of any.
    pub fn for_relay(&self, choice: Choice, limit: usize) -> Option<Vec<SocketAddr>> {
        if self.endpoints.is_empty() {
            return self.route.end_to_end.then(Vec::new);
        }

        let is_verifiable = |address: &SocketAddr| {
            let identity = self.traits(address).map(|traits| traits.identity);
            !self.route.is_end_to_end(address)
                || self
                    .selector
                    .as_ref()
                    .is_none_or(|it| Some(it.identity) == identity)
        };

        let mut order = self.order(is_verifiable, choice, limit);
        let is_relayed = order
            .first()
            .is_some_and(|first| self.route.is_end_to_end(first));
        order.retain(|address| self.route.is_end_to_end(address));
        is_relayed.then_some(order)
    }

    /// The endpoints for a connection whose mTLS the gateway has terminated. Those with a sidecar
    /// are used only if there are no others, because they may require mTLS.
    pub fn for_plaintext(&self, choice: Choice, limit: usize) -> Vec<SocketAddr> {
        let has_others = self
            .endpoints
            .iter()
            .any(|address| !self.route.is_end_to_end(address));

        self.order(
            |address| !(has_others && self.route.is_end_to_end(address)),
            choice,
            limit,
        )
    }

    /// The selected endpoint comes first. Its substitutes have the same order in all gateways, so
    /// that session affinity lasts.
    fn order(
        &self,
        is_usable: impl Fn(&SocketAddr) -> bool,
        choice: Choice,
        limit: usize,
    ) -> Vec<SocketAddr> {
        let usable = self.endpoints.iter().copied().filter(is_usable);
        let Some(selector) = &self.selector else {
            return pick::endpoints(&usable.collect(), choice, limit);
        };

        let (mut order, others): (Vec<_>, Vec<_>) = usable.partition(|address| {
            self.traits(address)
                .is_some_and(|traits| traits.id == selector.id)
        });

        let substitutes = Choice::Client(ClientKey::of_endpoint(selector.id));
        order.extend(pick::endpoints(
            &BTreeSet::from_iter(others),
            substitutes,
            limit.saturating_sub(order.len()),
        ));
        order
    }

    fn traits(&self, address: &SocketAddr) -> Option<&EndpointTraits> {
        self.route.traits.get(address)
    }
}

/// An endpoint for subsets only is no substitute for an ordinary one.
fn selected_by(route: &ExportedPort, selector: &EndpointSelector) -> Vec<SocketAddr> {
    let matching = route.traits.iter().filter(|(_, it)| selector.matches(it));
    let (subset_only, ordinary): (Vec<_>, Vec<_>) =
        matching.partition(|(_, it)| it.is_subset_only());

    let names_subset = selector.labels.as_ref().is_none_or(|it| !it.is_empty());
    let is_named = subset_only.iter().any(|(_, it)| it.id == selector.id);
    let endpoints = if names_subset && (is_named || ordinary.is_empty()) {
        [subset_only, ordinary].concat()
    } else {
        ordinary
    };
    endpoints.into_iter().map(|(address, _)| *address).collect()
}

#[cfg(test)]
mod tests;
