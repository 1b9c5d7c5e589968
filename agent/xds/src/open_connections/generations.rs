//! Closes the connections of a filter chain by changing the chain.

use std::collections::{BTreeMap, BTreeSet};

use agent_envoy_api::envoy::config::core::v3::TrafficDirection;
use agent_envoy_api::envoy::config::listener::v3::Listener;
use prost::Message;

use crate::common::filter_state;
use crate::resource::{Resource, Resources};
use crate::telemetry;

/// The filter state with the generation of a connection. The first generation has none.
pub(super) const KEY: &str = "isthmus.generation";
/// Stands for all filter chains of inbound listeners.
pub(super) const ALL_CHAINS: &str = "*";
/// Maximum number of entries. Envoy chooses the names that it reports.
const MAX_CHAINS: usize = 1_024;

/// How often the connections of each filter chain of one Envoy were closed, by the name of the
/// chain. An outbound chain without a name has that of its listener. The name that a chain has
/// without telemetry stands for all its versions with telemetry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Generations(BTreeMap<String, u32>);

impl Generations {
    /// The generation of a chain of an inbound listener.
    pub(super) fn get(&self, chain: &str) -> u32 {
        self.own(chain).wrapping_add(self.own(ALL_CHAINS))
    }

    fn own(&self, chain: &str) -> u32 {
        let names = [Some(chain), telemetry::original_name(chain)];
        let counts = names.into_iter().filter_map(|name| self.0.get(name?));
        counts.copied().fold(0, u32::wrapping_add)
    }

    /// Closes the connections of a chain.
    pub(super) fn advance(&mut self, chain: &str) {
        let chain = if self.0.len() < MAX_CHAINS {
            chain
        } else {
            ALL_CHAINS
        };
        let generation = self.0.entry(chain.to_owned()).or_default();
        *generation = generation.wrapping_add(1);
    }

    pub(super) fn advance_each(&mut self, chains: BTreeSet<String>) {
        for chain in chains {
            self.advance(&chain);
        }
    }

    /// Marks the chains. The versions of their listeners contain the generations, which the next
    /// agent gets back from Envoy.
    pub(super) fn apply(&self, listeners: &mut Resources) {
        if !self.0.is_empty() {
            let marked = listeners.iter().map(|(name, listener)| {
                (
                    name.clone(),
                    self.mark(listener).unwrap_or_else(|| listener.clone()),
                )
            });
            *listeners = Resources::shared(marked.collect());
        }
    }

    fn mark(&self, listener: &Resource) -> Option<Resource> {
        let version = &listener.version;
        let mut listener = Listener::decode(listener.body.value.as_slice()).ok()?;
        let is_inbound = listener.traffic_direction() == TrafficDirection::Inbound;
        let mut suffix = String::new();

        for chain in &mut listener.filter_chains {
            let original = telemetry::original_name(&chain.name).unwrap_or(&chain.name);
            let name = if is_inbound || !original.is_empty() {
                &chain.name
            } else {
                &listener.name
            };
            let generation = if is_inbound {
                self.get(name)
            } else {
                self.own(name)
            };

            if generation > 0 {
                chain
                    .filters
                    .insert(0, filter_state::on_accept(KEY, &generation.to_string()));
                suffix += &format!(" {name}={generation}");
            }
        }
        if suffix.is_empty() {
            return None;
        }

        let Resource { body, .. } = Resource::new(&listener);
        Some(Resource {
            version: format!("{version}{suffix}").into(),
            body,
        })
    }

    /// Continues with the generations of listeners that Envoy already has. Returns whether there
    /// are any.
    pub(super) fn restore(&mut self, versions: &[&str]) -> bool {
        let entries = versions
            .iter()
            .flat_map(|version| version.split(' '))
            .filter_map(|entry| {
                let (chain, generation) = entry.split_once('=')?;
                Some((chain.to_owned(), generation.parse().ok()?))
            });

        let held = Self(entries.take(MAX_CHAINS).collect());
        !held.0.is_empty() && std::mem::replace(self, held) != *self
    }
}
