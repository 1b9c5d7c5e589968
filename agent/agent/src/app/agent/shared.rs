//! The handles that several parts of the agent use, and the construction of the optional parts.

use std::sync::{Arc, OnceLock};

use agent_api::replica::leader_client::LeaderClient;
use agent_xds::MeshReceiver;
use federation_client::{AgentHandle, RequestCounts};
use federation_kit::daemon::Process;
use federation_kit::exit::Failure;
use federation_kit::expiry::Certificates;
use federation_model::CertificateKind;
use federation_trust::LocalCa;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::api_server::ApiServer;
use crate::ca::ClusterTrust;
use crate::config::Config;
use crate::control::{LocalApi, RequestLimits};
use crate::injection::sidecars::SidecarTasks;
use crate::injection::webhooks::WebhookTasks;
use crate::jwks::JwksFailures;
use crate::label_state::LabelState;
use crate::load::Loads;
use crate::mesh::MeshChannels;
use crate::metrics::Metrics;
use crate::peer_health::ClustersetClock;
use crate::replicas::DataPlane;
use crate::replicas::leadership::Leadership;
use crate::replicas::state_backup::StateBackup;
use crate::replicas::tasks::{self, ReplicaTasks};
use crate::source::SourceState;
use crate::storage::DataDir;

/// The connection of a follower to the leading replica.
type LeaderLink = watch::Sender<Option<LeaderClient<Channel>>>;

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) config: Arc<Config>,
    pub(super) data: Arc<DataDir>,
    pub(super) leadership: Leadership,
    pub(super) source: watch::Receiver<Arc<SourceState>>,
    pub(super) trust: watch::Receiver<Arc<ClusterTrust>>,
    pub(super) issuer: Arc<LocalCa>,
    /// Set once the agent is a member of the federation.
    pub(super) client: Arc<OnceLock<AgentHandle>>,
    pub(super) request_counts: RequestCounts,
    pub(super) loads: Loads,
    pub(super) metrics: Metrics,
    pub(super) certificates: Certificates,
    /// Why each JWKS cannot be fetched.
    pub(super) jwks_failures: JwksFailures,
}

impl Shared {
    pub(super) fn clock(&self) -> ClustersetClock {
        ClustersetClock(Arc::clone(&self.client))
    }

    /// `None` unless sidecars are configured.
    pub(super) fn sidecar_tasks(&self, mesh: &MeshChannels) -> Option<SidecarTasks> {
        let kubernetes = self.config.kubernetes()?;
        let sidecars = kubernetes.sidecars.as_ref()?;
        Some(SidecarTasks::new(
            &self.config,
            kubernetes,
            sidecars,
            self.source.clone(),
            mesh,
        ))
    }

    /// Binds the admission webhooks, if they have an address.
    pub(super) async fn bind_webhooks(
        &self,
        sidecars: Option<&SidecarTasks>,
        labels: LabelState,
        registry: &mut Registry,
    ) -> Result<Option<WebhookTasks>, Failure> {
        let injector = sidecars.map(|sidecars| sidecars.injector.clone());
        let tasks = WebhookTasks::bind(&self.config, injector, labels, registry).await?;
        if let Some(tasks) = &tasks {
            let certificate = tasks.certificate.clone();
            self.certificates
                .add(CertificateKind::Webhook, move || certificate.lifetime());
        }

        Ok(tasks)
    }

    /// Starts to follow the global rate limits in `ir`.
    pub(super) fn start_rate_limits(
        &self,
        ir: MeshReceiver,
        link: &LeaderLink,
        process: &Process,
        registry: &mut Registry,
    ) -> RequestLimits {
        let clock = self.clock();
        let limits = RequestLimits::new(
            ir,
            self.request_counts.clone(),
            Arc::new(move || clock.now()),
            registry,
        )
        .with_leader(link.subscribe());

        process.tasks.spawn(
            "global rate limits",
            limits.clone().follow_policies(process.drain.clone()),
        );
        limits
    }

    /// Binds the listener for other replicas, if the agent has replicas.
    pub(super) async fn bind_replicas(
        &self,
        api: Option<ApiServer>,
        backup: Option<StateBackup>,
        local_api: &LocalApi,
        limits: Option<RequestLimits>,
        link: LeaderLink,
        registry: &mut Registry,
    ) -> Result<Option<ReplicaTasks>, Failure> {
        let (Some(config), Some(api), Some(backup)) = (self.config.replica(), api, backup) else {
            return Ok(None);
        };

        let plane = DataPlane {
            gateways: local_api.gateways(),
            probes: local_api.probes(),
            traffic: local_api.traffic(),
            loads: self.loads.clone(),
            used: local_api.used_clusters(),
            rejected: local_api.xds_status().rejected_resources(),
            records: local_api.peer_records(),
        };
        let parts = tasks::Parts {
            config: config.clone(),
            api,
            data: Arc::clone(&self.data),
            leadership: self.leadership.clone(),
            trust: self.trust.clone(),
            backup,
            plane,
            limits,
            link,
        };

        let issuer = Arc::clone(&self.issuer);
        ReplicaTasks::bind(parts, issuer, registry).await.map(Some)
    }
}
