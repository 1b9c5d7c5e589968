//! The state-of-the-world variant: a request lists all subscribed names, and a response for
//! clusters or listeners contains all of them that exist.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_envoy_api::envoy::config::core::v3::Node;
use agent_envoy_api::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};
use prost_types::Any;

use super::held::HeldVersions;
use super::subscription::Subscription;
use super::{Acknowledgement, MAX_NAMES, NO_NAMES, Outcome, Session};
use crate::resource::{ResourceType, Snapshot};

/// A `StreamAggregatedResources` stream.
#[derive(Debug)]
pub struct Sotw {
    snapshot: Arc<Snapshot>,
    types: BTreeMap<ResourceType, TypeState>,
    last_nonce: u64,
}

#[derive(Debug, Default)]
struct TypeState {
    subscription: Subscription,
    /// Whether a request has contained a name or `*`. After that, an empty list subscribes to
    /// nothing instead of all.
    explicit: bool,
    last_response: Option<SentResponse>,
}

/// The last response. Earlier ones are not tracked, because Envoy acknowledges responses in order.
#[derive(Debug)]
struct SentResponse {
    nonce: u64,
    version: String,
    names: Vec<String>,
    /// Whether Envoy accepted or rejected it.
    acknowledged: bool,
}

impl Sotw {
    /// Creates a response with the resources in `names`, and records it as sent. If Envoy deletes
    /// missing resources of this type, the response contains all subscribed ones. `retained` are
    /// removed resources that Envoy must not delete yet.
    fn respond(
        &mut self,
        kind: ResourceType,
        names: BTreeSet<String>,
        retained: Vec<Any>,
    ) -> DiscoveryResponse {
        self.last_nonce += 1;
        let current = self.snapshot.resources(kind);

        let TypeState {
            subscription,
            last_response,
            ..
        } = self.types.entry(kind).or_default();

        let is_included = |name: &String| {
            names.contains(name) || kind.is_full_state() && subscription.contains(name, current)
        };
        let included: Vec<_> = current
            .iter()
            .filter(|(name, _)| is_included(name))
            .collect();

        // A response with retained resources differs from the snapshot, so it needs a version of
        // its own.
        let version = format!(
            "{}{}",
            current.version(),
            if retained.is_empty() { "" } else { "+" }
        );

        let mut resources: Vec<Any> = Vec::with_capacity(included.len() + retained.len());
        if kind.is_full_state() && retained.is_empty() {
            subscription.held = HeldVersions::default();
        }

        let names = included.iter().map(|(name, _)| (*name).clone()).collect();
        subscription.held.update(current, &names);
        for (_, resource) in included {
            resources.push(resource.body.to_any());
        }

        resources.extend(retained);
        let nonce = self.last_nonce;
        *last_response = Some(SentResponse {
            nonce,
            version: version.clone(),
            names: Vec::from_iter(names),
            acknowledged: false,
        });

        DiscoveryResponse {
            version_info: version,
            resources,
            type_url: kind.type_url(),
            nonce: nonce.to_string(),
            ..DiscoveryResponse::default()
        }
    }
}

impl Session for Sotw {
    type Request = DiscoveryRequest;
    type Response = DiscoveryResponse;

