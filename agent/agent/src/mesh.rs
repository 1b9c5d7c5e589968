//! Connects the translation of the mesh to its inputs and its readers.

pub(crate) mod analysis;
pub(crate) mod ingress;

use std::sync::Arc;

use agent_objects::source_state::SourceState;
use agent_translate::cluster::MeshObjects;
use agent_translate::{MeshSettings, Translation};
use agent_xds::MeshReceiver;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use tokio::sync::watch;

use crate::config::Config;
use crate::jwks::{self, Fetcher};
use crate::mesh::ingress::IngressInputs;
use crate::planner::MeshPlanner;
use crate::storage::DataDir;

/// The last translation. `None` until all its inputs are known.
pub(crate) type Translations = watch::Receiver<Option<Arc<Translation>>>;

/// Waits for a new translation. `None` at the drain.
pub(crate) async fn next(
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
pub(crate) struct MeshChannels {
    pub(crate) settings: MeshSettings,
    pub(crate) ir: MeshReceiver,
    pub(crate) translations: Translations,
    pub(crate) ingress: IngressInputs,
}

/// Starts to fetch JWKS, if there are proxies that verify tokens. `objects` is set on Kubernetes.
pub(crate) fn start(
    config: &Config,
    data: &Arc<DataDir>,
    source: &watch::Receiver<Arc<SourceState>>,
    objects: Option<watch::Receiver<Option<Arc<MeshObjects>>>>,
    jwks_failures: jwks::JwksFailures,
    Process { tasks, drain, .. }: &Process,
) -> Result<(MeshPlanner, MeshChannels), Failure> {
    let settings = config.mesh_settings();
    if !settings.has_proxies() {
        let (_, no_keys) = watch::channel(Arc::default());
        return Ok(MeshPlanner::new(settings, objects, no_keys));
    }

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

    Ok(MeshPlanner::new(settings, objects, keys_seen))
}
