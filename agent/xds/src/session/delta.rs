//! The delta variant: responses contain only changed resources, and the names of removed ones.

mod responses;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_envoy_api::envoy::config::core::v3::Node;
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};

use super::held::HeldVersions;
use super::subscription::Subscription;
use super::{Acknowledgement, MAX_NAMES, NO_NAMES, Outcome, Session};
use crate::resource::{ResourceType, Resources, Snapshot};

/// The order in which removals are sent: a resource is removed after those that refer to it.
const REMOVAL_ORDER: [ResourceType; 7] = [
    ResourceType::Listener,
    ResourceType::Extension,
    ResourceType::Route,
    ResourceType::VirtualHost,
    ResourceType::Cluster,
    ResourceType::Endpoint,
    ResourceType::Secret,
];

/// A `DeltaAggregatedResources` stream.
#[derive(Debug)]
pub struct Delta {
    snapshot: Arc<Snapshot>,
    types: BTreeMap<ResourceType, TypeState>,
    last_nonce: u64,
    /// Clusters that were replaced before Envoy subscribed to endpoints on this stream.
    replaced_clusters: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct TypeState {
    subscription: Subscription,
    /// Responses that Envoy has not acknowledged or rejected yet, by nonce.
    unacknowledged: BTreeMap<u64, SentResponse>,
}

#[derive(Debug)]
struct SentResponse {
    version: String,
    names: Vec<String>,
    removed: Vec<String>,
}

impl Delta {
    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    pub(super) fn is_subscribed(&self, kind: ResourceType) -> bool {
        self.types.contains_key(&kind)
    }

    /// The sent and the removed resources of the response that a request reacts to.
    pub(super) fn answered_names(&self, request: &DeltaDiscoveryRequest) -> [Vec<String>; 2] {
        let state =
            ResourceType::from_type_url(&request.type_url).and_then(|kind| self.types.get(&kind));
        let sent = state.and_then(|state| {
            state
                .unacknowledged
                .get(&request.response_nonce.parse().ok()?)
        });

        sent.map(|sent| [sent.names.clone(), sent.removed.clone()])
            .unwrap_or_default()
    }

    fn acknowledge(
        &mut self,
        kind: ResourceType,
        request: &DeltaDiscoveryRequest,
    ) -> Option<Acknowledgement> {
        let nonce: u64 = request.response_nonce.parse().ok()?;
        let TypeState {
            subscription,
            unacknowledged,
        } = self.types.get_mut(&kind)?;
        let sent = unacknowledged.remove(&nonce)?;
        let accepted = request.error_detail.is_none();

        // A resource can be deleted while its response is in flight.
        let mut names = sent.names;
        names.retain(|name| accepted || self.snapshot.resources(kind).get(name).is_some());
        subscription.record_acknowledgement(names, accepted);

        Some(Acknowledgement::new(
            kind,
            sent.version,
            request.error_detail.as_ref(),
        ))
    }
}

impl Session for Delta {
    type Request = DeltaDiscoveryRequest;
    type Response = DeltaDiscoveryResponse;

    fn new(snapshot: Arc<Snapshot>) -> Self {
        Self {
            snapshot,
            types: BTreeMap::new(),
            last_nonce: 0,
            replaced_clusters: BTreeSet::new(),
        }
    }

    fn take_resources(response: &mut Self::Response) -> Self::Response {
        Self::Response {
            resources: std::mem::take(&mut response.resources),
            ..Default::default()
        }
    }

    fn node(request: &Self::Request) -> Option<&Node> {
        request.node.as_ref()
    }

    fn requested_clusters(request: &Self::Request) -> &[String] {
        let is_cluster =
            ResourceType::from_type_url(&request.type_url) == Some(ResourceType::Cluster);
        if is_cluster {
            &request.resource_names_subscribe
        } else {
            &[]
        }
    }

    fn requested_secrets(request: &Self::Request) -> &[String] {
        let is_secret =
            ResourceType::from_type_url(&request.type_url) == Some(ResourceType::Secret);
        if is_secret {
            &request.resource_names_subscribe
        } else {
            &[]
        }
    }

    fn held_resources(request: &Self::Request, kind: ResourceType) -> Vec<(&str, &str)> {
        if ResourceType::from_type_url(&request.type_url) != Some(kind) {
            return Vec::new();
        }
        request
            .initial_resource_versions
            .iter()
            .map(|(name, version)| (name.as_str(), version.as_str()))
            .collect()
    }

    fn has_dropped_cluster(request: &Self::Request, name: &str) -> bool {
        let held = &request.initial_resource_versions;
        !held.is_empty() && !held.contains_key(name)
    }

    fn on_request(&mut self, request: Self::Request) -> Outcome<Self::Response> {
        let Some(kind) = ResourceType::from_type_url(&request.type_url) else {
            return Outcome::ignored();
        };

        let acknowledgement = self.acknowledge(kind, &request);

        // Each snapshot is sent at once, so an acknowledgement alone needs no response.
        if acknowledgement.is_some()
            && request.resource_names_subscribe.is_empty()
            && request.resource_names_unsubscribe.is_empty()
        {
            return Outcome {
                responses: Vec::new(),
                acknowledgement,
            };
        }

        let subscribed: usize = self
            .types
            .values()
            .map(|state| state.subscription.names.len())
            .sum();

        let remaining = MAX_NAMES.saturating_sub(subscribed);
        let current = self.snapshot.resources(kind);
        let TypeState { subscription, .. } = self.types.entry(kind).or_default();
        let had_wildcard = subscription.wildcard;
        let has_no_resources = request.initial_resource_versions.is_empty();

        let mut names = update_subscription(subscription, kind, request, current, remaining);

        if kind == ResourceType::Endpoint {
            let replaced = std::mem::take(&mut self.replaced_clusters);
            names.extend(
                replaced
                    .into_iter()
                    .filter(|name| subscription.contains(name, current)),
            );
        }

        let replaced = match kind {
            ResourceType::Cluster => subscription.modified(current),
            _ => BTreeSet::new(),
        };

        let mut removed: BTreeSet<String> = names
            .iter()
            .filter(|name| current.get(name).is_none())
            .cloned()
            .collect();

        removed.extend(subscription.removed(current));
        names.retain(|name| !removed.contains(name));
        names.extend(subscription.outdated(current));

        // Envoy waits for the response to a new wildcard subscription, even if there are no
        // resources.
        let is_awaited = subscription.wildcard && !had_wildcard && has_no_resources;

        let mut responses = Vec::new();
        if is_awaited || !names.is_empty() || !removed.is_empty() {
            responses = self.respond_separately(kind, names, removed);
        }

        responses.extend(self.resend_endpoints(replaced));
        Outcome {
            responses,
            acknowledgement,
        }
    }

