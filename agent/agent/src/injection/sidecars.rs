//! What the agent does for sidecars on Kubernetes: their CA certificates, and the settings with
//! which the webhook adds them to pods.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_inject::Settings;
use agent_ir::memo::{Derived, is_new};
use agent_kubernetes::pod_events::{self, PodWithoutSidecar};
use agent_kubernetes::{capture_failures, machines, missing_sidecars};
use agent_objects::source_state::SourceState;
use federation_kit::build_info;
use federation_kit::channel::send_if_changed;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_model::Namespace;
use tokio::sync::{mpsc, watch};

use crate::api_server::ApiServer;
use crate::config::{Config, KubernetesConfig, SidecarConfig};
use crate::injection::server::Injector;
use crate::mesh::ingress::IngressTask;
use crate::mesh::{MeshChannels, Translations, next};
use crate::replicas::leadership::Leadership;

/// Maximum number of Events that wait for the API server. More are dropped.
const MAX_EVENTS: usize = 64;

/// The tasks, not started yet.
#[derive(Debug)]
pub(crate) struct SidecarTasks {
    translations: Translations,
    /// Namespaces with sidecars or ingress gateways.
    namespaces: watch::Sender<BTreeSet<Namespace>>,
    /// The namespace of the agent.
    system: Namespace,
    pub(crate) injector: Injector,

    settings: Settings,
    pub(crate) has_node_proxies: bool,
    has_capture_daemon_set: bool,
    pub(crate) node_namespace: Namespace,
    /// The listen address for virtual machines.
    pub(crate) machines: Option<SocketAddr>,
    source: watch::Receiver<Arc<SourceState>>,
    without_sidecar: mpsc::Receiver<PodWithoutSidecar>,
    ingress: Option<IngressTask>,
}

impl SidecarTasks {
    pub(crate) fn new(
        config: &Config,
        kubernetes: &KubernetesConfig,
        sidecars: &SidecarConfig,
        source: watch::Receiver<Arc<SourceState>>,
        mesh: &MeshChannels,
    ) -> Self {
        let service = kubernetes.agent_service();

        let ca_config_map = kubernetes
            .control
            .as_ref()
            .map(|control| control.ca_config_map.clone());

        let settings = Settings {
            cluster: config.cluster.clone(),
            trust_domain: config.trust_domain.clone(),
            agent: format!("{service}:15012"),
            ca_config_map: ca_config_map.unwrap_or_default(),
            proxy_image: sidecars.proxy_image.clone(),
            capture_image: sidecars.capture_image.clone(),
            istio_annotations: sidecars.istio_annotations,
            istio_semantics: sidecars.semantics.is_istio(),
            pull_secrets: sidecars.pull_secrets.clone(),
            resources: sidecars.resources.clone(),
            client_address: sidecars.client_address,
            telemetry: sidecars.telemetry.is_some(),
            version: Some(build_info::VERSION.to_owned()),
            user: Default::default(),
            salt: String::new(),
        };

        let wait_image = sidecars
            .ambient
            .as_ref()
            .map(|ambient| ambient.image.clone());
        let (report, without_sidecar) = mpsc::channel(MAX_EVENTS);

        let injector = Injector {
            settings: Arc::new(settings.clone()),
            translations: mesh.translations.clone(),
            wait_image,
            without_sidecar: report,
        };

        let ingress = if sidecars.ingress.is_some() || sidecars.read_secrets {
            Some(IngressTask {
                source: source.clone(),
                translations: mesh.translations.clone(),
                inputs: mesh.ingress.clone(),
                settings: settings.clone(),
                exposure: sidecars.ingress.clone(),
            })
        } else {
            None
        };

        Self {
            system: kubernetes.namespace.clone(),
            translations: mesh.translations.clone(),
            namespaces: watch::Sender::default(),
            injector,
            settings,
            has_node_proxies: sidecars.node_proxy_namespace().is_some(),
            has_capture_daemon_set: sidecars.capture_image.is_none(),
            node_namespace: sidecars.node_namespace.clone(),
            machines: sidecars
                .ambient
                .as_ref()
                .and_then(|ambient| ambient.machines),
            source,
            without_sidecar,
            ingress,
        }
    }

