//! Turns successive versions of the IR into the messages for one gateway.

use std::num::Wrapping;

use agent_api::gateway as wire;
use agent_api::gateway_config::patch;
use agent_data_plane::GatewayConfig;
use agent_ir::{Clusterset, GatewayEncoder};
use prost::Message;
use sha2::{Digest, Sha256};

/// Sends patches where it can. Equal configurations have equal versions, whichever messages led to
/// them.
#[derive(Debug)]
pub(super) struct ConfigEncoder {
    configs: GatewayEncoder,
    base: Option<(GatewayConfig, ContentHash)>,
}

impl ConfigEncoder {
    pub(super) fn new(configs: GatewayEncoder) -> Self {
        Self {
            configs,
            base: None,
        }
    }

    /// The message that follows the last one.
    pub(super) fn encode(&mut self, clusterset: &Clusterset) -> wire::GatewayConfig {
        let config = self.configs.encode(clusterset);
        let base = self
            .base
            .take()
            .filter(|(base, _)| patch::is_possible(base, &config));

        let (message, hash) = if let Some((base, hash)) = base {
            let changed = patch::between(&base, &config);
            let replaced = patch::between(&config, &base);
            let routes = hash.routes + hash_routes(&changed) - hash_routes(&replaced);

            (
                wire::GatewayConfig {
                    base_version: hash.version(),
                    ..changed
                },
                ContentHash { routes, ..hash },
            )
        } else {
            let message = wire::GatewayConfig::from(&config);
            let hash = ContentHash::of(&message);
            (message, hash)
        };

        self.base = Some((config, hash));
        wire::GatewayConfig {
            version: hash.version(),
            ..message
        }
    }
}

/// The hash of a configuration, in two parts.
#[derive(Debug, Clone, Copy)]
struct ContentHash {
    /// The sum of the hashes of the routes and listeners, so that a patch needs to hash only those
    /// that it changes.
    routes: Wrapping<u128>,
    /// The hash of all other fields.
    rest: u128,
}

impl ContentHash {
    fn of(message: &wire::GatewayConfig) -> Self {
        let rest = wire::GatewayConfig {
            cluster: message.cluster.clone(),
            trust_domain: message.trust_domain.clone(),
            bundles: message.bundles.clone(),
            cluster_domains: message.cluster_domains.clone(),
            peers: message.peers.clone(),
            paths: message.paths.clone(),
            drains: message.drains.clone(),
            withheld_endpoints: message.withheld_endpoints.clone(),
            active_exports: message.active_exports.clone(),
            awaits_peers: message.awaits_peers,
            client_filters: message.client_filters.clone(),
            udp_client_filters: message.udp_client_filters.clone(),
            ..wire::GatewayConfig::default()
        };

        Self {
            routes: hash_routes(message),
            rest: hash(&[&rest.encode_to_vec()]),
        }
    }

    fn version(self) -> String {
        format!(
            "{:032x}",
            hash(&[&self.routes.0.to_be_bytes(), &self.rest.to_be_bytes()])
        )
    }
}

/// The messages have no maps, so equal ones have equal encodings.
fn hash_routes(message: &wire::GatewayConfig) -> Wrapping<u128> {
    fn sum(field: &str, entries: &[impl Message]) -> Wrapping<u128> {
        entries
            .iter()
            .map(|entry| Wrapping(hash(&[field.as_bytes(), &entry.encode_to_vec()])))
            .sum()
    }

    // An entry without groups stands for an absent address.
    let mut pod_groups = message.pod_groups.clone();
    pod_groups.retain(|pod| !pod.groups.is_empty());

    sum("ingress", &message.ingress)
        + sum("egress", &message.egress)
        + sum("udp_ingress", &message.udp_ingress)
        + sum("udp_egress", &message.udp_egress)
        + sum("pod_groups", &pod_groups)
}

fn hash(parts: &[&[u8]]) -> u128 {
    let digest = parts
        .iter()
        .fold(Sha256::new(), Digest::chain_update)
        .finalize();
    digest.first_chunk().copied().map_or(0, u128::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use agent_data_plane::client_filter::{ClientAccess, ClientSet, PortFilters};
    use agent_data_plane::testing::gateway_config;
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn changed_groups_of_a_pod_are_a_patch_with_the_version_of_the_whole() {
        let mut filters = PortFilters::default();
        filters.remote.require(ClientSet {
            only_for: Some(0),
            pods: Some(1),
            addresses: vec![parse("10.0.0.0")..=parse("10.0.0.7")],
        });
        let mut clients = ClientAccess {
            udp: Arc::new([(parse("demo/dns:53"), filters)].into()),
            ..ClientAccess::default()
        };
        let mut clusterset = Clusterset::new(gateway_config("east").trust);
        clusterset.clients = Some(clients.clone());

        let mut encoder = ConfigEncoder::new(GatewayEncoder::default());
        let mut config = GatewayConfig::try_from(encoder.encode(&clusterset)).unwrap();

        for groups in [Some([0, 1]), Some([0, 0]), None] {
            let groups = groups.map(|it| Arc::new(BTreeSet::from(it)));
            clients.groups.set(&parse("10.0.1.1"), groups);
            clusterset.clients = Some(clients.clone());

            let message = encoder.encode(&clusterset);
            let whole = ConfigEncoder::new(GatewayEncoder::default()).encode(&clusterset);
            assert_eq!(message.version, whole.version);
            assert!(message.udp_client_filters.is_empty());

            config = patch::apply(&config, message).unwrap();
            assert_eq!(config.clients, clients);
        }
    }
}
