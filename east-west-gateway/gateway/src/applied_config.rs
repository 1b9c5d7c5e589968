//! The configuration that is in use.

use agent_data_plane::GatewayConfig;
use federation_model::Bundle;

/// A validated configuration with its version.
#[derive(Debug, PartialEq, Eq)]
pub struct AppliedConfig {
    /// Hash of the configuration, computed by the agent.
    pub version: String,
    /// The configuration.
    pub config: GatewayConfig,
}

impl AppliedConfig {
    /// The bundle of the gateway's own trust domain.
    pub fn own_bundle(&self) -> Option<&Bundle> {
        self.config
            .trust
            .bundles
            .get(&self.config.trust.trust_domain)
    }
}
