//! Opens everything that can fail at start: data directory, CA, listeners and source.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_dns::SharedTable;
use agent_imports::PlanConfig;
use agent_kubernetes::apply::validation_errors::ProblemFeeds;
use agent_translate::analysis::clusterset::ClustersetCheck;
use agent_xds::config as data_plane_config;
use federation_client::RequestCounts;
use federation_kit::build_info;
use federation_kit::daemon::Process;
use federation_kit::exit::Failure;
use federation_kit::expiry::Certificates;
use federation_model::CertificateKind;

use federation_trust::{LocalCa, SharedIdentity};
use prometheus_client::registry::Registry;
use serde_json::Value;
use tokio::sync::watch;

use super::identity::Installation;
use super::listeners::Listeners;
use super::mesh_parts::MeshParts;
use super::planning::PlannerParts;
use super::shared::Shared;
use super::{Agent, ReadinessGates};
use crate::api_server::ApiServer;
use crate::app::kubernetes::{KubernetesTasks, Parts};
use crate::app::source::Source;
use crate::ca::{CaManager, ClusterTrust};
use crate::config::Config;
use crate::gateway_hosts::GatewayHosts;
use crate::global_hosts::GlobalHosts;
use crate::jwks::JwksFailures;
use crate::label_state::LabelState;
use crate::load::Loads;
use crate::mesh::analysis::AnalysisTask;
use crate::metrics::Metrics;
use crate::metrics::exported_ports::ExportedPortCollector;
use crate::metrics::loads::LoadCollector;
use crate::planner::import_budget::ImportBudget;
use crate::planner::saved_local_paths;
use crate::replicas::leadership::Leadership;
use crate::replicas::tasks::ReplicaTasks;
use crate::status::StatusPage;

