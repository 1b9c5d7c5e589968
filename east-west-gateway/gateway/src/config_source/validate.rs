//! Validates configurations from the agent.

use std::sync::Arc;

use agent_api::gateway as wire;
use agent_api::gateway_config::patch;
use agent_data_plane::GatewayConfig;
use federation_api::convert::ConvertError;
use federation_trust::BundleSet;

use crate::applied_config::AppliedConfig;

/// Maximum length of a version, in bytes. A hash in hex has 64.
const MAX_VERSION: usize = 128;

/// Why a configuration is rejected. The last good one stays active.
#[derive(Debug, thiserror::Error)]
pub enum InvalidConfig {
    /// The version is empty or too long.
    #[error("version has {0} bytes; 1 to {MAX_VERSION} are allowed")]
    Version(usize),
    /// The message is a patch of another configuration than the current one.
    #[error("patch does not apply to the current configuration")]
    Base,
    /// A field is invalid.
    #[error("configuration is invalid")]
    Field(#[from] ConvertError),
}

/// A validated configuration.
#[derive(Debug)]
pub struct ValidConfig {
    /// The configuration.
    pub applied: Arc<AppliedConfig>,
    /// The parsed bundles.
    pub bundles: BundleSet,
    /// Problems with single bundles. They do not invalidate the rest, so that a cluster with a
    /// broken CA certificate cannot block configurations for the others.
    pub problems: Vec<String>,
}

/// Validates a whole configuration, or a patch of `current`.
pub fn validate(
    message: wire::GatewayConfig,
    current: Option<&AppliedConfig>,
) -> Result<ValidConfig, InvalidConfig> {
    let version = message.version.clone();
    if version.is_empty() || version.len() > MAX_VERSION {
        return Err(InvalidConfig::Version(version.len()));
    }

    let config = match current {
        _ if message.base_version.is_empty() => GatewayConfig::try_from(message)?,
        Some(base) if base.version == message.base_version => patch::apply(&base.config, message)?,
        _ => return Err(InvalidConfig::Base),
    };

    let (bundles, invalid) = BundleSet::from_bundles(config.trust.bundles.values());
    let problems = invalid
        .into_iter()
        .map(|(domain, error)| format!("bundle of {domain}: {error}"))
        .collect();

    Ok(ValidConfig {
        applied: Arc::new(AppliedConfig { version, config }),
        bundles,
        problems,
    })
}
