//! Keeps what Envoy rejects from affecting anything else on a delta stream.
//!
//! Envoy can drop a whole response because of one resource, and a whole resource because of one
//! route. After a rejection, the session therefore sends each half of the response again, until the
//! rejected resources are alone. It then finds their invalid [`parts`] with [`probe`]s, and leaves
//! these out until they change. A new Envoy is not ready before this has ended ([`startup`]).
//!
//! Any pod can claim a rejection, so the result applies only to the stream that reports it.

mod parts;
mod probe;
mod startup;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_envoy_api::envoy::config::core::v3::Node;
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};

use self::parts::LeftOut;
use self::probe::{Progress, Search};
use self::startup::Startup;
use super::{Acknowledgement, Delta, Outcome, Session};
use crate::rejection::Rejection;
use crate::resource::{ResourceType, Snapshot};

type ResourceKey = (ResourceType, String);

/// A [`Delta`] session that leaves out what its Envoy rejects.
#[derive(Debug)]
pub struct Containment {
    delta: Delta,
    /// The resources with all their parts.
    wanted: Arc<Snapshot>,
    /// The resources that Envoy rejects alone, with its errors.
    errors: BTreeMap<ResourceKey, String>,
    searches: BTreeMap<ResourceKey, Search>,
    /// The resources that Envoy has rejected once more during their search.
    rejected_again: BTreeSet<ResourceKey>,
    left_out: BTreeMap<ResourceKey, LeftOut>,
    /// The last reaction to listeners during a search in them. Telemetry and patches must not take
    /// the error for theirs.
    deferred: Option<Acknowledgement>,
    startup: Startup,
}

impl Containment {
    /// Gives the session the wanted resources without the left-out parts.
    fn apply(&mut self) -> Vec<DeltaDiscoveryResponse> {
        let mut snapshot = Arc::clone(&self.wanted);
        self.left_out.retain(|(kind, name), left_out| {
            let wanted = self.wanted.resources(*kind).get(name);
            let Some(rest) = wanted.and_then(|wanted| left_out.remove_from(*kind, wanted)) else {
                return false;
            };
            Arc::make_mut(&mut snapshot)
                .resources_mut(*kind)
                .offer([(name.clone(), rest)].into());
            true
        });

        self.startup.add_listener(&mut snapshot);
        self.errors
            .retain(|(kind, name), _| snapshot.resources(*kind).get(name).is_some());
        self.delta.on_snapshot(snapshot)
    }

    /// Narrows down a rejected response with these resources.
    fn narrow(
        &mut self,
        kind: ResourceType,
        names: &[String],
        error: &str,
    ) -> Vec<DeltaDiscoveryResponse> {
        // Envoy applies each listener by itself, and names the rejected ones.
        if names.len() > 1 && kind != ResourceType::Listener {
            let halves = names.chunks(names.len().div_ceil(2));
            return halves
                .filter_map(|half| self.delta.resend(kind, half))
                .collect();
        }

        let mut probes = Vec::new();
        for name in names {
            let key = (kind, name.clone());
            if kind != ResourceType::Listener || error.contains(&format!("{name}: ")) {
                self.errors.insert(key.clone(), error.to_owned());
            }

            let sent = self.delta.snapshot().resources(kind).get(name);
            let parts = sent
                .map(|resource| parts::split(kind, resource))
                .unwrap_or_default();

            match self.searches.entry(key) {
                Entry::Occupied(running) => drop(self.rejected_again.insert(running.key().clone())),
                Entry::Vacant(_) if parts.is_empty() => {}
                Entry::Vacant(entry) => {
                    let (search, first) = Search::start(name, parts);
                    entry.insert(search);
                    probes.push(first);
                }
            }
        }

        probes
    }

    fn on_probe_result(
        &mut self,
        request: &DeltaDiscoveryRequest,
    ) -> Option<Vec<DeltaDiscoveryResponse>> {
        let mut searches = self.searches.iter_mut();
        let (key, progress) =
            searches.find_map(|(key, it)| Some((key.clone(), it.advance(request)?)))?;

        Some(match progress {
            Progress::Continues(probes) => probes,
            Progress::Ended(invalid) => {
                self.searches.remove(&key);
                self.left_out
                    .entry(key.clone())
                    .or_default()
                    .extend(invalid);
                let mut responses = self.apply();

                // The result can be outdated. Another rejection starts a search in the current
                // version.
                if self.rejected_again.remove(&key) && responses.is_empty() {
                    responses.extend(self.delta.resend(key.0, &[key.1]));
                }

                responses
            }
        })
    }

    fn on_resource_request(
        &mut self,
        mut request: DeltaDiscoveryRequest,
    ) -> Outcome<DeltaDiscoveryResponse> {
        let mut responses = Vec::new();
        if self.startup.observe(&mut request, &self.wanted) {
            responses = self.apply();
        }

        let [names, removed] = self.delta.answered_names(&request);
        let outcome = self.delta.on_request(request);
        responses.extend(outcome.responses);

        match &outcome.acknowledgement {
            Some(Acknowledgement::Nack { kind, error }) if !names.is_empty() => {
                // Envoy has dropped the removals with the rest.
                responses.extend(self.delta.remove_again(*kind, removed));
                responses.extend(self.narrow(*kind, &names, error));
            }
            // Envoy accepts a repeated secret without reading it.
            Some(Acknowledgement::Ack { kind, .. })
                if *kind != ResourceType::Secret && !self.errors.is_empty() =>
            {
                for name in names {
                    self.errors.remove(&(*kind, name));
                }
            }
            _ => {}
        }

        Outcome {
            responses,
            acknowledgement: outcome.acknowledgement,
        }
    }

