//! The versions of the resources that one Envoy has.
//!
//! Each sidecar has all virtual hosts, so a table for each stream would take most of the agent's
//! memory. A stream therefore refers to the shared resources, and stores only how its Envoy differs
//! from them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::resource::{ResourceSet, Resources, Version};

#[derive(Debug, Default)]
pub(super) struct HeldVersions {
    base: ResourceSet,
    base_version: Version,
    /// `None`: Envoy lacks this resource of `base`.
    exceptions: BTreeMap<String, Option<Arc<str>>>,
}

impl HeldVersions {
    /// The versions that Envoy reports from an earlier stream.
    pub(super) fn reported(mut versions: BTreeMap<String, String>, current: &Resources) -> Self {
        let mut held = Self::default();
        if is_most_of(versions.len(), current) {
            held.base = current.shared_set().clone();
            held.base_version = current.shared_version();
        }

        for (name, resource) in held.base.iter() {
            let version = versions.remove(name);
            if version.as_deref() != Some(&resource.version) {
                held.exceptions.insert(name.clone(), version.map(Arc::from));
            }
        }

        held.exceptions.extend(
            versions
                .into_iter()
                .map(|(name, version)| (name, Some(version.into()))),
        );
        held
    }

    pub(super) fn get(&self, name: &str) -> Option<&Arc<str>> {
        match self.exceptions.get(name) {
            Some(version) => version.as_ref(),
            None => self.base.get(name).map(|resource| &resource.version),
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        let others = self
            .exceptions
            .iter()
            .filter(|(_, version)| version.is_some())
            .map(|(name, _)| name);

        self.base
            .keys()
            .filter(|name| !self.exceptions.contains_key(*name))
            .chain(others)
    }

    /// `None` removes the resource.
    pub(super) fn set(&mut self, name: &str, version: Option<&Arc<str>>) {
        if self.base.get(name).map(|resource| &resource.version) == version {
            self.exceptions.remove(name);
        } else {
            self.exceptions.insert(name.to_owned(), version.cloned());
        }
    }

    /// Records that Envoy gets the current versions of `sent`. Also releases the earlier shared
    /// resources.
    pub(super) fn update(&mut self, current: &Resources, sent: &BTreeSet<String>) {
        let absent = self
            .exceptions
            .values()
            .filter(|version| version.is_none())
            .count();

        let estimate = self.base.len() + self.exceptions.len() + sent.len() - 2 * absent;
        if is_most_of(estimate, current) {
            self.rebase(current, sent);
        } else {
            self.rebase(&Resources::default(), sent);
        }

        for name in sent {
            self.set(name, current.get(name).map(|resource| &resource.version));
        }
    }

    /// Replaces the base. All resources keep their versions, except for those that the caller
    /// `replaces` next.
    fn rebase(&mut self, next: &Resources, replaces: &BTreeSet<String>) {
        let old = self.base.clone();
        let new = next.shared_set();
        let changed: Vec<_> = match next.shared_changes(self.base_version) {
            Some(names) => names.iter().collect(),
            None => old
                .keys()
                .chain(new.keys())
                .filter(|name| old.get(*name) != new.get(*name))
                .collect(),
        };

        let kept = changed.into_iter().filter(|name| !replaces.contains(*name));
        let kept: Vec<_> = kept.map(|name| (name, self.get(name).cloned())).collect();
        self.base = new.clone();
        self.base_version = next.shared_version();

        for (name, version) in kept {
            self.set(name, version.as_ref());
        }
    }
}

/// Whether it takes less memory to list the shared resources that Envoy lacks than the `count` that
/// it has.
fn is_most_of(count: usize, current: &Resources) -> bool {
    2 * count > current.shared_set().len()
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, btree_set, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::resource::Resource;

    fn shared(versions: &BTreeMap<String, String>) -> Resources {
        let resource = |version: &str| Resource {
            version: version.into(),
            body: Default::default(),
        };

        Resources::shared(
            versions
                .iter()
                .map(|(name, version)| (name.clone(), resource(version)))
                .collect(),
        )
    }

    #[test]
    fn envoy_with_all_current_resources_needs_no_entries() {
        let mut versions: BTreeMap<_, _> = (0..100)
            .map(|name| (name.to_string(), "1".to_owned()))
            .collect();
        let mut held = HeldVersions::reported(versions.clone(), &shared(&versions));
        assert!(held.exceptions.is_empty());
        versions.insert("7".to_owned(), "2".to_owned());
        held.update(&shared(&versions), &["7".to_owned()].into());
        assert_eq!((held.exceptions.len(), held.names().count()), (0, 100));
    }

    proptest! {
        #[test]
        fn versions_equal_those_of_a_plain_table(
            mut table in btree_map("[a-h]", "[12]", 0..8),
            steps in vec((btree_map("[a-h]", "[12]", 0..8), btree_set("[a-h]", 0..8), any::<bool>()), 1..12),
        ) {
            let mut current = shared(&steps[0].0);
            let mut held = HeldVersions::reported(table.clone(), &current);
            for (versions, sent, is_seen) in steps {
                current.advance(&shared(&versions));
                if is_seen {
                    held.update(&current, &sent);
                    table.retain(|name, _| !sent.contains(name));
                    table.extend(versions.into_iter().filter(|(name, _)| sent.contains(name)));
                }
                let actual = held.names().map(|name| (name.clone(), held.get(name).unwrap().to_string()));
                prop_assert_eq!(&BTreeMap::from_iter(actual), &table);
            }
        }
    }
}
