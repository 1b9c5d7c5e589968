//! Applies configurations from the agent and from the disk.

use std::sync::Arc;

use agent_api::gateway as wire;
use federation_kit::exit::chain;
use federation_kit::files::FileError;

use super::agent_status::SessionError;
use super::startup_hold::Origin;
use super::validate::{InvalidConfig, ValidConfig, validate};
use super::{ApplyResult, ConfigSource};
use crate::applied_config::AppliedConfig;

impl ConfigSource {
    pub(super) fn restore_configuration(&mut self) {
        let next = |base: Option<ValidConfig>, message| {
            validate(message, base.as_ref().map(|base| &*base.applied)).map(Some)
        };

        let restored = match self.store.load_configuration() {
            Ok(messages) => messages
                .into_iter()
                .try_fold(None, next)
                .map_err(|error| chain(&error).to_string()),
            Err(error) => Err(chain(&error).to_string()),
        };

        match restored {
            Ok(Some(valid)) => self.apply(valid, Origin::Disk),
            Ok(None) => {}
            Err(error) => tracing::warn!(error, "ignoring invalid configuration on disk"),
        }
    }

    /// Fails for a patch of a rejected configuration, because only a new stream begins with a whole
    /// one.
    pub(super) async fn handle_message(
        &mut self,
        message: wire::GatewayConfig,
    ) -> Result<(), SessionError> {
        let version = message.version.clone();
        let patch = if message.base_version.is_empty() {
            None
        } else {
            Some(message.clone())
        };

        match validate(message, self.hold.complete_config().as_deref()) {
            Ok(mut valid) => {
                if let Err(error) = self
                    .store_configuration(Arc::clone(&valid.applied), patch)
                    .await
                {
                    valid.problems.push(format!(
                        "cannot write the configuration to disk: {}",
                        chain(&error)
                    ));
                    tracing::error!(error = %chain(&error), "cannot write the configuration to disk");
                }

                self.apply(valid, Origin::Agent);
            }
            Err(InvalidConfig::Base) => return Err(SessionError::UnknownBase),
            Err(error) => {
                self.proxy.metrics.record_configuration(false);
                let problem = chain(&error).to_string();
                tracing::warn!(
                    version,
                    error = problem,
                    "configuration rejected, keeping the last one"
                );

                self.last_result = Some(ApplyResult {
                    version,
                    applied: false,
                    problems: vec![problem],
                });
            }
        }

        Ok(())
    }

    async fn store_configuration(
        &mut self,
        applied: Arc<AppliedConfig>,
        patch: Option<wire::GatewayConfig>,
    ) -> Result<(), FileError> {
        let mut store = self.store.clone();
        let save = move || (store.save_configuration(&applied, patch.as_ref()), store);
        // Otherwise the process ends, or the writer panicked, which is logged.
        let Ok((written, store)) = tokio::task::spawn_blocking(save).await else {
            return Ok(());
        };
        self.store = store;
        written
    }

    fn apply(&mut self, valid: ValidConfig, origin: Origin) {
        let ValidConfig {
            applied,
            bundles,
            problems,
        } = valid;

        for problem in &problems {
            tracing::warn!(problem, "ignoring invalid part of the configuration");
        }

        self.last_result = Some(ApplyResult {
            version: applied.version.clone(),
            applied: true,
            problems,
        });

        let has_same_drains = applied
            .config
            .drains
            .keys()
            .eq(self.drained_connections.keys());

        self.hold.apply(applied, bundles, origin);
        if !has_same_drains {
            self.count_drained_connections();
        }

        self.proxy.metrics.record_configuration(true);
    }
}
