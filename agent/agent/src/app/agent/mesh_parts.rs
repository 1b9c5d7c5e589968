//! The parts of the agent for Envoys that follow routes and policies.

use std::sync::Arc;

use agent_objects::source_state::Problem;
use agent_xds::MeshReceiver;
use federation_kit::daemon::Process;
use federation_kit::exit::Failure;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use super::shared::Shared;
use crate::app::analysis::AnalysisTask;
use crate::app::mesh::{self, Translations};
use crate::app::planner::MeshPlanner;
use crate::app::sidecars::SidecarTasks;
use crate::app::source::KubernetesFeeds;
use crate::control::LocalApi;

/// Each part is `None` if neither sidecars nor standalone Envoys are in the mesh.
pub(super) struct MeshParts {
    pub(super) planner: Option<MeshPlanner>,
    pub(super) sidecars: Option<SidecarTasks>,
    pub(super) analysis: Option<AnalysisTask>,
    pub(super) ir: Option<MeshReceiver>,
    pub(super) translations: Option<Translations>,
    /// The findings of the analysis.
    pub(super) route_problems: watch::Receiver<Arc<Vec<Problem>>>,
}

impl MeshParts {
    pub(super) async fn bind(
        shared: &Shared,
        feeds: Option<&KubernetesFeeds>,
        local_api: &LocalApi,
        process: &Process,
        registry: &mut Registry,
    ) -> Result<Self, Failure> {
        let objects = feeds.map(|feeds| feeds.mesh.clone());
        let (planner, mesh) = mesh::start(
            &shared.config,
            &shared.data,
            &shared.source,
            objects,
            shared.jwks_failures.clone(),
            process,
        )?
        .unzip();
        let sidecars = shared.bind_sidecars(mesh.as_ref(), registry).await?;

        let (route_problems, route_problems_seen) = watch::channel(Arc::default());
        let analysis = mesh.as_ref().map(|mesh| AnalysisTask {
            settings: mesh.settings.clone(),
            source: shared.source.clone(),
            translations: mesh.translations.clone(),
            rejected: local_api.xds_status().rejected_resources(),
            knows_pods: sidecars.is_some(),
            metrics: shared.metrics.clone(),
            problems: route_problems,
        });

        let (ir, translations) = mesh.map(|mesh| (mesh.ir, mesh.translations)).unzip();
        Ok(Self {
            planner,
            sidecars,
            analysis,
            ir,
            translations,
            route_problems: route_problems_seen,
        })
    }
}
