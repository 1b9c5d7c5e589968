//! The agent process: [`Agent::bind`] opens the data directory and the listeners, [`Agent::run`]
//! starts the tasks.

mod bind;
mod identity;
mod listeners;
mod mesh_parts;
mod planning;
mod shared;
mod trust;
mod upgrade;

use std::net::SocketAddr;
use std::sync::Arc;

use federation_client::AppliedRevisions;
use federation_client::last_known_good::Store;
use federation_kit::daemon::Process;
use federation_kit::exit::Failure;
use federation_kit::grpc::LocalAddr;
use federation_kit::readiness::ReadinessGate;
use federation_model::{FederationView, Revision};
use federation_trust::SharedIdentity;
use tokio::sync::{mpsc, watch};

use self::listeners::Listeners;
use self::planning::PlannerParts;
use self::shared::Shared;
use self::trust::Rollout;
use crate::app::federation::FederationTask;
use crate::app::kubernetes::KubernetesTasks;
use crate::app::source::Source;
use crate::ca::CaManager;
use crate::config::Config;
use crate::federation::measuring::Measuring;
use crate::mesh::analysis::AnalysisTask;
use crate::replicas::tasks::ReplicaTasks;
use crate::status::StatusPage;
use crate::storage::identity_mirror::IdentityMirror;

/// An agent with bound listeners and a locked data directory. No task runs yet.
#[derive(Debug)]
pub struct Agent {
    shared: Shared,
    store: Store,
    listeners: Listeners,
    planner: PlannerParts,
    source: Source,
    kubernetes: Option<KubernetesTasks>,
    replicas: Option<ReplicaTasks>,
    /// Set if the agent has replicas.
    shared_identity: Option<IdentityMirror>,
    analysis: AnalysisTask,
    view: watch::Sender<Arc<FederationView>>,
    ca_manager: CaManager,
    identity: SharedIdentity,
    join_problem: watch::Sender<Option<String>>,
    status: StatusPage,
    gates: ReadinessGates,
}

/// The agent is ready when all gates are released.
#[derive(Debug)]
struct ReadinessGates {
    source: ReadinessGate,
    view: ReadinessGate,
}

/// The addresses of the listeners, with the ports that were assigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// Gateway control and xDS.
    pub local: LocalAddr,
    /// Gateway control over TLS.
    pub control: Option<SocketAddr>,
    /// DNS over UDP and TCP.
    pub dns: SocketAddr,
    /// Status, metrics and probes.
    pub http: SocketAddr,
}

impl Agent {
    /// The addresses of the listeners.
    pub fn addresses(&self) -> Addresses {
        Addresses {
            local: self.listeners.local_api.local_addr(),
            control: self.listeners.local_api.tls_addr(),
            dns: self.listeners.dns.local_addr(),
            http: self.listeners.admin.local_addr(),
        }
    }

    /// The content of `/status`.
    pub fn status(&self) -> StatusPage {
        self.status.clone()
    }

    /// Starts all tasks and returns once the agent is a member of the federation.
    ///
    /// # Errors
    /// If the agent cannot join and has no view to serve.
    pub async fn run(self, process: &Process) -> Result<(), Failure> {
        self.log_addresses();
        let Process { tasks, drain, .. } = process;
        let shared = self.shared;
        let config = &shared.config;
        let Listeners {
            dns,
            local_api,
            admin,
        } = self.listeners;
        let probes = local_api.probes();
        let traffic = local_api.traffic();
        let dns_table = self.planner.dns_table.clone();

        tasks.spawn("admin", admin.run(drain.clone()));
        tasks.spawn("source", self.source.run(drain.clone()));
        tasks.spawn("analysis", self.analysis.run(drain.clone()));
        tasks.spawn_fallible("dns", dns.run(drain.signaled()));
        let demand = traffic.demand().clone();
        tasks.spawn("demand", shared.loads.clone().run(demand, drain.clone()));
        tasks.spawn_fallible("local api", local_api.run(drain.signaled()));

        let distributed_cas = self
            .kubernetes
            .as_ref()
            .and_then(KubernetesTasks::distributed_cas);
        let (kubernetes, updates) = match self.kubernetes {
            Some(kubernetes) => {
                let (planner, updates) = kubernetes
                    .start(config, &shared.leadership, process)
                    .await?;
                (Some(planner), Some(updates))
            }
            None => (None, None),
        };

        let planner = self
            .planner
            .into_planner(&shared, &self.status, &probes, kubernetes, process)
            .await?;

        let rollout = Rollout::start(&planner.outputs.trust_rollout, &self.status, process);
        let replicas = self.replicas.zip(updates.as_ref()).map(|(tasks, updates)| {
            let has_server = updates.view_confirmed.subscribe();
            tasks.start(rollout.trusted.clone(), has_server, process)
        });
        let confirmed_trust = shared.start_trust_confirmation(
            rollout.trusted,
            distributed_cas,
            replicas.clone(),
            process,
        );
        shared.start_workload_certificates(process);
        shared.start_ca_manager(
            self.ca_manager,
            self.shared_identity,
            self.view.subscribe(),
            process,
        );

        let publication = planner.publisher.publication.subscribe();
        let applied = AppliedRevisions {
            view: planner.outputs.applied.subscribe(),
            trust: confirmed_trust,
        };
        tasks.spawn("planner", planner.run(self.gates.view, drain.clone()));
        drop(self.gates.source);

        let (reports, measurements) = mpsc::channel(1);
        let measuring = Measuring {
            status: self.status.clone(),
            delaying_rotation: rollout.delaying,
            probes,
            traffic,
            dns: dns_table,
            replicas,
            reports,
        };
        tasks.spawn("measurements", measuring.run(drain.clone()));

        let had_view = self.view.borrow().revision != Revision(0);
        let federation = FederationTask {
            config: shared.config,
            data: shared.data,
            store: self.store,
            view: self.view,
            had_view,
            metrics: shared.metrics,
            identity: self.identity,
            failover_inputs: self.status.failover_inputs.clone(),
            measurements,
            loads: shared.loads,
            request_counts: shared.request_counts,
            client: shared.client,
            join_problem: self.join_problem,
            leadership: shared.leadership,
            cluster_ca: shared.issuer,
            updates,
        };
        federation.start(publication, applied, process).await
    }

    fn log_addresses(&self) {
        let Addresses {
            local,
            control,
            dns,
            http,
        } = self.addresses();
        let Config {
            cluster, source, ..
        } = &*self.shared.config;
        tracing::info!(%cluster, %source, %local, ?control, %dns, %http, "listening");
    }
}
