//! The subscription to one resource type on one stream, and the versions that Envoy has. Both
//! protocol variants use it.

use std::collections::BTreeSet;

use super::held::HeldVersions;
use crate::resource::{Resource, Resources};

/// The subscription to one type.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    started: bool,
    /// Whether all resources are subscribed to.
    pub(super) wildcard: bool,
    /// Names that are subscribed to explicitly.
    pub(super) names: BTreeSet<String>,
    /// The versions that Envoy has once it has read all sent responses, by resource name.
    pub(super) held: HeldVersions,
    /// The resources of rejected responses. They are sent again with the next change of the type.
    pub(super) rejected: BTreeSet<String>,
}

impl Subscription {
    /// Marks the subscription as started. Returns `true` for the first request of the type.
    pub(super) fn start(&mut self) -> bool {
        !std::mem::replace(&mut self.started, true)
    }

    /// Whether the resource is subscribed to. One that the wildcard no longer lists stays up to
    /// date, because Envoy still uses it.
    pub(super) fn contains(&self, name: &str, current: &Resources) -> bool {
        self.names.contains(name)
            || (self.wildcard && (self.held.get(name).is_some() || current.lists(name)))
    }

    /// Subscribed resources whose current version Envoy does not have.
    pub(super) fn outdated(&self, current: &Resources) -> BTreeSet<String> {
        let listed = self
            .wildcard
            .then(|| current.listed())
            .into_iter()
            .flatten();

        let held = self
            .wildcard
            .then(|| self.held.names())
            .into_iter()
            .flatten();

        let named = self
            .names
            .iter()
            .chain(held)
            .filter_map(|name| Some((name, current.get(name)?)));

        let outdated = listed
            .chain(named)
            .filter(|(name, resource)| !self.holds(name, resource));
        outdated.map(|(name, _)| name.clone()).collect()
    }

    /// Resources that Envoy has but that no longer exist.
    pub(super) fn removed(&self, current: &Resources) -> BTreeSet<String> {
        self.held
            .names()
            .filter(|name| current.get(name).is_none())
            .cloned()
            .collect()
    }

    /// The same after `previous` was replaced by `current`.
    pub(super) fn removed_since(
        &self,
        previous: &Resources,
        current: &Resources,
    ) -> BTreeSet<String> {
        let Some(changed) = current.changed_since(previous) else {
            return self.removed(current);
        };
        let is_removed =
            |name: &&String| self.held.get(name).is_some() && current.get(name).is_none();
        changed.filter(is_removed).cloned().collect()
    }

    /// Resources that Envoy has in another version than the current one.
    pub(super) fn modified(&self, current: &Resources) -> BTreeSet<String> {
        self.held
            .names()
            .filter(|name| self.is_modified(name, current))
            .cloned()
            .collect()
    }

    /// The same after `previous` was replaced by `current`.
    pub(super) fn modified_since(
        &self,
        previous: &Resources,
        current: &Resources,
    ) -> BTreeSet<String> {
        let Some(changed) = current.changed_since(previous) else {
            return self.modified(current);
        };
        changed
            .filter(|name| self.is_modified(name, current))
            .cloned()
            .collect()
    }

    fn is_modified(&self, name: &str, current: &Resources) -> bool {
        let held = self.held.get(name);
        held.is_some_and(|version| {
            current
                .get(name)
                .is_some_and(|resource| resource.version != *version)
        })
    }

    /// The resources to send after `previous` was replaced by `current`. If the type changed, these
    /// are the outdated and the rejected ones. Those in `resend` are added in any case, if they
    /// exist and are subscribed to.
    pub(super) fn take_changes(
        &mut self,
        previous: &Resources,
        current: &Resources,
        resend: &BTreeSet<String>,
    ) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        let mut resend: BTreeSet<&String> = resend.iter().collect();
        let rejected;

        // Without a change, Envoy has everything: resources are sent when they are subscribed to.
        if current.version() != previous.version() {
            names = match current.changed_since(previous) {
                Some(changed) => changed
                    .filter(|name| self.is_outdated(name, current))
                    .cloned()
                    .collect(),
                None => self.outdated(current),
            };

            rejected = std::mem::take(&mut self.rejected);
            resend.extend(&rejected);
        }

        let exists = |name: &&String| self.contains(name, current) && current.get(name).is_some();
        names.extend(resend.into_iter().filter(exists).cloned());
        names
    }

    /// Whether the resource is subscribed to, and Envoy does not have its current version.
    fn is_outdated(&self, name: &str, current: &Resources) -> bool {
        self.contains(name, current)
            && current
                .get(name)
                .is_some_and(|resource| !self.holds(name, resource))
    }

    /// Whether Envoy has this version of the resource.
    pub(super) fn holds(&self, name: &str, resource: &Resource) -> bool {
        self.held.get(name) == Some(&resource.version)
    }

    /// Records that Envoy deletes these resources.
    pub(super) fn record_removed<'a>(&mut self, names: impl IntoIterator<Item = &'a String>) {
        for name in names {
            self.held.set(name, None);
        }
    }

    /// Forgets the versions of resources that are no longer subscribed to, so that a new
    /// subscription sends them again.
    pub(super) fn forget_unsubscribed(&mut self) {
        if !self.wildcard {
            let unsubscribed: Vec<_> = self
                .held
                .names()
                .filter(|name| !self.names.contains(*name))
                .cloned()
                .collect();
            self.record_removed(&unsubscribed);
            self.rejected.retain(|name| self.names.contains(name));
        }
    }

    /// Whether Envoy runs without the current version of a resource because it rejected that
    /// version.
    pub(super) fn has_rejected_resources(&self) -> bool {
        !self.rejected.is_empty()
    }

    /// Records whether Envoy accepted a response with these resources.
    pub(super) fn record_acknowledgement(&mut self, names: Vec<String>, accepted: bool) {
        if accepted {
            for name in &names {
                self.rejected.remove(name);
            }
        } else {
            self.rejected.extend(names);
        }
    }
}