impl Agent {
    /// Locks the data directory, loads or creates the CA, and binds all listeners.
    ///
    /// # Errors
    /// If one of them fails, with a matching exit code.
    pub async fn bind(config: Config, process: &Process) -> Result<Self, Failure> {
        let config = Arc::new(config);
        let api = match config.kubernetes() {
            Some(kubernetes) => Some(ApiServer::connect(kubernetes).await?),
            None => None,
        };
        let installation = Installation::open(&config, api.as_ref()).await?;
        let last_view = Arc::new(installation.last_view);
        let trust = installation.ca_manager.trust();
        let signing_ca = Arc::clone(&trust.borrow().signing_ca);
        let issuer = Arc::new(LocalCa::new(signing_ca, config.certificate_lifetime));
        let identity = SharedIdentity::empty();

        let mut registry = Registry::default();
        build_info::register(&mut registry, "agent");
        let metrics = Metrics::register(&mut registry);
        let certificates =
            register_certificates(&identity, &installation.ca_manager, &mut registry);

        // The parts of every agent.
        let (data_plane, data_plane_seen) = data_plane_config::channel();
        let dns_table = SharedTable::not_loaded();
        let Listeners {
            dns,
            mut local_api,
            admin,
        } = Listeners::bind(
            &config,
            dns_table.clone(),
            data_plane_seen.clone(),
            Arc::clone(&issuer) as _,
            process,
            &mut registry,
        )
        .await?;
        let proxies = local_api.xds_status();
        certificates.add(CertificateKind::Envoy, move || {
            proxies.certificates().remove(&CertificateKind::Envoy)
        });

        let data = installation.data;
        let (source, feeds) = Source::open(&config, api.as_ref(), &data, &mut registry)?;
        let plan_config = initial_plan_config(&config, &trust);
        let shared = Shared {
            config: Arc::clone(&config),
            data,
            leadership: Leadership::new(config.replica().is_some()),
            source: feeds.state,
            trust,
            issuer,
            client: Arc::default(),
            request_counts: RequestCounts::default(),
            loads: Loads::default(),
            metrics,
            certificates,
            jwks_failures: JwksFailures::default(),
        };

        // The translation of routes and policies.
        let feeds = feeds.kubernetes;
        let mesh = MeshParts::start(&shared, feeds.as_ref(), &local_api, process)?;
        let ir = mesh.proxy_ir;
        let global_hosts =
            GlobalHosts::bind(&config, mesh.translations.clone(), &mut registry).await?;
        registry.register_collector(Box::new(LoadCollector(shared.loads.clone())));
        let diagnostic_pages = match ir.clone() {
            Some(ir) => agent_diagnostics::pages(ir, local_api.plain_text_clients()),
            None => agent_diagnostics::access_pages(mesh.ir.clone()),
        };

        let leader_link = watch::Sender::new(None);
        let limits = ir
            .clone()
            .map(|ir| shared.start_rate_limits(ir, &leader_link, process, &mut registry));
        if config.standalone_mesh
            && let Some((ir, limits)) = ir.clone().zip(limits.clone())
        {
            local_api = local_api.with_mesh(ir, limits);
        }

        let (effective_view, effective_view_seen) = watch::channel(Arc::clone(&last_view));
        let (local, local_seen) = watch::channel(Arc::default());
        let analysis = AnalysisTask {
            source: shared.source.clone(),
            local: local_seen.clone(),
            view: effective_view_seen.clone(),
            mesh: mesh.analysis,
            clusterset: ClustersetCheck::default(),
            metrics: shared.metrics.clone(),
            problems: watch::Sender::default(),
            checked: watch::Sender::default(),
        };

        // The parts that exist only on Kubernetes.
        let replicas = shared
            .bind_replicas(
                api.clone(),
                installation.backup,
                &local_api,
                limits.clone(),
                leader_link,
                &mut registry,
            )
            .await?;
        let mut kubernetes = None;
        if let Some(settings) = config.kubernetes()
            && let Some(api) = api
            && let Some(feeds) = feeds
            && let Some(mirror) = installation.mirror.clone()
        {
            local_api = local_api
                .with_assigned_ports()
                .with_local_addresses(api.client());
            let labels = LabelState {
                cluster: config.cluster.clone(),
                inventory: feeds.labels.clone(),
                observed: feeds.observed.clone(),
                view: effective_view_seen.clone(),
            };
            let webhooks = shared
                .bind_webhooks(mesh.sidecars.as_ref(), labels.clone(), &mut registry)
                .await?;
            let parts = Parts {
                config: &config,
                kubernetes: settings,
                api,
                mirror,
                leadership: &shared.leadership,
                data: &shared.data,
                feeds,
                plan: &plan_config,
                view: &last_view,
                translations: mesh.translations,
                problems: ProblemFeeds {
                    source: shared.source.clone(),
                    routes: analysis.problems.subscribe(),
                    checked: analysis.checked.subscribe(),
                },
                webhooks,
                labels,
            };
            let tasks = kubernetes.insert(KubernetesTasks::new(parts, &mut registry));

            if let Some(control) = &settings.control {
                let issuer = Arc::clone(&shared.issuer);
                let trust = shared.trust.clone();
                let feeds = ir.clone().zip(limits);
                let listener = tasks.tls_listener(
                    control,
                    config.limits.proxies,
                    issuer,
                    trust,
                    mesh.sidecars,
                    feeds,
                )?;
                let identity = listener.identity.clone();
                shared
                    .certificates
                    .add(CertificateKind::AgentListener, move || identity.lifetime());
                local_api = local_api.with_tls(listener, &mut registry).await?;
            }
        }

        // The admin endpoint is last, because it shows all other parts.
        let (failover_inputs, failover_inputs_seen) = watch::channel(Arc::default());
        registry.register_collector(Box::new(ExportedPortCollector {
            config: data_plane_seen.clone(),
            failover_inputs: failover_inputs_seen.clone(),
        }));
        let link_traffic = local_api.probes().traffic().clone();
        registry.register_collector(Box::new(link_traffic.clone()));

        let (view, view_seen) = watch::channel(last_view);
        let (health_checks, health_checks_seen) = watch::channel(Arc::default());
        let (over_budget, over_budget_seen) = watch::channel(BTreeSet::new());
        let (join_problem, join_problem_seen) = watch::channel(None);
        let (gateway_hosts, host_resolver) =
            GatewayHosts::load(shared.data.file("gateway-hosts.json"));
        let status = StatusPage {
            plan: plan_config.clone(),
            instance: shared.data.instance().clone(),
            client: Arc::clone(&shared.client),
            join_problem: join_problem_seen,
            source: shared.source.clone(),
            route_problems: analysis.problems.subscribe(),
            local: local_seen,
            view: effective_view_seen,
            stored_view: view_seen,
            over_budget: over_budget_seen,
            records: local_api.peer_records(),
            health_checks: health_checks_seen,
            failover_inputs: failover_inputs_seen,
            link_traffic,
            loads: shared.loads.clone(),
            trust: shared.trust.clone(),
            trust_problem: installation.ca_manager.problem(),
            expects_name_constraints: config.expects_name_constraints,
            recovery_file: config.recovery_file.clone(),
            certificates: shared.certificates.clone(),
            jwks_failures: shared.jwks_failures.clone(),
            gateways: local_api.gateways(),
            gateway_hosts: gateway_hosts.subscribe(),
            xds: local_api.xds_status(),
            data_plane: data_plane_seen,
            ir: mesh.ir,
            kubernetes: kubernetes.as_ref().map(KubernetesTasks::status),
            replica: replicas.as_ref().map(ReplicaTasks::status),
        };

        let page = |render: fn(&StatusPage) -> Value| {
            let status = status.clone();
            move || render(&status)
        };
        let admin = admin
            .merge_public(global_hosts.routes())
            .metrics(registry)
            .config(config.text.clone())
            .json("/status", page(StatusPage::render))
            .json("/enforcement", page(StatusPage::render_enforcement))
            .json("/view", page(StatusPage::render_view))
            .json("/view/stored", page(StatusPage::render_stored_view))
            .merge(diagnostic_pages);

        let gates = ReadinessGates {
            source: process.readiness.register("objects of the cluster"),
            view: process.readiness.register("first view of the federation"),
        };
        let planner = PlannerParts {
            budget: ImportBudget::new(config.limits.import_bytes, over_budget),
            plan_config,
            dns_table,
            data_plane,
            mesh: mesh.planner,
            local,
            failover_inputs,
            gateway_hosts,
            host_resolver,
            global_hosts,
            effective_view,
            health_checks,
        };
        Ok(Self {
            shared,
            store: installation.store,
            listeners: Listeners {
                dns,
                local_api,
                admin,
            },
            planner,
            source,
            kubernetes,
            shared_identity: if replicas.is_some() {
                installation.mirror
            } else {
                None
            },
            replicas,
            analysis,
            view,
            ca_manager: installation.ca_manager,
            identity,
            join_problem,
            status,
            gates,
        })
    }
}

