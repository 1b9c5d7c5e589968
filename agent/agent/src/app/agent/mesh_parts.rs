//! The parts of the agent that translate routes and policies.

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

/// The translation also runs without proxies, because the east-west gateways enforce
/// AuthorizationPolicies.
pub(super) struct MeshParts {
    pub(super) planner: MeshPlanner,
    pub(super) sidecars: Option<SidecarTasks>,
    pub(super) analysis: MeshAnalysis,
    /// For diagnostics.
    pub(super) ir: MeshReceiver,
    /// `None` if neither sidecars nor standalone Envoys are in the mesh.
    pub(super) proxy_ir: Option<MeshReceiver>,
    /// `None` if `proxy_ir` is.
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
        )?;
        let sidecars = shared.sidecar_tasks(&mesh);

        let analysis = MeshAnalysis::new(
            mesh.settings.clone(),
            mesh.translations.clone(),
            local_api.xds_status().rejected_resources(),
            feeds.is_some(),
        );

        let has_proxies = mesh.settings.has_proxies();
        Ok(Self {
            planner,
            sidecars,
            analysis,
            proxy_ir: has_proxies.then(|| mesh.ir.clone()),
            ir: mesh.ir,
            translations: has_proxies.then_some(mesh.translations),
        })
    }
}
