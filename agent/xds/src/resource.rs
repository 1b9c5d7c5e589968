//! xDS resources by type and name. Versions are hashes of the content.

mod resource_type;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::{Message, Name};
use prost_types::Any;
use sha2::{Digest, Sha256};

pub use self::resource_type::ResourceType;

/// One resource. Clones share the content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resource {
    /// The hash of the content.
    pub version: Arc<str>,
    /// The packed message.
    pub body: Arc<Any>,
}

impl Resource {
    /// Packs a message.
    pub fn new<M: Message + Name>(message: &M) -> Self {
        let body = Any { type_url: M::type_url(), value: message.encode_to_vec() };
        Self { version: hash([body.value.as_slice()]).into(), body: Arc::new(body) }
    }
}

/// The resources of one type for one Envoy. Those that all Envoys of the cluster get are shared between clones.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Resources {
    version: Arc<str>,
    shared: Arc<ByName>,
    own: ByName,
    /// If set, Envoys get other shared resources than these only when they subscribe to their names.
    always: Option<Arc<BTreeSet<String>>>,
    /// Resources for one Envoy that it gets only when it subscribes to their names.
    requested: ByName,
    /// Further names that the wildcard subscription of one Envoy includes.
    preloaded: Arc<[String]>,
    /// The hash of the shared resources.
    shared_version: Arc<str>,
    changes: Option<Arc<Changes>>,
}

/// The shared resources that were added, removed or replaced. With them, a stream need not compare all resources.
#[derive(Debug, PartialEq)]
struct Changes {
    /// The version before.
    since: Arc<str>,
    names: BTreeSet<String>,
}

/// Resources of one type by name.
pub type ByName = BTreeMap<String, Resource>;

impl Resources {
    /// Resources for all Envoys.
    pub fn shared(by_name: ByName) -> Self {
        let version: Arc<str> = hash_all(b"", &by_name).into();
        Self { shared_version: Arc::clone(&version), version, shared: Arc::new(by_name), ..Self::default() }
    }

    /// Continues with `next`, and remembers how its shared resources differ.
    pub fn advance(&mut self, next: &Self) {
        if self.version == next.version {
            return;
        }
        let is_new = |(name, resource): &(&String, &Resource)| self.shared.get(*name) != Some(resource);
        let added = next.shared.iter().filter(is_new).map(|(name, _)| name);
        let removed = self.shared.keys().filter(|name| !next.shared.contains_key(*name));
        let [before, now] = [&*self, next].map(|resources| resources.always.clone().unwrap_or_default());
        let names = added.chain(removed).chain(before.symmetric_difference(&now)).cloned().collect();
        let changes = Changes { since: Arc::clone(&self.shared_version), names };
        *self = Self { changes: Some(Arc::new(changes)), ..next.clone() };
    }

    /// The names of all resources that may differ from `previous`; `None` if they are not known.
    pub fn changed_since<'a>(&'a self, previous: &'a Self) -> Option<impl Iterator<Item = &'a String>> {
        let shared = if self.shared_version == previous.shared_version {
            None
        } else {
            Some(self.changes.as_ref().filter(|changes| changes.since == previous.shared_version)?)
        };
        let of_one = [&self.own, &self.requested, &previous.own, &previous.requested];
        let of_one = of_one.into_iter().flat_map(BTreeMap::keys);
        let preloaded =
            self.preloaded.iter().take_while(|_| !Arc::ptr_eq(&self.preloaded, &previous.preloaded));
        Some(shared.into_iter().flat_map(|changes| &changes.names).chain(of_one).chain(preloaded))
    }

    /// Resources for all Envoys. A wildcard subscription includes only those in `always`.
    pub fn on_demand(by_name: ByName, always: BTreeSet<String>) -> Self {
        let resources = Self::shared(by_name);
        let names = always.iter().map(String::as_bytes);
        let version: Arc<str> = hash(std::iter::once(resources.version.as_bytes()).chain(names)).into();
        Self { shared_version: Arc::clone(&version), version, always: Some(always.into()), ..resources }
    }

    /// Replaces the shared resources. Cheaper than [`Resources::shared`] if they are unchanged.
    #[must_use]
    pub fn update_shared(&self, by_name: ByName) -> Self {
        if *self.shared == by_name && self.own.is_empty() && !self.version.is_empty() {
            return self.clone();
        }
        Self::shared(by_name)
    }

    /// Adds resources for one Envoy. Shared resources with the same name take precedence.
    pub fn add(&mut self, mut own: ByName) {
        own.retain(|name, _| !self.shared.contains_key(name));
        if !own.is_empty() {
            self.version = hash_all(self.version.as_bytes(), &own).into();
            self.own.append(&mut own);
        }
    }

