//! The parts of the agent for Envoys that follow routes and policies.

use agent_xds::MeshReceiver;
use federation_kit::daemon::Process;
use federation_kit::exit::Failure;

use super::shared::Shared;
use crate::app::source::KubernetesFeeds;
use crate::control::LocalApi;
use crate::injection::sidecars::SidecarTasks;
use crate::mesh::analysis::MeshAnalysis;
use crate::mesh::{self, Translations};
use crate::planner::MeshPlanner;

/// Each part is `None` if neither sidecars nor standalone Envoys are in the mesh.
pub(super) struct MeshParts {
    pub(super) planner: Option<MeshPlanner>,
    pub(super) sidecars: Option<SidecarTasks>,
    pub(super) analysis: Option<MeshAnalysis>,
    pub(super) ir: Option<MeshReceiver>,
    pub(super) translations: Option<Translations>,
}

impl MeshParts {
    pub(super) fn start(
        shared: &Shared,
        feeds: Option<&KubernetesFeeds>,
        local_api: &LocalApi,
        process: &Process,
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
        let sidecars = shared.sidecar_tasks(mesh.as_ref());

        let analysis = mesh.as_ref().map(|mesh| {
            let rejected = local_api.xds_status().rejected_resources();
            MeshAnalysis::new(
                mesh.settings.clone(),
                mesh.translations.clone(),
                rejected,
                sidecars.is_some(),
            )
        });

        let (ir, translations) = mesh.map(|mesh| (mesh.ir, mesh.translations)).unzip();
        Ok(Self {
            planner,
            sidecars,
            analysis,
            ir,
            translations,
        })
    }
}