/// Starts the list of certificates with the agent's certificate and the cluster's CA.
fn register_certificates(
    identity: &SharedIdentity,
    ca_manager: &CaManager,
    registry: &mut Registry,
) -> Certificates {
    let certificates = Certificates::register(registry);

    let identity = identity.clone();
    certificates.add(CertificateKind::Agent, move || identity.lifetime());

    let trust = ca_manager.trust();
    certificates.add(CertificateKind::ClusterCa, move || {
        Some(trust.borrow().signing_ca.signing_lifetime())
    });

    let configured = ca_manager.configured_lifetime();
    certificates.add(CertificateKind::ConfiguredCa, move || *configured.borrow());

    certificates
}

/// The settings of the plan before the cluster's objects are loaded.
fn initial_plan_config(config: &Config, trust: &watch::Receiver<Arc<ClusterTrust>>) -> PlanConfig {
    PlanConfig {
        cluster: config.cluster.clone(),
        trust_domain: config.trust_domain.clone(),
        bundle: Some(trust.borrow().bundle.clone()),
        vip_view: config.vip_view.clone(),
        // On Kubernetes, gateways listen on assigned ports instead of the VIPs.
        listen_ports: config.kubernetes().map(|_| Arc::default()),
        namespaces: None,
        pod_access: Default::default(),
        paths: saved_local_paths(config),
    }
}