    /// Adds or replaces resources for one Envoy. A wildcard subscription includes only those that [`Self::on_demand`] names.
    pub fn offer(&mut self, mut requested: ByName) {
        if !requested.is_empty() {
            self.version = hash_all(self.version.as_bytes(), &requested).into();
            self.requested.append(&mut requested);
        }
    }

    /// Includes more of the on-demand resources in the wildcard subscription of one Envoy.
    pub(crate) fn preload(&mut self, names: Arc<[String]>) {
        if !names.is_empty() {
            self.version =
                hash(std::iter::once(self.version.as_bytes()).chain(names.iter().map(String::as_bytes)))
                    .into();
            self.preloaded = names;
        }
    }

    /// Whether all Envoys can have the resource.
    pub(crate) fn is_shared(&self, name: &str) -> bool {
        self.shared.contains_key(name)
    }

    /// The hash of all resources.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// The hash of the shared resources.
    pub fn shared_version(&self) -> &str {
        &self.shared_version
    }

    /// The resource with this name.
    pub fn get(&self, name: &str) -> Option<&Resource> {
        self.requested.get(name).or_else(|| self.shared.get(name)).or_else(|| self.own.get(name))
    }

    /// All resources.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Resource)> {
        let shared = self.shared.iter().filter(|(name, _)| !self.requested.contains_key(*name));
        shared.chain(&self.own).chain(&self.requested)
    }

    /// The resources of a wildcard subscription.
    pub fn listed(&self) -> impl Iterator<Item = (&String, &Resource)> {
        let is_listed =
            |(name, _): &(&String, &Resource)| self.lists_shared(name) && !self.requested.contains_key(*name);
        let requested = self.requested.iter().filter(|(name, _)| self.always_lists(name));
        let preloaded = self.preloaded.iter().filter(|name| !self.always_lists(name));
        let preloaded = preloaded.filter_map(|name| Some((name, self.get(name)?)));
        self.shared.iter().filter(is_listed).chain(&self.own).chain(requested).chain(preloaded)
    }

    /// Whether a wildcard subscription includes the resource.
    pub fn lists(&self, name: &str) -> bool {
        self.own.contains_key(name)
            || (self.lists_shared(name) && self.shared.contains_key(name))
            || (self.always_lists(name) && self.requested.contains_key(name))
            || (self.preloaded.iter().any(|preloaded| preloaded == name) && self.get(name).is_some())
    }

    fn always_lists(&self, name: &str) -> bool {
        self.always.as_ref().is_some_and(|always| always.contains(name))
    }

    fn lists_shared(&self, name: &str) -> bool {
        self.always.as_ref().is_none_or(|always| always.contains(name))
    }
}

/// All resources for one Envoy, built from one configuration.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Snapshot {
    types: BTreeMap<ResourceType, Resources>,
}

impl Snapshot {
    /// Creates a snapshot.
    pub fn new(resources: impl IntoIterator<Item = (ResourceType, Resources)>) -> Self {
        Self { types: resources.into_iter().collect() }
    }

    /// Replaces the shared resources of a type, and keeps the added ones.
    pub(crate) fn share(&mut self, kind: ResourceType, shared: &Resources) {
        if let Some(replaced) = self.types.insert(kind, shared.clone()) {
            self.add(kind, replaced.own);
        }
    }

    /// Adds resources for this Envoy.
    pub(crate) fn add(&mut self, kind: ResourceType, own: ByName) {
        self.resources_mut(kind).add(own);
    }

    pub(crate) fn resources_mut(&mut self, kind: ResourceType) -> &mut Resources {
        self.types.entry(kind).or_default()
    }

    /// The resources of a type.
    pub fn resources(&self, kind: ResourceType) -> &Resources {
        static EMPTY: std::sync::LazyLock<Resources> = std::sync::LazyLock::new(Resources::default);
        self.types.get(&kind).unwrap_or(&EMPTY)
    }
}

fn hash_all(prefix: &[u8], by_name: &ByName) -> String {
    let parts = by_name.iter().flat_map(|(name, resource)| [name.as_bytes(), resource.version.as_bytes()]);
    hash(std::iter::once(prefix).chain(parts))
}

/// The first 16 hex digits of the SHA-256 of all parts and their lengths.
fn hash<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> String {
    let mut hasher = Sha256::new();
    for part in parts {
        hasher.update(part.len().to_be_bytes());
        hasher.update(part);
    }
    format!("{:.16x}", hasher.finalize())
}
