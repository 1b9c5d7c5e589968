//! Plans the Gateways of the cluster, and starts what their Envoys need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_inject::Settings;
use agent_inject::gateway::{Exposure, GatewayPods, ServiceType};
use agent_kubernetes::apply::gateway_pods::{self, GatewayObjects};
use agent_kubernetes::{Client, references};
use agent_objects::ObjectKey;
use agent_plan::ingress::backend_tls::{self, TargetPorts};
use agent_plan::ingress::contents::{self, Contents, Reference};
use agent_plan::ingress::{self, EnvoyState, Ingresses, Input, NamespaceLabels, PlannedGateway, istio};
use agent_plan::mesh::MeshObjects;
use agent_plan::{LocalObjects, SourceState};
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_model::Namespace;
use tokio::sync::watch;

type States = BTreeMap<ObjectKey, EnvoyState>;

/// The task, not started yet.
#[derive(Debug)]
pub(super) struct IngressTask {
    pub(super) source: watch::Receiver<Arc<SourceState>>,
    pub(super) mesh: watch::Receiver<Option<Arc<MeshObjects>>>,
    /// The namespace of Isthmus.
    pub(super) root: Namespace,
    pub(super) settings: Settings,
    /// How clients reach Gateways.
    pub(super) exposure: Exposure,
    pub(super) planned: watch::Sender<Arc<Ingresses>>,
}

/// What the other tasks for Gateways exchange.
struct Channels {
    references: watch::Sender<BTreeSet<Reference>>,
    contents: watch::Receiver<Arc<Contents>>,
    pods: watch::Sender<Option<Arc<GatewayObjects>>>,
    states: watch::Receiver<Arc<States>>,
}

/// What a plan was made from.
#[derive(PartialEq)]
struct Inputs {
    objects: LocalObjects,
    namespaces: NamespaceLabels,
    ports: TargetPorts,
    contents: Arc<Contents>,
    states: Arc<States>,
}

impl IngressTask {
    pub(super) fn start(self, client: Client, process: &Process) {
        let (references, references_seen) = watch::channel(BTreeSet::new());
        let (contents, contents_seen) = watch::channel(Arc::default());
        let (pods, pods_seen) = watch::channel(None);
        let (states, states_seen) = watch::channel(Arc::default());
        let (tasks, drain) = (&process.tasks, &process.drain);
        let read = references::run(client.clone(), references_seen, contents, drain.clone());
        tasks.spawn("certificates of Gateways", read);
        let maintain = gateway_pods::run(client, pods_seen, self.source.clone(), states, drain.clone());
        tasks.spawn("pods of Gateways", maintain);
        let channels = Channels { references, contents: contents_seen, pods, states: states_seen };
        tasks.spawn("Gateways", self.run(channels, drain.clone()));
    }

    async fn run(mut self, mut channels: Channels, drain: DrainWatcher) {
        let mut last = None;
        loop {
            let source = Arc::clone(&self.source.borrow_and_update());
            let mesh = self.mesh.borrow_and_update().clone();
            let contents = Arc::clone(&channels.contents.borrow_and_update());
            let states = Arc::clone(&channels.states.borrow_and_update());
            if let Some(mesh) = mesh.filter(|_| source.loaded) {
                let objects = ingress::relevant(&source.objects);
                let wanted = &contents::references(&objects) | &istio::references(&objects, &self.root);
                // Otherwise, the status would report certificates as missing that have not been read yet.
                let is_complete = wanted.iter().all(|reference| contents.has(reference));
                channels.references.send_if_modified(|last| std::mem::replace(last, wanted) != *last);
                let namespaces = mesh.namespaces.clone();
                let ports = backend_tls::target_ports(&objects, &mesh);
                let inputs = Some(Inputs { objects, namespaces, ports, contents, states });
                if is_complete && inputs != last {
                    self.plan(inputs.as_ref(), &channels);
                    last = inputs;
                }
            }
            tokio::select! {
                Ok(()) = self.source.changed() => {}
                Ok(()) = self.mesh.changed() => {}
                Ok(()) = channels.contents.changed() => {}
                Ok(()) = channels.states.changed() => {}
                () = drain.wait() => return,
            }
        }
    }

    fn plan(&self, inputs: Option<&Inputs>, channels: &Channels) {
        let Some(Inputs { objects, namespaces, ports, contents, states }) = inputs else { return };
        let mut planned = ingress::plan(Input { objects, namespaces, ports, contents, states });
        let of_istio = istio::plan(objects, contents, &self.root);
        planned.gateways.extend(of_istio.envoys);
        planned.problems = of_istio.problems;
        let pods = planned.gateways.iter().map(|(key, gateway)| {
            let objects = pods(key, gateway, self.exposure.clone()).objects(&self.settings);
            (key.clone(), objects)
        });
        let pods = Some(Arc::new(pods.collect()));
        channels.pods.send_if_modified(|last| std::mem::replace(last, pods) != *last);
        self.planned.send_replace(Arc::new(planned));
    }
}

fn pods(key: &ObjectKey, gateway: &PlannedGateway, mut exposure: Exposure) -> GatewayPods {
    let object = gateway.object.as_ref();
    if object.is_some_and(|object| object.is_internal) {
        exposure.service_type = ServiceType::ClusterIP;
    }
    let infrastructure = object.map(|object| object.spec.infrastructure.clone()).unwrap_or_default();
    GatewayPods {
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        uid: object.map(|object| object.state.uid.clone()),
        labels: infrastructure.labels,
        annotations: infrastructure.annotations,
        ports: gateway.ports().collect(),
        exposure,
    }
}
