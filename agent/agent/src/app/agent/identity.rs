//! Opens the data directory with the identity and the state that earlier pods and other replicas
//! have stored.

use std::sync::Arc;
use std::time::Duration;

use federation_client::last_known_good::{LoadError, Store};
use federation_kit::backoff::Backoff;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_kit::state_file::StateFileError;
use federation_model::FederationView;

use super::upgrade;
use crate::api_server::ApiServer;
use crate::ca::CaManager;
use crate::config::Config;
use crate::replicas::state_backup::StateBackup;
use crate::storage::DataDir;
use crate::storage::identity_files::StoredIdentity;
use crate::storage::identity_mirror::{IdentityMirror, MirrorError};

/// The locked data directory, and what was read from it.
pub(super) struct Installation {
    pub(super) data: Arc<DataDir>,
    pub(super) store: Store,
    pub(super) last_view: FederationView,
    pub(super) ca_manager: CaManager,
    /// Set on Kubernetes.
    pub(super) mirror: Option<IdentityMirror>,
    /// Set if the agent has replicas.
    pub(super) backup: Option<StateBackup>,
}

impl Installation {
    /// Replicas that start together each create a CA. The first one to store it wins, and the
    /// others start again.
    pub(super) async fn open(config: &Config, api: Option<&ApiServer>) -> Result<Self, Failure> {
        let must_share = config.replica().is_some() && !DataDir::is_used(&config.data_dir);

        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
        loop {
            let installation = Self::open_once(config, api).await?;
            if !must_share {
                return Ok(installation);
            }

            match installation.share().await {
                Ok(()) => return Ok(installation),
                Err(MirrorError::OtherInstallation) => {
                    tracing::info!("another replica has stored its CA first")
                }
                Err(error) => {
                    tracing::error!(error = %chain(&error), "cannot share the identity with other replicas, retrying")
                }
            }

            backoff.wait().await;
        }
    }

    async fn share(&self) -> Result<(), MirrorError> {
        let Some(mirror) = &self.mirror else {
            return Ok(());
        };
        mirror.sync().await
    }

    async fn open_once(config: &Config, api: Option<&ApiServer>) -> Result<Self, Failure> {
        let Config {
            data_dir,
            clusterset,
            cluster,
            trust_domain,
            ..
        } = config;

        let stored = match api {
            Some(api) => api.load_identity(data_dir).await,
            None => StoredIdentity::Known(None),
        };

        let data = Arc::new(DataDir::open_with(
            data_dir,
            clusterset,
            cluster,
            stored.files(),
        )?);

        if let Some((kubernetes, api)) = config.kubernetes().zip(api) {
            upgrade::check(kubernetes, api, &data).await?;
        }

        let backup = if config.replica().is_some() {
            api
        } else {
            None
        };

        let backup = backup.map(|api| {
            StateBackup::new(
                &api.client(),
                api.namespace(),
                Arc::clone(&data),
                config.limits.state_parts,
            )
        });

        if let Some(backup) = &backup
            && stored.files().is_some()
        {
            restore(backup).await;
        }

        let mirror = api
            .map(|api| IdentityMirror::new(Arc::clone(&data), api.identity_store(), stored))
            .transpose()?;
        let store = Store::new(data.file("view.lkg"), clusterset.clone(), cluster.clone());
        let last_view = load_last_view(&store)?;

        let ca_manager = CaManager::open(
            Arc::clone(&data),
            trust_domain,
            &config.ca,
            last_view.bundles.get(trust_domain),
        )
        .await?;

        Ok(Self {
            data,
            store,
            last_view,
            ca_manager,
            mirror,
            backup,
        })
    }
}

/// Without the stored state, the agent waits for a federation server, and invalid policies fail
/// closed.
async fn restore(backup: &StateBackup) {
    let mut backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(2));
    for attempts_left in (0..3).rev() {
        let Err(error) = backup.restore().await else {
            return;
        };
        tracing::warn!(error = %chain(&error), attempts_left, "cannot restore the last valid state");
        backoff.wait().await;
    }
}

/// Loads the view of the last run. A damaged file is renamed, so that it can be analyzed.
fn load_last_view(store: &Store) -> Result<FederationView, Failure> {
    match store.load() {
        Ok(found) => Ok(found.unwrap_or_default()),
        Err(LoadError::File(error @ StateFileError::Damaged { .. })) => {
            let renamed = store.path().with_extension("damaged");
            tracing::error!(
                error = %chain(&error),
                renamed = %renamed.display(),
                "the saved view of the federation is damaged; starting without it"
            );
            std::fs::rename(store.path(), &renamed).or_exit(Exit::Io)?;
            Ok(FederationView::default())
        }
        Err(error) => Err(Failure::new(Exit::Io, error)),
    }
}
