//! The tasks that run only on Kubernetes: the MCS controller, gateway control over TLS, and copies
//! of local files in the API server.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_imports::PlanConfig;
use agent_kubernetes::apply::validation_errors::{self, ProblemFeeds};
use agent_kubernetes::apply::{Controller, gateway_api_status};
use agent_kubernetes::permissions::IDENTITY_SECRET;
use agent_kubernetes::tokens::TokenReviewer;
use agent_mcs::egress_ports::{EgressPorts, SavedPorts};
use agent_mcs::{CatalogBuilder, Input};
use agent_xds::MeshReceiver;
use federation_kit::daemon::Process;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_model::FederationView;
use federation_model::bundle::CaCertificate;
use federation_trust::CertificateIssuer;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use crate::api_server::ApiServer;
use crate::app::source::KubernetesFeeds;
use crate::ca::ClusterTrust;
use crate::ca::agent_certificate::AgentCertificate;
use crate::ca::config_maps::CaFiles;
use crate::cluster_dns::{ApiClient, ClusterDns};
use crate::config::{Config, ControlConfig, KubernetesConfig};
use crate::control::nodes::PodConditions;
use crate::control::token_reviewer::ApiServerReviewer;
use crate::control::{RequestLimits, TlsListener};
use crate::federation::joining;
use crate::federation::publish_states::{PublishStates, last_published};
use crate::injection::sidecars::SidecarTasks;
use crate::injection::webhooks::WebhookTasks;
use crate::label_state::LabelState;
use crate::mesh::Translations;
use crate::metrics::kubernetes::KubernetesMetrics;
use crate::planner::{ImportedPorts, KubernetesOutputs, KubernetesPlanner, PodAccessTracker};
use crate::replicas::leadership::Leadership;
use crate::status::kubernetes::KubernetesStatus;
use crate::storage::identity_mirror::IdentityMirror;
use crate::storage::{DataDir, egress_ports};

/// The tasks, not started yet.
#[derive(Debug)]
pub(super) struct KubernetesTasks {
    api: ApiServer,
    data: Arc<DataDir>,
    mirror: IdentityMirror,
    tls: Option<TlsTasks>,
    sidecars: Option<SidecarTasks>,
    webhooks: Option<WebhookTasks>,
    pods_without_sidecar: watch::Sender<BTreeSet<String>>,
    capture_failures: watch::Sender<BTreeMap<String, String>>,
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
    ca_files: CaFiles,
}

/// What the MCS controller needs to know about the federation besides the view.
#[derive(Debug)]
pub(super) struct FederationUpdates {
    /// The publish state of each export.
    pub(super) publish_states: watch::Sender<PublishStates>,
    /// Whether a server confirmed the last forwarded view.
    pub(super) view_confirmed: watch::Sender<bool>,
    /// Where users log in, if the agent may write.
    pub(super) logins: Option<ApiServer>,
}

/// The parts that [`KubernetesTasks`] is built from.
#[derive(Debug)]
pub(super) struct Parts<'a> {
    pub(super) config: &'a Config,
    pub(super) kubernetes: &'a KubernetesConfig,
    pub(super) api: ApiServer,
    pub(super) mirror: IdentityMirror,
    pub(super) leadership: &'a Leadership,
    pub(super) data: &'a Arc<DataDir>,
    pub(super) feeds: KubernetesFeeds,
    pub(super) plan: &'a PlanConfig,
    pub(super) view: &'a FederationView,
    pub(super) translations: Option<Translations>,
    pub(super) problems: ProblemFeeds,
    pub(super) webhooks: Option<WebhookTasks>,
    pub(super) labels: LabelState,
}