    fn on_snapshot(&mut self, snapshot: Arc<Snapshot>) -> Vec<Self::Response> {
        let previous = std::mem::replace(&mut self.snapshot, Arc::clone(&snapshot));
        let is_changed =
            |kind| previous.resources(kind).version() != snapshot.resources(kind).version();
        let modified_clusters = match self.types.get(&ResourceType::Cluster) {
            Some(clusters) if is_changed(ResourceType::Cluster) => {
                let clusters_before = previous.resources(ResourceType::Cluster);
                clusters
                    .subscription
                    .modified_since(clusters_before, snapshot.resources(ResourceType::Cluster))
            }
            _ => BTreeSet::new(),
        };

        let mut responses = Vec::new();

        for kind in ResourceType::ALL {
            let Some(TypeState {
                subscription,
                unacknowledged,
            }) = self.types.get_mut(&kind)
            else {
                continue;
            };

            let resend = match kind {
                ResourceType::Endpoint => &modified_clusters,
                ResourceType::Extension if is_changed(kind) => &unacknowledged
                    .values()
                    .flat_map(|sent| sent.names.clone())
                    .collect(),
                _ => &BTreeSet::new(),
            };

            let names = subscription.take_changes(
                previous.resources(kind),
                snapshot.resources(kind),
                resend,
            );

            // A domain can move to another virtual host, and Envoy rejects two hosts with the same
            // domain.
            let removed = match kind {
                ResourceType::VirtualHost if !names.is_empty() => {
                    subscription.removed_since(previous.resources(kind), snapshot.resources(kind))
                }
                _ => BTreeSet::new(),
            };

            if !names.is_empty() {
                responses.extend(self.respond_separately(kind, names, removed));
            }
        }

        for kind in REMOVAL_ORDER.into_iter().filter(|kind| is_changed(*kind)) {
            let Some(state) = self.types.get(&kind) else {
                continue;
            };

            let removed = state
                .subscription
                .removed_since(previous.resources(kind), snapshot.resources(kind));
            if !removed.is_empty() {
                responses.push(self.respond(kind, BTreeSet::new(), removed));
            }
        }

        responses
    }

    fn is_accepted(&self) -> bool {
        let is_accepted = |state: &TypeState| {
            state.unacknowledged.is_empty() && !state.subscription.has_rejected_resources()
        };
        self.types.values().all(is_accepted)
    }

    fn rejected(&self, kind: ResourceType) -> Option<&BTreeSet<String>> {
        let Some(state) = self.types.get(&kind) else {
            return Some(&NO_NAMES);
        };
        if state.unacknowledged.is_empty() {
            Some(&state.subscription.rejected)
        } else {
            None
        }
    }

    fn accepts_listeners(&self) -> Option<bool> {
        self.rejected(ResourceType::Listener)
            .map(BTreeSet::is_empty)
    }
}

/// Applies a request, with at most `remaining` new names. Returns the names that need a response
/// even if their resources have not changed.
fn update_subscription(
    subscription: &mut Subscription,
    kind: ResourceType,
    request: DeltaDiscoveryRequest,
    current: &Resources,
    remaining: usize,
) -> BTreeSet<String> {
    let is_first = subscription.start();
    if is_first {
        // `forget_unsubscribed` below removes those that this request does not subscribe to.
        let versions = request
            .initial_resource_versions
            .into_iter()
            .take(remaining)
            .collect();
        subscription.held = HeldVersions::reported(versions, current);

        // The legacy wildcard. It remains in force when names are added later. Envoy subscribes
        // to virtual hosts without any name.
        subscription.wildcard = (kind.is_full_state() || kind == ResourceType::VirtualHost)
            && request.resource_names_subscribe.is_empty();
    }

    // Subscriptions are handled even if the nonce is stale: in the delta variant they are
    // independent of it.
    let mut names = BTreeSet::new();

    for name in request.resource_names_subscribe.into_iter().take(remaining) {
        if name == "*" {
            subscription.wildcard = true;
            continue;
        }

        // A resource that Envoy subscribes to again is sent again, even if it was sent before.
        // Only the first request states reliably what Envoy has.
        let has_current = current
            .get(&name)
            .is_some_and(|resource| subscription.holds(&name, resource));

        if !(is_first && has_current) {
            names.insert(name.clone());
        }

        subscription.names.insert(name);
    }

    for name in request.resource_names_unsubscribe {
        if name == "*" {
            subscription.wildcard = false;
        } else if subscription.names.remove(&name) && subscription.wildcard && current.lists(&name)
        {
            // The wildcard still includes the resource. The protocol requires a response that
            // contains it.
            names.insert(name);
        }
    }

    subscription.forget_unsubscribed();
    names
}

#[cfg(test)]
mod tests;