    /// Envoy validates a certificate together with the listener that uses it, so a change of either
    /// can correct the error of both.
    fn forget_tls_errors(&mut self, next: &Snapshot) {
        let [has_new_secrets, has_new_listeners] = [ResourceType::Secret, ResourceType::Listener]
            .map(|kind| self.wanted.resources(kind).version() != next.resources(kind).version());
        if has_new_secrets {
            self.left_out
                .retain(|(kind, _), _| *kind != ResourceType::Listener);
        }

        self.errors.retain(|(kind, name), _| {
            let is_same =
                || self.wanted.resources(*kind).get(name) == next.resources(*kind).get(name);
            *kind != ResourceType::Secret || (!has_new_listeners && is_same())
        });
    }

    fn is_searching(&self, kind: ResourceType) -> bool {
        self.searches.keys().any(|(other, _)| *other == kind)
    }

    /// Whether Envoy has its route configurations, and all other routes and listeners that it
    /// accepts.
    fn has_routes(&self) -> bool {
        // Envoy requests no routes if only a left-out host refers to them.
        let lacks_hosts = self
            .left_out
            .keys()
            .any(|(kind, _)| *kind == ResourceType::Listener);
        let is_settled = |kind| {
            let is_needless = self.wanted.resources(kind).iter().next().is_none() || lacks_hosts;
            (self.delta.is_subscribed(kind) || is_needless) && self.rejected(kind).is_some()
        };

        [
            ResourceType::Listener,
            ResourceType::Route,
            ResourceType::VirtualHost,
        ]
        .into_iter()
        .all(is_settled)
            && self
                .rejected(ResourceType::Route)
                .is_some_and(BTreeSet::is_empty)
            && self.rejected(ResourceType::Secret).is_some()
    }
}

impl Session for Containment {
    type Request = DeltaDiscoveryRequest;
    type Response = DeltaDiscoveryResponse;

    fn new(snapshot: Arc<Snapshot>) -> Self {
        Self {
            delta: Delta::new(Arc::clone(&snapshot)),
            wanted: snapshot,
            errors: BTreeMap::new(),
            searches: BTreeMap::new(),
            rejected_again: BTreeSet::new(),
            left_out: BTreeMap::new(),
            deferred: None,
            startup: Startup::Unknown,
        }
    }

    fn requested_clusters(request: &Self::Request) -> &[String] {
        Delta::requested_clusters(request)
    }

    fn requested_secrets(request: &Self::Request) -> &[String] {
        Delta::requested_secrets(request)
    }

    fn held_resources(request: &Self::Request, kind: ResourceType) -> Vec<(&str, &str)> {
        Delta::held_resources(request, kind)
    }

    fn has_dropped_cluster(request: &Self::Request, name: &str) -> bool {
        Delta::has_dropped_cluster(request, name)
    }

    fn take_resources(response: &mut Self::Response) -> Self::Response {
        Delta::take_resources(response)
    }

    fn node(request: &Self::Request) -> Option<&Node> {
        Delta::node(request)
    }

    fn on_request(&mut self, request: Self::Request) -> Outcome<Self::Response> {
        let mut outcome = match self.on_probe_result(&request) {
            Some(responses) => Outcome {
                responses,
                acknowledgement: None,
            },
            None => self.on_resource_request(request),
        };

        if self.is_searching(ResourceType::Listener) {
            let for_listeners = outcome
                .acknowledgement
                .take_if(|it| it.kind() == ResourceType::Listener);
            self.deferred = for_listeners.or_else(|| self.deferred.take());
        } else if outcome.acknowledgement.is_none() {
            outcome.acknowledgement = self.deferred.take();
        }

        if self.startup == Startup::Waiting && self.has_routes() {
            self.startup = Startup::Done;
            outcome.responses.extend(self.apply());
        }

        outcome
    }

    fn on_snapshot(&mut self, snapshot: Arc<Snapshot>) -> Vec<Self::Response> {
        self.forget_tls_errors(&snapshot);
        self.wanted = snapshot;
        self.apply()
    }

    fn is_accepted(&self) -> bool {
        self.searches.is_empty() && self.startup != Startup::Waiting && self.delta.is_accepted()
    }

    fn rejected(&self, kind: ResourceType) -> Option<&BTreeSet<String>> {
        if self.is_searching(kind) {
            None
        } else {
            self.delta.rejected(kind)
        }
    }

    fn accepts_listeners(&self) -> Option<bool> {
        if self.is_searching(ResourceType::Listener) {
            None
        } else {
            self.delta.accepts_listeners()
        }
    }

    fn is_narrowing(&self) -> bool {
        self.errors
            .keys()
            .any(|(kind, _)| self.rejected(*kind).is_none())
    }

    fn rejections(&self) -> Vec<Rejection> {
        let rejection =
            |(kind, name): &ResourceKey, part: Option<&String>, error: &String| Rejection {
                kind: *kind,
                name: name.clone(),
                part: part.cloned(),
                error: error.clone(),
            };

        let resources = self
            .errors
            .iter()
            .map(|(key, error)| rejection(key, None, error));

        let parts = self.left_out.iter().flat_map(|(key, left_out)| {
            left_out
                .errors()
                .map(move |(part, error)| rejection(key, Some(part), error))
        });
        resources.chain(parts).collect()
    }
}

#[cfg(test)]
mod tests;
