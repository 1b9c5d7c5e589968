//! Deploys the Envoys of ingress gateways and waypoints, and reads the Secrets that Gateways and
//! DestinationRules name.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_inject::Settings;
use agent_inject::gateway::Exposure;
use agent_ir::memo::is_new;
use agent_kubernetes::apply::gateway_pods::{self, GatewayObjects};
use agent_kubernetes::references;
use agent_objects::ObjectKey;
use agent_objects::source_state::SourceState;
use agent_translate::ingress::contents::{Contents, References};
use agent_translate::ingress::{EnvoyState, Ingresses};
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_model::Namespace;
use federation_model::SharedMap;
use tokio::sync::watch;

use crate::api_server::ApiServer;
use crate::mesh::{Translations, next};
use crate::replicas::leadership::Leadership;

pub(crate) type EnvoyStates = BTreeMap<ObjectKey, EnvoyState>;

/// What the translation needs from the API server for ingress gateways.
#[derive(Debug, Clone, Default)]
pub(crate) struct IngressInputs {
    pub(crate) contents: watch::Sender<Arc<Contents>>,
    pub(crate) envoys: watch::Sender<Arc<EnvoyStates>>,
}

/// The tasks, not started yet.
#[derive(Debug)]
pub(crate) struct IngressTask {
    pub(crate) source: watch::Receiver<Arc<SourceState>>,
    pub(crate) translations: Translations,
    pub(crate) inputs: IngressInputs,
    pub(crate) settings: Settings,
    /// How clients reach the ingress gateways. `None`: the agent deploys no Envoys.
    pub(crate) exposure: Option<Exposure>,
}

impl IngressTask {
    pub(crate) fn start(self, api: &ApiServer, leadership: &Leadership, process: &Process) {
        let tasks = &process.tasks;
        let drain = &process.drain;
        let client = api.client();
        let references = watch::Sender::default();
        let pods = watch::Sender::default();
        let IngressInputs { contents, envoys } = self.inputs.clone();

        tasks.spawn(
            "ingress certificates",
            references::run(
                client.clone(),
                references.subscribe(),
                contents,
                drain.clone(),
            ),
        );

        if let Some(exposure) = self.exposure.clone() {
            let desired = pods.subscribe();
            let source = self.source.clone();
            let errors = api.write_errors.clone();

            leadership.spawn_writer(process, "ingress pods", move |drain| {
                gateway_pods::run(
                    client.clone(),
                    exposure.classes(),
                    desired.clone(),
                    source.clone(),
                    envoys.clone(),
                    errors.reporter("pods of ingress gateways"),
                    drain,
                )
            });
        }

        tasks.spawn(
            "ingress gateways",
            self.follow(references, pods, drain.clone()),
        );
    }

    async fn follow(
        mut self,
        references: watch::Sender<References>,
        pods: watch::Sender<Option<Arc<GatewayObjects>>>,
        drain: DrainWatcher,
    ) {
        let mut deployed: Option<Arc<Ingresses>> = None;

        let mut last_references = None;
        let mut users = SharedMap::new();
        while let Some(translation) = next(&mut self.translations, &drain).await {
            if is_new(&mut last_references, Arc::clone(&translation.references)) {
                references.send_replace(References::clone(&translation.references));
            }
            if users != translation.mesh.proxy_users {
                users = translation.mesh.proxy_users.clone();
                deployed = None;
            }

            let planned = &translation.ingresses;
            if deployed
                .replace(Arc::clone(planned))
                .is_none_or(|last| !Arc::ptr_eq(&last, planned))
            {
                let objects = planned.gateways.iter().map(|(key, gateway)| {
                    let objects = gateway.pods.iter().flat_map(|pods| {
                        let user = pods
                            .namespace
                            .parse()
                            .ok()
                            .and_then(|name: Namespace| users.get(&name));
                        pods.objects(&self.settings.with_user(user.copied()))
                    });

                    let objects = objects.collect();
                    (key.clone(), (gateway.deployment.clone(), objects))
                });

                pods.send_if_modified(|last| last.replace(Arc::new(objects.collect())) != *last);
            }
        }
    }
}
