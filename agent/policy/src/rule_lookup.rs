//! Finds the DestinationRule for a client and a host.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use federation_model::Namespace;
use federation_model::endpoint_list::stable_hash;

use crate::{
    Client, Clients, ClusterDomain, DestinationBehavior, DestinationRule, RootNamespaces, RuleHost,
    Semantics, Source, TrafficPolicy, matches_labels,
};

/// The DestinationRules of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DestinationRules {
    /// By the complete name of a service, the oldest first.
    exact: BTreeMap<String, Vec<RuleEntry>>,
    /// The same by what follows the `*`.
    wildcards: BTreeMap<String, Vec<RuleEntry>>,
    /// The names of the labels in the selectors of each namespace.
    selected_labels: BTreeMap<Namespace, BTreeSet<String>>,
    /// The values of each label by which TCP routes select the clients of any namespace.
    route_labels: BTreeMap<String, BTreeSet<String>>,
    root: RootNamespaces,
    behavior: DestinationBehavior,
}

/// A DestinationRule with its origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleEntry {
    pub namespace: Namespace,
    /// Its name. If several were merged, that of the oldest.
    pub name: Arc<str>,
    /// This resource, and the newer ones that were merged into it.
    pub sources: Vec<Source>,
    /// Its settings.
    pub rule: Arc<DestinationRule>,
}

/// Clients that no DestinationRule, no TCP route and no failover can tell apart.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientClass {
    pub namespace: Namespace,
    labels: BTreeMap<String, String>,
    /// The ports at which they may reach other clusters, although policies keep other clients from
    /// that.
    pub failover_ports: Arc<BTreeSet<ServicePortId>>,
}

/// Where a rule is found, by precedence.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Client,
    Service,
    Root,
}

impl ClientClass {
    /// One of its clients.
    pub fn client(&self) -> Client<'_> {
        Client {
            namespace: Some(&self.namespace),
            labels: &self.labels,
        }
    }
}

impl DestinationRules {
    /// Indexes rules. Of those with the same age, the earlier one takes precedence.
    pub fn new(
        mut entries: Vec<RuleEntry>,
        root: RootNamespaces,
        semantics: Semantics,
        cluster_domain: &ClusterDomain,
    ) -> Self {
        let behavior = semantics.destinations();
        let mut all = Self {
            root,
            behavior,
            ..Self::default()
        };

        entries.sort_by(|a, b| a.rule.created.cmp(&b.rule.created));

        for entry in entries {
            let labels = entry.rule.selector.keys().cloned();
            all.selected_labels
                .entry(entry.namespace.clone())
                .or_default()
                .extend(labels);

            let (hosts, expands) = match &entry.rule.host {
                RuleHost::Service(service) => (
                    service.hosts(cluster_domain).collect(),
                    behavior.expands_service_wildcards,
                ),
                RuleHost::Wildcard(host) => (vec![host.to_string()], true),
            };

            for host in hosts {
                let of_host = match host.strip_prefix('*') {
                    Some(suffix) if expands => all.wildcards.entry(suffix.to_owned()).or_default(),
                    _ => all.exact.entry(host).or_default(),
                };

                match of_host
                    .iter_mut()
                    .find(|older| behavior.merges_rules && older.has_clients_of(&entry))
                {
                    Some(older) => {
                        merge(Arc::make_mut(&mut older.rule), &entry.rule);
                        older.sources.extend_from_slice(&entry.sources);
                    }
                    None => of_host.push(entry.clone()),
                }
            }
        }

        all
    }

    /// Gives the clients with one of these labels a class of their own, because a TCP route selects
    /// them.
    pub fn distinguish(&mut self, labels: &BTreeMap<String, String>) {
        for (name, value) in labels {
            self.route_labels
                .entry(name.clone())
                .or_default()
                .insert(value.clone());
        }
    }

    /// The rule that a client follows. `owner` is the namespace of the Service or ServiceEntry.
    pub fn select(&self, host: &str, owner: &Namespace, client: Client<'_>) -> Option<&RuleEntry> {
        let ranked = self.matching(host).filter_map(|(length, entry)| {
            Some((
                (
                    self.level(entry, owner, client)?,
                    Reverse(length),
                    entry.rule.selector.is_empty(),
                ),
                entry,
            ))
        });

        ranked
            .min_by(|(a, _), (b, _)| a.cmp(b))
            .map(|(_, entry)| entry)
    }

    /// The rules that any client can follow. That for all other clients comes first.
    pub fn usable(&self, host: &str, owner: &Namespace) -> impl Iterator<Item = &RuleEntry> {
        self.select(host, owner, Client::UNKNOWN)
            .into_iter()
            .chain(self.restricted(host, owner))
    }

