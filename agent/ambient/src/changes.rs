//! Updates of a node's configuration, as the node proxy reads them.

mod shared_rules;
mod targets;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::shared_rules::SharedRules;
pub(crate) use self::targets::TargetChanges;
use crate::{Federation, NodeConfig, Peer, PodConfig, Route};

/// The newest version of [`Changes`]. `docs/internals/protocols.md` has what each version adds, and
/// the rules for a new one.
pub const PROTOCOL_VERSION: u32 = 6;
/// The oldest version that the agent and the node proxy accept of each other. All later versions
/// add only fields that it ignores, so the agent writes the same text for each.
pub const OLDEST_PROTOCOL_VERSION: u32 = 5;

/// New and changed entries. `None` removes one.
pub(crate) type Patch<K, V> = Vec<(K, Option<V>)>;

/// The difference between two versions of a [`NodeConfig`]. The agent writes it as an
/// [`Update`](crate::Update).
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// Whether it applies to the empty configuration.
    is_complete: bool,
    federation: Option<Arc<Federation>>,
    routes: Patch<SocketAddr, Arc<Route>>,
    peers: Patch<IpAddr, Peer>,
    /// The routes of which only some targets have changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    targets: Vec<(SocketAddr, TargetChanges)>,
    // The fields of `OwnChanges`. With `flatten`, serde cannot read numbers as keys of maps.
    pods: Patch<String, Arc<PodConfig>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    classes: Patch<String, Arc<str>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    class_routes: Patch<(Arc<str>, SocketAddr), Arc<Route>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rules: Vec<SharedRules>,
}

/// The part of [`Changes`] that concerns only one node.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct OwnChanges {
    pub(crate) pods: Patch<String, Arc<PodConfig>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) classes: Patch<String, Arc<str>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) class_routes: Patch<(Arc<str>, SocketAddr), Arc<Route>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) rules: Vec<SharedRules>,
}

impl Changes {
    /// Updates the configuration.
    pub fn apply(self, config: &mut NodeConfig) {
        if self.is_complete {
            *config = NodeConfig::default();
        }

        config.federation = self.federation.or_else(|| config.federation.take());
        patch(&mut config.routes, self.routes);
        for (address, changes) in self.targets {
            if let Some(route) = config.routes.get_mut(&address) {
                changes.apply(Arc::make_mut(route));
            }
        }

        let mut own = OwnChanges {
            pods: self.pods,
            classes: self.classes,
            class_routes: self.class_routes,
            rules: self.rules,
        };
        own.restore_rules(config);

        patch(&mut config.peers, self.peers);
        patch(&mut config.pods, own.pods);
        patch(&mut config.classes, own.classes);
        patch(&mut config.class_routes, own.class_routes);
    }
}

/// The patch that turns `last` into `next`.
pub(crate) fn diff<K: Ord + Clone, V: Eq + Clone>(
    last: &BTreeMap<K, V>,
    next: &BTreeMap<K, V>,
) -> Patch<K, V> {
    let removed = last.keys().filter(|key| !next.contains_key(key));
    let changed = next
        .iter()
        .filter(|(key, value)| last.get(key) != Some(value));

    removed
        .map(|key| (key.clone(), None))
        .chain(changed.map(|(key, value)| (key.clone(), Some(value.clone()))))
        .collect()
}

fn patch<K: Ord, V>(table: &mut BTreeMap<K, V>, patch: Patch<K, V>) {
    for (key, value) in patch {
        match value {
            Some(value) => table.insert(key, value),
            None => table.remove(&key),
        };
    }
}