    /// The namespaces that need the CA certificates.
    pub(crate) fn namespaces(&self) -> watch::Receiver<BTreeSet<Namespace>> {
        self.namespaces.subscribe()
    }

    /// What `isthmus inject` needs.
    pub(crate) fn settings(&self) -> Settings {
        self.settings.clone()
    }

    pub(crate) fn start(
        self,
        api: &ApiServer,
        leadership: &Leadership,
        missing: watch::Sender<BTreeSet<String>>,
        failures: watch::Sender<BTreeMap<String, String>>,
        process: &Process,
    ) {
        let Process { tasks, drain, .. } = process;
        let client = api.client();

        self.start_missing_sidecars(api, leadership, missing, process);
        if self.has_capture_daemon_set {
            self.start_capture_failures(api, leadership, failures, process);
        }
        if self.machines.is_some() {
            self.start_machine_slices(api, leadership, process);
        }
        if let Some(ingress) = self.ingress {
            ingress.start(api, leadership, process);
        }

        tasks.spawn(
            "namespaces with proxies",
            follow_namespaces(
                self.translations,
                self.namespaces,
                self.has_node_proxies.then_some(self.node_namespace),
                drain.clone(),
            ),
        );

        tasks.spawn(
            "sidecar events",
            pod_events::run(client, self.without_sidecar),
        );
    }

    /// Lets the leader search for pods that lack their sidecar.
    fn start_missing_sidecars(
        &self,
        api: &ApiServer,
        leadership: &Leadership,
        missing: watch::Sender<BTreeSet<String>>,
        process: &Process,
    ) {
        let client = api.client();
        let settings = self.settings.clone();
        let system = self.system.clone();

        leadership.spawn_writer(process, "pods without sidecar", move |drain| {
            missing_sidecars::run(
                client.clone(),
                settings.clone(),
                system.clone(),
                missing.clone(),
                drain,
            )
        });
    }

    /// Lets the leader collect the failed self-tests of the capture DaemonSet.
    fn start_capture_failures(
        &self,
        api: &ApiServer,
        leadership: &Leadership,
        failures: watch::Sender<BTreeMap<String, String>>,
        process: &Process,
    ) {
        let client = api.client();
        let namespace = self.node_namespace.clone();

        leadership.spawn_writer(
            process,
            "self-tests of the capture DaemonSet",
            move |drain| {
                capture_failures::run(client.clone(), namespace.clone(), failures.clone(), drain)
            },
        );
    }

    /// Lets the leader write the EndpointSlices of virtual machines.
    fn start_machine_slices(&self, api: &ApiServer, leadership: &Leadership, process: &Process) {
        let client = api.client();
        let source = self.source.clone();
        let translations = self.translations.clone();
        let errors = api.write_errors.clone();

        leadership.spawn_writer(process, "endpoints of machines", move |drain| {
            let errors = errors.reporter("EndpointSlices of machines");
            machines::slices::run(
                client.clone(),
                source.clone(),
                translations.clone(),
                errors,
                drain,
            )
        });
    }
}

async fn follow_namespaces(
    mut translations: Translations,
    namespaces: watch::Sender<BTreeSet<Namespace>>,
    of_nodes: Option<Namespace>,
    drain: DrainWatcher,
) {
    let mut of_pods = Derived::default();
    let mut last = None;

    while let Some(translation) = next(&mut translations, &drain).await {
        let of_pods = of_pods.update(&translation.mesh.pods, |_, pod| {
            [(pod.namespace.clone(), ())]
        });
        if !is_new(
            &mut last,
            (of_pods.clone(), Arc::clone(&translation.ingresses)),
        ) {
            continue;
        }

        let gateways = translation.ingresses.gateways.keys();
        let of_gateways = gateways.filter_map(|key| key.namespace.parse().ok());
        let all = of_pods
            .keys()
            .cloned()
            .chain(of_gateways)
            .chain(of_nodes.clone())
            .collect();
        send_if_changed(&namespaces, all);
    }
}