impl KubernetesTasks {
    pub(super) fn new(parts: Parts<'_>, registry: &mut Registry) -> Self {
        let Parts {
            config,
            kubernetes,
            api,
            mirror,
            leadership,
            data,
            feeds,
            plan,
            view,
            labels,
            ..
        } = parts;

        mirror.register(registry);

        let (controller_input, controller_input_seen) =
            watch::channel(Arc::new(empty_input(config, plan)));
        let controller = if kubernetes.write {
            let observed = feeds.observed.clone();
            let controller =
                Controller::new(api.client(), observed, controller_input_seen, registry);
            Some(controller.with_leadership(leadership.writes.subscribe()))
        } else {
            None
        };

        let (dns_problem, dns_problem_seen) = watch::channel(None);
        let cluster_dns = ClusterDns {
            client: ApiClient(api.client()),
            service: kubernetes.dns_service.clone(),
            manage: kubernetes.coredns,
            writes: leadership.writes.subscribe(),
            probes: kubernetes.check_dns && kubernetes.kubeconfig.is_none(),
            problem: dns_problem,
        };

        let (pods_without_sidecar, pods_without_sidecar_seen) = watch::channel(BTreeSet::new());
        let capture_failures = watch::Sender::default();
        let (ports_problem, ports_problem_seen) = watch::channel(None);
        let policy_paths = watch::Sender::default();
        let status = KubernetesStatus {
            policy_paths: policy_paths.subscribe(),
            capture_failures: capture_failures.subscribe(),
            pods_without_sidecar: pods_without_sidecar_seen,
            dns_problem: dns_problem_seen,
            watches: feeds.status,
            write_errors: api.write_errors.clone(),
            controller: controller.as_ref().map(Controller::status),
            gateways: feeds.gateways.clone(),
            prefers_zones: kubernetes.imports.prefer_zone,
            ports_problem: ports_problem_seen,
            identity_problem: mirror.problem(),
            labels,
        };

        let loaded = egress_ports::load(data, kubernetes.egress_ports);
        let ports_known = loaded.is_some();
        let ports = loaded.unwrap_or_else(|| EgressPorts::new(kubernetes.egress_ports));
        let (save_ports, saved_ports) = watch::channel(None);
        let (view_confirmed, view_confirmed_seen) = watch::channel(false);
        let (publish_states, publish_states_seen) =
            watch::channel(last_published(view, &config.cluster));
        let planner = KubernetesPlanner {
            imported_ports: ImportedPorts::default(),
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
            follows_ports: false,
            gateways_known: false,
            objects_complete: false,
            prefers_zones: kubernetes.imports.prefer_zone,
            pod_access: PodAccessTracker::new(kubernetes.imports.direct),
            direct: Arc::default(),
            remote: Arc::default(),
            creatable_namespaces: kubernetes.imports.create_namespaces.clone().into(),
            catalogs: CatalogBuilder::default(),
            outputs: KubernetesOutputs {
                controller_input,
                save_ports,
                ports_problem,
                policy_paths,
            },
            metrics: KubernetesMetrics::register(registry),
        };

        Self {
            api: api.clone(),
            data: Arc::clone(data),
            mirror,
            tls: None,
            sidecars: None,
            webhooks: parts.webhooks,
            pods_without_sidecar,
            capture_failures,
            controller,
            gateway_api_status: if kubernetes.write {
                parts.translations
            } else {
                None
            },
            problems: kubernetes.write.then_some(parts.problems),
            planner,
            saved_ports,
            updates: FederationUpdates {
                publish_states,
                view_confirmed,
                logins: kubernetes.write.then_some(api),
            },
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
        max_connections: usize,
        issuer: Arc<dyn CertificateIssuer>,
        trust: watch::Receiver<Arc<ClusterTrust>>,
        sidecars: Option<SidecarTasks>,
        mesh: Option<(MeshReceiver, RequestLimits)>,
    ) -> Result<TlsListener, Failure> {
        let certificate = AgentCertificate::issue(issuer).or_exit(Exit::Io)?;
        let listener = TlsListener {
            listen: control.listen,
            max_connections,
            identity: certificate.identity(),
            reviewer: Arc::new(ApiServerReviewer(TokenReviewer::new(self.api.client()))),
            accounts: control.accounts.clone(),
            node_namespace: sidecars
                .as_ref()
                .map(|sidecars| sidecars.node_namespace.to_string())
                .unwrap_or_default(),
            machines: sidecars.as_ref().and_then(|sidecars| sidecars.machines),
            pod_conditions: sidecars
                .as_ref()
                .filter(|sidecars| sidecars.has_node_proxies)
                .map(|_| PodConditions(self.api.client())),
            mesh,
        };

        let ca_files = CaFiles {
            api: self.api.clone(),
            config_map: control.ca_config_map.clone(),
            trust,
            sidecars: sidecars
                .as_ref()
                .map(|sidecars| (sidecars.namespaces(), sidecars.settings())),
            distributed: watch::Sender::default(),
        };

        self.sidecars = sidecars;
        self.tls = Some(TlsTasks {
            certificate,
            ca_files,
        });
        Ok(listener)
    }

    /// The CAs in the files of all pods, if pods connect to the agent.
    pub(super) fn distributed_cas(&self) -> Option<watch::Receiver<Vec<CaCertificate>>> {
        self.tls
            .as_ref()
            .map(|tls| tls.ca_files.distributed.subscribe())
    }

    pub(super) fn status(&self) -> KubernetesStatus {
        self.status.clone()
    }

    /// Starts all tasks.
    ///
    /// Before the agent joins, its key is copied to the API server if possible: a join token is
    /// bound to the first key that used it, and useless after the loss of that key.
    ///
    /// # Errors
    /// If the data directory cannot be used.
    pub(super) async fn start(
        self,
        config: &Config,
        leadership: &Leadership,
        process: &Process,
    ) -> Result<(KubernetesPlanner, FederationUpdates), Failure> {
        let Self {
            api,
            data,
            mirror,
            sidecars,
            ..
        } = self;
        let Process { tasks, drain, .. } = process;

        if let Some(problems) = self.problems {
            if let Some(translations) = self.gateway_api_status {
                start_gateway_status(&api, translations, &problems, leadership, process);
            }
            start_validation_errors(&api, problems, leadership, process);
        }

        if let Some(webhooks) = self.webhooks {
            webhooks.start(&api, leadership, process);
        }

        if let Some(TlsTasks {
            certificate,
            ca_files,
        }) = self.tls
        {
            tasks.spawn(
                "agent certificate",
                certificate.run(ca_files.trust.clone(), drain.clone()),
            );
            leadership.spawn_writer(process, "CA for gateways", move |_| ca_files.clone().run());

            if let Some(sidecars) = sidecars {
                sidecars.start(
                    &api,
                    leadership,
                    self.pods_without_sidecar,
                    self.capture_failures,
                    process,
                );
            }
        }

        if joining::prepare(&data, config)?
            && let Err(error) = mirror.sync().await
        {
            tracing::warn!(error = %chain(&error), "joining the federation without a copy of the key");
        }

        tasks.spawn(
            "cluster DNS",
            self.cluster_dns
                .run(process.readiness.clone(), drain.clone()),
        );

        let secret_changes = if config.replica().is_some() {
            Some(api.secret(IDENTITY_SECRET).changes())
        } else {
            None
        };
        tasks.spawn_fallible("identity mirror", mirror.run(secret_changes, drain.clone()));

        if let Some(controller) = self.controller {
            tasks.spawn("MCS controller", controller.run(drain.clone()));
        }

        tasks.spawn(
            "egress ports",
            egress_ports::save_changes(data, self.saved_ports, drain.clone()),
        );
        Ok((self.planner, self.updates))
    }
}

/// Lets the leader write the status of Gateways and routes.
fn start_gateway_status(
    api: &ApiServer,
    translations: Translations,
    problems: &ProblemFeeds,
    leadership: &Leadership,
    process: &Process,
) {
    let client = api.client();
    let errors = api.write_errors.clone();
    let routes = problems.routes.clone();

    leadership.spawn_writer(process, "status of Gateways", move |drain| {
        let errors = errors.reporter("status of Gateways and routes");
        gateway_api_status::run(
            client.clone(),
            translations.clone(),
            routes.clone(),
            errors,
            drain,
        )
    });
}

/// Lets the leader write the status of invalid resources.
fn start_validation_errors(
    api: &ApiServer,
    feeds: ProblemFeeds,
    leadership: &Leadership,
    process: &Process,
) {
    let client = api.client();
    let errors = api.write_errors.clone();

    leadership.spawn_writer(process, "validation errors", move |drain| {
        let errors = errors.reporter("status of invalid resources");
        validation_errors::run(client.clone(), feeds.clone(), errors, drain)
    });
}

/// The input of the controller before the first plan. With it, the controller neither writes nor
/// deletes objects.
fn empty_input(config: &Config, plan: &PlanConfig) -> Input {
    Input {
        plan: Arc::new(plan.clone()),
        clusterset: config.clusterset.clone(),
        families: config.families.clone(),
        catalog: Arc::default(),
        publish_states: Arc::default(),
        gateways: Default::default(),
        listen_ports: Arc::default(),
        direct: Arc::default(),
        remote: Arc::default(),
        creatable_namespaces: Arc::default(),
    }
}
