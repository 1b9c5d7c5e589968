//! The tasks that run only on Kubernetes: the MCS controller, gateway control over TLS, and copies of local files in
//! the API server.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_kubernetes::apply::Controller;
use agent_kubernetes::apply::gateway_api_status;
use agent_kubernetes::apply::validation_errors::{self, ProblemFeeds};
use agent_kubernetes::tokens::TokenReviewer;
use agent_plan::PlanConfig;
use agent_plan::egress_ports::{EgressPorts, SavedPorts};
use agent_plan::mcs::input::PublishState;
use agent_plan::mcs::{CatalogBuilder, Input};
use agent_xds::MeshReceiver;
use federation_kit::daemon::Process;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_model::FederationView;
use federation_trust::CertificateIssuer;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use super::api_server::ApiServer;
use super::cluster_dns::{ApiClient, ClusterDns};
use super::mesh::Translations;
use super::planner::{KubernetesOutputs, KubernetesPlanner};
use super::publish_states::PublishStates;
use super::sidecars::SidecarTasks;
use super::source::KubernetesFeeds;
use super::token_reviewer::ApiServerReviewer;
use crate::ca::ClusterTrust;
use crate::config::{Config, ControlConfig, KubernetesConfig};
use crate::control::{RequestLimits, TlsListener};
use crate::federation::joining;
use crate::local::agent_certificate::AgentCertificate;
use crate::local::identity_files::StoredIdentity;
use crate::local::identity_mirror::IdentityMirror;
use crate::local::kubernetes_metrics::KubernetesMetrics;
use crate::local::kubernetes_status::KubernetesStatus;
use crate::local::{DataDir, egress_ports};

/// The tasks, not started yet.
#[derive(Debug)]
pub(super) struct KubernetesTasks {
    api: ApiServer,
    data: Arc<DataDir>,
    mirror: IdentityMirror,
    tls: Option<TlsTasks>,
    sidecars: Option<SidecarTasks>,
    pods_without_sidecar: watch::Sender<BTreeSet<String>>,
    controller: Option<Controller>,
    gateway_api_status: Option<Translations>,
    problems: Option<ProblemFeeds>,
    planner: KubernetesPlanner,
    saved_ports: watch::Receiver<Option<SavedPorts>>,
    updates: FederationUpdates,
    status: KubernetesStatus,
    cluster_dns: ClusterDns,
}

/// The tasks that gateway control over TLS needs.
#[derive(Debug)]
struct TlsTasks {
    certificate: AgentCertificate,
    ca_config_map: String,
    trust: watch::Receiver<Arc<ClusterTrust>>,
}

/// What the MCS controller needs to know about the federation besides the view.
#[derive(Debug)]
pub(super) struct FederationUpdates {
    /// The publish state of each export.
    pub(super) publish_states: watch::Sender<PublishStates>,
    /// Whether a server confirmed the last forwarded view.
    pub(super) view_confirmed: watch::Sender<bool>,
}

/// The parts that [`KubernetesTasks`] is built from.
#[derive(Debug)]
pub(super) struct Parts<'a> {
    pub(super) config: &'a Config,
    pub(super) kubernetes: &'a KubernetesConfig,
    pub(super) api: ApiServer,
    pub(super) stored_identity: StoredIdentity,
    pub(super) data: &'a Arc<DataDir>,
    pub(super) feeds: KubernetesFeeds,
    pub(super) plan: &'a PlanConfig,
    pub(super) view: &'a FederationView,
    pub(super) translations: Option<Translations>,
    pub(super) problems: ProblemFeeds,
}

impl KubernetesTasks {
    pub(super) fn new(parts: Parts<'_>, registry: &mut Registry) -> Self {
        let Parts { config, kubernetes, api, stored_identity, data, feeds, plan, view, .. } = parts;
        let mirror = IdentityMirror::new(Arc::clone(data), api.identity_store(), stored_identity, registry);
        let loaded = egress_ports::load(data, kubernetes.egress_ports);
        let ports_known = loaded.is_some();
        let ports = loaded.unwrap_or_else(|| EgressPorts::new(kubernetes.egress_ports));
        let (controller_input, controller_input_seen) = watch::channel(Arc::new(empty_input(config, plan)));
        let (save_ports, saved_ports) = watch::channel(None);
        let (ports_problem, ports_problem_seen) = watch::channel(None);
        let (view_confirmed, view_confirmed_seen) = watch::channel(false);
        let (publish_states, publish_states_seen) = watch::channel(last_published(config, view));
        let controller = kubernetes
            .write
            .then(|| Controller::new(api.client(), feeds.observed.clone(), controller_input_seen, registry));
        let (dns_problem, dns_problem_seen) = watch::channel(None);
        let cluster_dns = ClusterDns {
            client: ApiClient(api.client()),
            service: kubernetes.dns_service.clone(),
            manage: kubernetes.coredns,
            in_pod: kubernetes.kubeconfig.is_none(),
            problem: dns_problem,
        };
        let (pods_without_sidecar, pods_without_sidecar_seen) = watch::channel(BTreeSet::new());
        let status = KubernetesStatus {
            pods_without_sidecar: pods_without_sidecar_seen,
            dns_problem: dns_problem_seen,
            watches: feeds.status,
            controller: controller.as_ref().map(Controller::status),
            gateways: feeds.gateways.clone(),
            ports_problem: ports_problem_seen,
            identity_problem: mirror.problem(),
        };
        let planner = KubernetesPlanner {
            clusterset: config.clusterset.clone(),
            writes_imports: kubernetes.write,
            families: config.families.clone(),
            gateways: feeds.gateways,
            observed: feeds.observed,
            publish_states: publish_states_seen,
            view_confirmed: view_confirmed_seen,
            last_saved: ports_known.then(|| ports.ports()),
            ports,
            ports_known,
            gateways_known: false,
            objects_complete: false,
            catalogs: CatalogBuilder::default(),
            outputs: KubernetesOutputs { controller_input, save_ports, ports_problem },
            metrics: KubernetesMetrics::register(registry),
        };
        Self {
            api,
            data: Arc::clone(data),
            mirror,
            tls: None,
            sidecars: None,
            pods_without_sidecar,
            controller,
            gateway_api_status: parts.translations.filter(|_| kubernetes.write),
            problems: kubernetes.write.then_some(parts.problems),
            planner,
            saved_ports,
            updates: FederationUpdates { publish_states, view_confirmed },
            status,
            cluster_dns,
        }
    }