    /// The namespaces whose clients can follow another rule than all others.
    pub fn exceptions(&self, host: &str, owner: &Namespace) -> impl Iterator<Item = &Namespace> {
        self.restricted(host, owner).flat_map(move |entry| {
            let applies = move |namespace: &&Namespace| {
                self.level(
                    entry,
                    owner,
                    Client {
                        namespace: Some(namespace),
                        ..Client::UNKNOWN
                    },
                )
                .is_some()
            };

            entry
                .rule
                .clients
                .listed()
                .filter(applies)
                .chain([&entry.namespace])
        })
    }

    /// The class of a client.
    pub fn class(&self, namespace: &Namespace, labels: &BTreeMap<String, String>) -> ClientClass {
        let names = self.selected_labels.get(namespace);
        let selected = labels.iter().filter(|(name, value)| {
            names.is_some_and(|names| names.contains(*name))
                || self
                    .route_labels
                    .get(*name)
                    .is_some_and(|values| values.contains(*value))
        });

        let labels = selected
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect();
        ClientClass {
            namespace: namespace.clone(),
            labels,
            failover_ports: Arc::default(),
        }
    }

    fn restricted(&self, host: &str, owner: &Namespace) -> impl Iterator<Item = &RuleEntry> {
        self.matching(host).map(|(_, entry)| entry).filter(|entry| {
            self.level(entry, owner, Client::UNKNOWN).is_none()
                && (self.behavior.depends_on_client || !entry.rule.selector.is_empty())
        })
    }

    /// The rules for a host, with the length of the match.
    fn matching(&self, host: &str) -> impl Iterator<Item = (usize, &RuleEntry)> {
        let suffixes = host
            .match_indices('.')
            .filter_map(|(dot, _)| host.get(dot..))
            .chain([""]);
        let lists = suffixes
            .filter_map(|suffix| self.wildcards.get_key_value(suffix))
            .chain(self.exact.get_key_value(host));
        lists.flat_map(|(text, entries)| entries.iter().map(|entry| (text.len(), entry)))
    }

    /// `None` if the rule does not apply to the client.
    fn level(
        &self,
        RuleEntry {
            namespace, rule, ..
        }: &RuleEntry,
        owner: &Namespace,
        client: Client<'_>,
    ) -> Option<Level> {
        let is_own = client.namespace == Some(namespace);
        let is_root = self.root.contains(namespace.as_str());
        if !rule.selector.is_empty() {
            return if is_own && matches_labels(&rule.selector, client.labels) {
                Some(Level::Client)
            } else {
                None
            };
        }
        if !self.behavior.depends_on_client {
            return if namespace == owner || is_root {
                Some(Level::Service)
            } else {
                None
            };
        }
        if !rule
            .clients
            .includes(client.namespace.map(Namespace::as_str))
        {
            return None;
        }

        // A mesh-wide default must not hide the rules of services from the gateways in its
        // namespace.
        let is_mesh_default = is_root && rule.clients == Clients::All;
        if is_own && !is_mesh_default {
            Some(Level::Client)
        } else if namespace == owner {
            Some(Level::Service)
        } else if is_root {
            Some(Level::Root)
        } else {
            None
        }
    }
}

impl fmt::Display for RuleEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

impl RuleEntry {
    fn has_clients_of(&self, other: &Self) -> bool {
        self.namespace == other.namespace
            && self.rule.selector == other.rule.selector
            && self.rule.clients == other.rule.clients
    }
}

/// The first traffic policy applies, and the first subset of each name.
fn merge(older: &mut DestinationRule, newer: &DestinationRule) {
    if older.policy == TrafficPolicy::default() && older.ports.is_empty() {
        older.policy = newer.policy.clone();
        older.ports = newer.ports.clone();
    }

    for (name, subset) in &newer.subsets {
        older
            .subsets
            .entry(name.clone())
            .or_insert_with(|| subset.clone());
    }
}

/// Writes `shop,app=cart`, and a hash of the failover ports if it has any.
impl fmt::Display for ClientClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.namespace)?;
        self.labels
            .iter()
            .try_for_each(|(name, value)| write!(f, ",{name}={value}"))?;

        if !self.failover_ports.is_empty() {
            let ports = Vec::from_iter(self.failover_ports.iter().map(ToString::to_string));
            write!(f, "#{:016x}", stable_hash(&[&ports.join(",")]))?;
        }
        Ok(())
    }
}
