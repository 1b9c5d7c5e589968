//! Creates the responses of a delta stream, and records them as sent.

use std::collections::BTreeSet;

use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryResponse, Resource as WireResource,
};

use super::{Delta, SentResponse, TypeState};
use crate::ingress::tls::CERTIFICATE_PREFIX;
use crate::resource::ResourceType;

impl Delta {
    /// Creates a response with the resources in `names` that exist, and records it as sent.
    pub(super) fn respond(
        &mut self,
        kind: ResourceType,
        names: BTreeSet<String>,
        removed: BTreeSet<String>,
    ) -> DeltaDiscoveryResponse {
        self.last_nonce += 1;

        let current = self.snapshot.resources(kind);
        let TypeState {
            subscription,
            unacknowledged,
        } = self.types.entry(kind).or_default();

        let mut resources = Vec::new();
        let sent = names
            .iter()
            .filter_map(|name| Some((name, current.get(name)?)));
        subscription.held.update(current, &names);

        for (name, resource) in sent {
            resources.push(WireResource {
                name: name.clone(),
                version: resource.version.to_string(),
                resource: Some(resource.body.to_any()),
                ..WireResource::default()
            });
        }

        subscription.record_removed(&removed);
        let version = current.version().to_string();
        let sent = SentResponse {
            version: version.clone(),
            names: names.into_iter().collect(),
            removed: removed.iter().cloned().collect(),
        };

        unacknowledged.insert(self.last_nonce, sent);
        DeltaDiscoveryResponse {
            system_version_info: version,
            resources,
            type_url: kind.type_url(),
            removed_resources: removed.into_iter().collect(),
            nonce: self.last_nonce.to_string(),
        }
    }

    /// The same, but each certificate of an ingress gateway gets its own response: Envoy reports an
    /// invalid secret only once.
    pub(super) fn respond_separately(
        &mut self,
        kind: ResourceType,
        mut names: BTreeSet<String>,
        removed: BTreeSet<String>,
    ) -> Vec<DeltaDiscoveryResponse> {
        let is_separate =
            |name: &String| kind == ResourceType::Secret && name.starts_with(CERTIFICATE_PREFIX);
        let separate: Vec<String> = names.extract_if(.., is_separate).collect();

        let mut responses = Vec::new();
        if separate.is_empty() || !names.is_empty() || !removed.is_empty() {
            responses.push(self.respond(kind, names, removed));
        }

        responses.extend(
            separate
                .into_iter()
                .map(|name| self.respond(kind, [name].into(), BTreeSet::new())),
        );
        responses
    }

    /// Sends the endpoints of replaced clusters, now or when Envoy subscribes to them.
    pub(super) fn resend_endpoints(
        &mut self,
        replaced: BTreeSet<String>,
    ) -> Option<DeltaDiscoveryResponse> {
        if !self.is_subscribed(ResourceType::Endpoint) {
            self.replaced_clusters.extend(replaced);
            return None;
        }
        self.resend(ResourceType::Endpoint, &Vec::from_iter(replaced))
    }

    /// Announces removals again, unless the resources exist again.
    pub(in crate::session) fn remove_again(
        &mut self,
        kind: ResourceType,
        mut names: Vec<String>,
    ) -> Option<DeltaDiscoveryResponse> {
        names.retain(|name| self.snapshot.resources(kind).get(name).is_none());
        if names.is_empty() {
            return None;
        }

        Some(self.respond(kind, BTreeSet::new(), names.into_iter().collect()))
    }

    /// Sends the current versions of resources again, if they are still subscribed to.
    pub(in crate::session) fn resend(
        &mut self,
        kind: ResourceType,
        names: &[String],
    ) -> Option<DeltaDiscoveryResponse> {
        let subscription = &self.types.get(&kind)?.subscription;
        let current = self.snapshot.resources(kind);
        let is_needed =
            |name: &&String| subscription.contains(name, current) && current.get(name).is_some();
        let names: BTreeSet<String> = names.iter().filter(is_needed).cloned().collect();
        if names.is_empty() {
            return None;
        }

        Some(self.respond(kind, names, BTreeSet::new()))
    }
}