    /// Issues the agent certificate and returns the options of the TLS listener for gateways.
    ///
    /// # Errors
    /// If the CA of the cluster cannot sign.
    pub(super) fn tls_listener(
        &mut self,
        control: &ControlConfig,
        issuer: Arc<dyn CertificateIssuer>,
        trust: watch::Receiver<Arc<ClusterTrust>>,
        sidecars: Option<SidecarTasks>,
        mesh: Option<(MeshReceiver, RequestLimits)>,
    ) -> Result<TlsListener, Failure> {
        let certificate = AgentCertificate::issue(issuer).or_exit(Exit::Io)?;
        let listener = TlsListener {
            listen: control.listen,
            identity: certificate.identity(),
            reviewer: Arc::new(ApiServerReviewer(TokenReviewer::new(self.api.client()))),
            accounts: control.accounts.clone(),
            mesh,
        };
        self.sidecars = sidecars;
        self.tls = Some(TlsTasks { certificate, ca_config_map: control.ca_config_map.clone(), trust });
        Ok(listener)
    }

    pub(super) fn status(&self) -> KubernetesStatus {
        self.status.clone()
    }

    /// Starts all tasks.
    ///
    /// Before the agent joins, its key is copied to the API server if possible: a join token is bound to the first
    /// key that used it, and useless after the loss of that key.
    ///
    /// # Errors
    /// If the data directory cannot be used.
    pub(super) async fn start(
        self,
        config: &Config,
        process: &Process,
    ) -> Result<(KubernetesPlanner, FederationUpdates), Failure> {
        let Self { api, data, mut mirror, sidecars, .. } = self;
        let (tasks, drain) = (&process.tasks, &process.drain);
        if let Some(feeds) = self.gateway_api_status {
            tasks.spawn("status of Gateways", gateway_api_status::run(api.client(), feeds, drain.clone()));
        }
        if let Some(feeds) = self.problems {
            tasks.spawn("validation errors", validation_errors::run(api.client(), feeds, drain.clone()));
        }
        if let Some(TlsTasks { certificate, ca_config_map, trust }) = self.tls {
            tasks.spawn("agent certificate", certificate.run(trust.clone(), drain.clone()));
            let namespaces = sidecars.as_ref().map(SidecarTasks::namespaces);
            let namespaces = namespaces.unwrap_or_else(|| watch::channel(BTreeSet::new()).1);
            let client = api.client();
            let settings = sidecars.as_ref().map(SidecarTasks::settings);
            let publish = api.publish_ca(ca_config_map, trust, (namespaces, settings), drain.clone());
            tasks.spawn("CA for gateways", publish);
            if let Some(sidecars) = sidecars {
                sidecars.start(client, self.pods_without_sidecar, process);
            }
        }
        if joining::prepare(&data, config)?
            && let Err(error) = mirror.sync().await
        {
            tracing::warn!(error = %chain(&error), "joining the federation without a copy of the key");
        }
        tasks.spawn("cluster DNS", self.cluster_dns.run(drain.clone()));
        tasks.spawn_fallible("identity mirror", mirror.run(drain.clone()));
        if let Some(controller) = self.controller {
            tasks.spawn("MCS controller", controller.run(drain.clone()));
        }
        tasks.spawn("egress ports", egress_ports::save_changes(data, self.saved_ports, drain.clone()));
        Ok((self.planner, self.updates))
    }
}

/// The input of the controller before the first plan. With it, the controller neither writes nor deletes objects.
fn empty_input(config: &Config, plan: &PlanConfig) -> Input {
    Input {
        plan: Arc::new(plan.clone()),
        clusterset: config.clusterset.clone(),
        families: config.families.clone(),
        catalog: Arc::default(),
        publish_states: Arc::default(),
        gateways: Default::default(),
        listen_ports: Arc::default(),
    }
}

/// Exports in the last known view are committed until the servers report otherwise.
fn last_published(config: &Config, view: &FederationView) -> PublishStates {
    let own = view.exports.iter().filter(|(_, exporters)| exporters.contains_key(&config.cluster));
    Arc::new(own.map(|(id, _)| (id.clone(), PublishState::Committed)).collect())
}
