//! Connects the translation of the mesh to its inputs and its readers.

use std::sync::Arc;

use agent_objects::source_state::SourceState;
use agent_translate::cluster::MeshObjects;
use agent_translate::{MeshSettings, Translation};
use agent_xds::MeshReceiver;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use tokio::sync::watch;

use super::ingress::IngressInputs;
use super::planner::MeshPlanner;
use crate::config::Config;
use crate::jwks::{self, Fetcher};
use crate::storage::DataDir;

/// The last translation. `None` until all its inputs are known.
pub(super) type Translations = watch::Receiver<Option<Arc<Translation>>>;

/// Waits for a new translation. `None` at the drain.
pub(super) async fn next(
    translations: &mut Translations,
    drain: &DrainWatcher,
) -> Option<Arc<Translation>> {
    tokio::select! {
        Ok(()) = translations.changed() => translations.borrow_and_update().clone(),
        () = drain.wait() => None,
    }
}

/// The ends of the channels of a [`MeshPlanner`].
#[derive(Debug)]
pub(super) struct MeshChannels {
    pub(super) settings: MeshSettings,
    pub(super) ir: MeshReceiver,
    pub(super) translations: Translations,
    pub(super) ingress: IngressInputs,
}

/// Starts to fetch JWKS. `None` if neither sidecars nor standalone Envoys are in the mesh.
/// `objects` is set on Kubernetes.
pub(super) fn start(
    config: &Config,
    data: &Arc<DataDir>,
    source: &watch::Receiver<Arc<SourceState>>,
    objects: Option<watch::Receiver<Option<Arc<MeshObjects>>>>,
    jwks_failures: jwks::JwksFailures,
    Process { tasks, drain, .. }: &Process,
) -> Result<Option<(MeshPlanner, MeshChannels)>, Failure> {
    let Some(settings) = config.mesh_settings() else {
        return Ok(None);
    };

    let (keys, keys_seen) = watch::channel(jwks::saved::load(data));
    tasks.spawn(
        "saved JWKS",
        jwks::saved::save_changes(
            Arc::clone(data),
            source.clone(),
            keys.subscribe(),
            drain.clone(),
        ),
    );

    tasks.spawn(
        "JWKS",
        jwks::follow(
            Fetcher::new().or_exit(Exit::Internal)?,
            source.clone(),
            keys,
            jwks_failures,
            drain.clone(),
        ),
    );

    Ok(Some(MeshPlanner::new(settings, objects, keys_seen)))
}