    fn new(snapshot: Arc<Snapshot>) -> Self {
        Self {
            snapshot,
            types: BTreeMap::new(),
            last_nonce: 0,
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

    /// Envoy requests clusters on demand only with the delta variant.
    fn requested_clusters(_: &Self::Request) -> &[String] {
        &[]
    }

    fn requested_secrets(request: &Self::Request) -> &[String] {
        let is_secret =
            ResourceType::from_type_url(&request.type_url) == Some(ResourceType::Secret);
        if is_secret {
            &request.resource_names
        } else {
            &[]
        }
    }

    fn on_request(&mut self, request: Self::Request) -> Outcome<Self::Response> {
        let Some(kind) = ResourceType::from_type_url(&request.type_url) else {
            return Outcome::ignored();
        };

        let other_types = self.types.iter().filter(|(other, _)| **other != kind);
        let subscribed: usize = other_types
            .map(|(_, state)| state.subscription.names.len())
            .sum();
        let remaining = MAX_NAMES.saturating_sub(subscribed);
        let current = self.snapshot.resources(kind);

        let TypeState {
            subscription,
            explicit,
            last_response,
        } = self.types.entry(kind).or_default();

        let mut acknowledgement = None;

        if let Some(last) = last_response
            && !request.response_nonce.is_empty()
        {
            if request.response_nonce != last.nonce.to_string() {
                // Envoy sent this before it read the last response. Its next request repeats the
                // subscription.
                return Outcome::ignored();
            }

            if !std::mem::replace(&mut last.acknowledged, true) {
                let error = request.error_detail.as_ref();
                subscription
                    .record_acknowledgement(std::mem::take(&mut last.names), error.is_none());
                acknowledgement = Some(Acknowledgement::new(kind, last.version.clone(), error));
            }
        }

        let is_first = subscription.start();
        let had_wildcard = subscription.wildcard;
        let mut names: BTreeSet<String> =
            request.resource_names.into_iter().take(remaining).collect();
        let has_star = names.remove("*");
        *explicit |= has_star || !names.is_empty();
        subscription.wildcard = has_star || kind.is_full_state() && !*explicit;

        let previous = std::mem::replace(&mut subscription.names, names);
        subscription.forget_unsubscribed();

        let has_new_names = !had_wildcard
            && subscription
                .names
                .iter()
                .any(|name| !previous.contains(name));
        let outdated = subscription.outdated(current);

        // Envoy waits for the response to a new subscription of these kinds, even if no resource
        // exists.
        let is_awaited = subscription.wildcard && (is_first || !had_wildcard)
            || has_new_names && kind.is_full_state();

        let responses = if is_awaited || !outdated.is_empty() {
            vec![self.respond(kind, outdated, Vec::new())]
        } else {
            Vec::new()
        };

        Outcome {
            responses,
            acknowledgement,
        }
    }

    fn on_snapshot(&mut self, snapshot: Arc<Snapshot>) -> Vec<Self::Response> {
        let previous = std::mem::replace(&mut self.snapshot, Arc::clone(&snapshot));
        let modified_clusters =
            self.types
                .get(&ResourceType::Cluster)
                .map_or_else(BTreeSet::new, |clusters| {
                    clusters
                        .subscription
                        .modified(snapshot.resources(ResourceType::Cluster))
                });

        let mut responses = Vec::new();
        let mut delete_clusters = false;

        for kind in ResourceType::ALL {
            let Some(TypeState {
                subscription,
                last_response,
                ..
            }) = self.types.get_mut(&kind)
            else {
                continue;
            };

            let current = snapshot.resources(kind);
            let resend = match kind {
                ResourceType::Endpoint => &modified_clusters,
                ResourceType::Extension
                    if previous.resources(kind).version() != current.version() =>
                {
                    &last_response
                        .iter()
                        .flat_map(|sent| sent.names.clone())
                        .collect()
                }
                _ => &BTreeSet::new(),
            };

            let names = subscription.take_changes(previous.resources(kind), current, resend);
            let removed = subscription.removed(current);

            if !kind.is_full_state() {
                // No response announces the removal: Envoy drops these resources when nothing
                // refers to them.
                subscription.record_removed(&removed);
            }

            if kind == ResourceType::Cluster && !removed.is_empty() {
                // Routes may still refer to the removed clusters, so Envoy deletes them after it
                // has the new routes.
                delete_clusters = true;

                if !names.is_empty() {
                    let resources = removed
                        .iter()
                        .filter_map(|name| previous.resources(kind).get(name));
                    let retained = resources.map(|resource| resource.body.to_any()).collect();
                    responses.push(self.respond(kind, names, retained));
                }
            } else if !names.is_empty() || kind.is_full_state() && !removed.is_empty() {
                responses.push(self.respond(kind, names, Vec::new()));
            }
        }

        if delete_clusters {
            responses.push(self.respond(ResourceType::Cluster, BTreeSet::new(), Vec::new()));
        }

        responses
    }

    fn is_accepted(&self) -> bool {
        let is_accepted = |state: &TypeState| {
            state
                .last_response
                .as_ref()
                .is_none_or(|last| last.acknowledged)
                && !state.subscription.has_rejected_resources()
        };
        self.types.values().all(is_accepted)
    }

    fn rejected(&self, kind: ResourceType) -> Option<&BTreeSet<String>> {
        let Some(state) = self.types.get(&kind) else {
            return Some(&NO_NAMES);
        };

        // Reactions to earlier responses are ignored.
        let is_answered = state
            .last_response
            .as_ref()
            .is_none_or(|last| last.acknowledged);
        is_answered.then_some(&state.subscription.rejected)
    }
}

#[cfg(test)]
mod tests;
