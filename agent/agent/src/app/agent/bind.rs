//! Opens everything that can fail at start: data directory, CA, listeners and source.

use std::sync::{Arc, OnceLock};

use agent_dns::{DnsOptions, DnsServer, SharedTable};
use agent_imports::PlanConfig;
use agent_kubernetes::apply::validation_errors::ProblemFeeds;
use agent_xds::config as data_plane_config;
use federation_client::RequestCounts;
use federation_kit::admin::AdminServer;
use federation_kit::build_info;
use federation_kit::daemon::Process;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::expiry::ExpiryMetrics;
use federation_trust::lifetime::system_time;
use federation_trust::{CertificateIssuer, LocalCa, SharedIdentity};
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use super::identity::Installation;
use super::{Agent, ReadinessGates};
use crate::app::analysis::AnalysisTask;
use crate::app::api_server::ApiServer;
use crate::app::gateway_hosts::GatewayHosts;
use crate::app::global_hosts::GlobalHosts;
use crate::app::kubernetes::{KubernetesTasks, Parts};
use crate::app::leadership::Leadership;
use crate::app::mesh;
use crate::app::peer_health::ClustersetClock;
use crate::app::replicas::{self, ReplicaTasks};
use crate::app::sidecars::SidecarTasks;
use crate::app::source::{Source, SourceFeeds};
use crate::config::Config;
use crate::control::{LocalApi, LocalApiError, RequestLimits};
use crate::load::Loads;
use crate::metrics::Metrics;
use crate::metrics::exported_ports::ExportedPortCollector;
use crate::metrics::loads::LoadCollector;
use crate::replicas::DataPlane;
use crate::status::StatusPage;
use crate::status::replica::ReplicaStatus;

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
        let Installation {
            data,
            store,
            last_view,
            ca_manager,
            mirror,
            backup,
        } = Installation::open(&config, api.as_ref()).await?;
        let last_view = Arc::new(last_view);
        let leadership = Leadership::new(config.replica().is_some());
        let trust = ca_manager.trust();
        let (view, view_seen) = watch::channel(Arc::clone(&last_view));

        let mut registry = Registry::default();
        build_info::register(&mut registry, "agent");
        let metrics = Metrics::register(&mut registry);
        let identity = SharedIdentity::empty();
        let agent_identity = identity.clone();
        let cluster_trust = trust.clone();
        ExpiryMetrics::default()
            .certificate("agent", move || {
                agent_identity.get().map(|identity| identity.not_after())
            })
            .certificate("cluster_authority", move || {
                Some(system_time(
                    cluster_trust.borrow().signing_ca.lifetime().not_after,
                ))
            })
            .register(&mut registry);
        let (data_plane, data_plane_seen) = data_plane_config::channel();
        let dns_table = SharedTable::not_loaded();
        let dns_options = DnsOptions::new(config.dns, config.dns_upstream.clone());
        let dns = DnsServer::bind(&dns_options, dns_table.clone(), &mut registry)
            .await
            .or_exit(Exit::Unavailable)?;
        let signing_ca = Arc::clone(&trust.borrow().signing_ca);
        let local_ca = Arc::new(LocalCa::new(signing_ca, config.certificate_lifetime));
        let issuer: Arc<dyn CertificateIssuer> = Arc::clone(&local_ca) as _;
        let mut local_api = LocalApi::bind(
            &config.local,
            data_plane_seen.clone(),
            Arc::clone(&issuer),
            &mut registry,
        )
        .await
        .map_err(local_api_failure)?;
        let admin = AdminServer::bind(config.http, process.readiness.clone()).await?;
        let (source, feeds) = Source::open(&config, api.as_ref(), &data, &mut registry)?;
        let SourceFeeds {
            state: source_state,
            kubernetes: kubernetes_feeds,
        } = feeds;

        let plan_config = PlanConfig {
            cluster: config.cluster.clone(),
            trust_domain: config.trust_domain.clone(),
            bundle: Some(trust.borrow().bundle.clone()),
            vip_view: config.vip_view.clone(),
            // On Kubernetes, gateways listen on assigned ports instead of the VIPs.
            listen_ports: config.kubernetes().map(|_| Arc::default()),
            namespaces: None,
            pod_access: Default::default(),
            paths: crate::app::planner::saved_local_paths(&config),
        };
        let sidecar_config = config
            .kubernetes()
            .and_then(|kubernetes| Some((kubernetes, kubernetes.sidecars.as_ref()?)));
        let objects = kubernetes_feeds.as_ref().map(|feeds| feeds.mesh.clone());
        let (mesh_planner, mesh) =
            mesh::start(&config, &data, &source_state, objects, process)?.unzip();
        let sidecars = match sidecar_config.zip(mesh.as_ref()) {
            Some(((kubernetes, sidecars), mesh)) => Some(
                SidecarTasks::bind(
                    &config,
                    kubernetes,
                    sidecars,
                    source_state.clone(),
                    mesh,
                    &mut registry,
                )
                .await?,
            ),
            None => None,
        };
        let (route_problems, route_problems_seen) = watch::channel(Arc::default());
        let analysis = mesh.as_ref().map(|mesh| AnalysisTask {
            settings: mesh.settings.clone(),
            source: source_state.clone(),
            translations: mesh.translations.clone(),
            rejected: local_api.xds_status().rejected_resources(),
            knows_pods: sidecars.is_some(),
            metrics: metrics.clone(),
            problems: route_problems,
        });
        let (ir, translations) = mesh.map(|mesh| (mesh.ir, mesh.translations)).unzip();
        let global_hosts = GlobalHosts::bind(&config, translations.clone(), &mut registry).await?;
        let loads = Loads::default();
        registry.register_collector(Box::new(LoadCollector(loads.clone())));
        let routes = ir
            .clone()
            .map(|ir| agent_diagnostics::pages(ir, local_api.plain_text_clients()));
        let client = Arc::new(OnceLock::new());
        let request_counts = RequestCounts::default();
        let link = watch::Sender::new(None);
        let limits = ir.clone().map(|ir| {
            let clock = ClustersetClock(Arc::clone(&client));
            let limits = RequestLimits::new(
                ir,
                request_counts.clone(),
                Arc::new(move || clock.now()),
                &mut registry,
            )
            .with_leader(link.subscribe());

            process.tasks.spawn(
                "global rate limits",
                limits.clone().follow_policies(process.drain.clone()),
            );
            limits
        });
        if config.standalone_mesh
            && let Some((ir, limits)) = ir.clone().zip(limits.clone())
        {
            local_api = local_api.with_mesh(ir, limits);
        }
        let replica = config
            .replica()
            .zip(backup.as_ref())
            .map(|(replica, backup)| ReplicaStatus {
                name: replica.name.clone(),
                role: leadership.role.subscribe(),
                link: link.subscribe(),
                backup_problem: backup.problem(),
            });
        let replicas = match (config.replica().cloned(), api.clone(), backup) {
            (Some(config), Some(api), Some(backup)) => {
                let plane = DataPlane {
                    gateways: local_api.gateways(),
                    probes: local_api.probes(),
                    traffic: local_api.traffic(),
                    loads: loads.clone(),
                    used: local_api.used_clusters(),
                    rejected: local_api.xds_status().rejected_resources(),
                };

                let data = Arc::clone(&data);
                let leadership = leadership.clone();
                let trust = trust.clone();
                let limits = limits.clone();

                let parts = replicas::Parts {
                    config,
                    api,
                    data,
                    leadership,
                    trust,
                    backup,
                    plane,
                    limits,
                    link,
                };

                Some(ReplicaTasks::bind(parts, Arc::clone(&issuer), &mut registry).await?)
            }
            _ => None,
        };
        let mut kubernetes = match (config.kubernetes(), api, kubernetes_feeds, mirror.clone()) {
            (Some(kubernetes), Some(api), Some(feeds), Some(mirror)) => {
                local_api = local_api
                    .with_assigned_ports()
                    .with_local_addresses(api.client());

                let config = &config;
                let data = &data;
                let plan = &plan_config;
                let view = &last_view;
                let problems = ProblemFeeds {
                    source: source_state.clone(),
                    routes: route_problems_seen.clone(),
                };

                let parts = Parts {
                    config,
                    kubernetes,
                    api,
                    mirror,
                    leadership: &leadership,
                    data,
                    feeds,
                    plan,
                    view,
                    translations,
                    problems,
                };

                Some(KubernetesTasks::new(parts, &mut registry))
            }
            _ => None,
        };
        if let Some(kubernetes) = &mut kubernetes
            && let Some(control) = config
                .kubernetes()
                .and_then(|kubernetes| kubernetes.control.as_ref())
        {
            let mesh = ir.clone().zip(limits);
            let listener =
                kubernetes.tls_listener(control, issuer, trust.clone(), sidecars, mesh)?;
            local_api = local_api.with_tls(listener, &mut registry).await?;
        }

        let (local, local_seen) = watch::channel(Arc::default());
        let (failover_inputs, failover_inputs_seen) = watch::channel(Arc::default());
        registry.register_collector(Box::new(ExportedPortCollector {
            config: data_plane_seen,
            failover_inputs: failover_inputs_seen.clone(),
        }));
        let link_traffic = local_api.probes().traffic().clone();
        registry.register_collector(Box::new(link_traffic.clone()));
        let (join_problem, join_problem_seen) = watch::channel(None);
        let (gateway_hosts, host_resolver) = GatewayHosts::load(data.file("gateway-hosts.json"));
        let status = StatusPage {
            plan: plan_config.clone(),
            instance: data.instance().clone(),
            client: Arc::clone(&client),
            join_problem: join_problem_seen,
            source: source_state.clone(),
            route_problems: route_problems_seen,
            local: local_seen,
            view: view_seen,
            failover_inputs: failover_inputs_seen,
            link_traffic,
            loads,
            trust,
            trust_problem: ca_manager.problem(),
            gateways: local_api.gateways(),
            gateway_hosts: gateway_hosts.subscribe(),
            xds: local_api.xds_status(),
            ir: ir.clone(),
            kubernetes: kubernetes.as_ref().map(KubernetesTasks::status),
            replica,
        };
        let page = status.clone();
        let admin = admin
            .metrics(registry)
            .config(config.text.clone())
            .json("/status", move || page.render());
        let admin = admin.merge(routes.unwrap_or_default());
        let gates = ReadinessGates {
            source: process.readiness.register("objects of the cluster"),
            view: process.readiness.register("first view of the federation"),
        };
        Ok(Self {
            config,
            data,
            store,
            plan_config,
            metrics,
            admin,
            dns,
            dns_table,
            local_api,
            data_plane,
            source,
            source_state,
            kubernetes,
            shared_identity: if replicas.is_some() { mirror } else { None },
            replicas,
            leadership,
            mesh: mesh_planner,
            analysis,
            view,
            local,
            failover_inputs,
            gateway_hosts,
            host_resolver,
            global_hosts,
            ca_manager,
            issuer: local_ca,
            identity,
            client,
            request_counts,
            join_problem,
            status,
            gates,
        })
    }
}

fn local_api_failure(error: LocalApiError) -> Failure {
    match error {
        // The inner error contains the address.
        LocalApiError::Bind { source, .. } => source.into(),
        error @ LocalApiError::Serve(_) => Failure::new(Exit::Internal, error),
    }
}
