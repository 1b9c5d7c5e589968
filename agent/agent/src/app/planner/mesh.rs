//! The planner's steps for the mesh: it adds endpoints, subsets and policies to the exports, and
//! publishes the IR.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use agent_exports::listing::EndpointLister;
use agent_exports::{ClusterFacts, LocalView, listing};
use agent_ir::memo::Memo;
use agent_objects::source_state::SourceState;
use agent_objects::{LocalObjects, ReferenceGrant, Table};
use agent_policy::{AuthorizationPolicy, ByNamespace, WorkloadEntry};
use agent_translate::cluster::{EndpointFilter, MeshObjects};
use agent_translate::ingress::contents::Contents;
use agent_translate::{ExportInput, Input, MeshSettings, Translation, Translator};
use agent_xds::MeshSender;
use agent_xds::config::PublishedIr;
use federation_model::{ClusterId, FederationView, ServiceId, SharedMap, Vip};
use tokio::sync::watch;

use crate::app::ingress::{EnvoyStates, IngressInputs};
use crate::app::mesh::MeshChannels;
use crate::jwks::{self, FirstJwks, JwksByUrl};

/// What decides about the endpoints of Services.
type EndpointInput = (
    Arc<MeshObjects>,
    SharedMap<ServiceId, Vip>,
    Table<ReferenceGrant>,
);

#[derive(Debug)]
pub(in crate::app) struct MeshPlanner {
    settings: MeshSettings,
    translator: Translator,
    /// Services and pods; `None` until they are listed.
    objects: Option<Arc<MeshObjects>>,
    /// Without the endpoints of other namespaces. Only on Kubernetes, because files have one
    /// author.
    filtered: Memo<EndpointInput, MeshObjects>,
    with_ambient: Memo<(Arc<MeshObjects>, Table<WorkloadEntry>), MeshObjects>,
    /// Their source on Kubernetes.
    watched: Option<watch::Receiver<Option<Arc<MeshObjects>>>>,
    shared_policies: ByNamespace<AuthorizationPolicy>,
    jwks: watch::Receiver<JwksByUrl>,
    first_jwks: FirstJwks,
    contents: watch::Receiver<Arc<Contents>>,
    envoys: watch::Receiver<Arc<EnvoyStates>>,
    ir: MeshSender,
    translations: watch::Sender<Option<Arc<Translation>>>,
}

impl MeshPlanner {
    pub(in crate::app) fn new(
        settings: MeshSettings,
        watched: Option<watch::Receiver<Option<Arc<MeshObjects>>>>,
        jwks: watch::Receiver<JwksByUrl>,
    ) -> (Self, MeshChannels) {
        let ingress = IngressInputs::default();
        let planner = Self {
            settings: settings.clone(),
            translator: Translator::new(settings.clone()),
            objects: None,
            filtered: Memo::default(),
            with_ambient: Memo::default(),
            watched,
            shared_policies: ByNamespace::new(),
            jwks,
            first_jwks: FirstJwks::default(),
            contents: ingress.contents.subscribe(),
            envoys: ingress.envoys.subscribe(),
            ir: MeshSender::default(),
            translations: watch::Sender::default(),
        };

        let channels = MeshChannels {
            settings,
            ir: planner.ir.subscribe(),
            translations: planner.translations.subscribe(),
            ingress,
        };
        (planner, channels)
    }

    /// Waits until the pods are listed.
    pub(in crate::app) async fn listed(&mut self) {
        if let Some(watched) = &mut self.watched {
            // Fails only when the agent stops.
            let _ = watched.wait_for(Option::is_some).await;
        }
    }

    /// Waits for a change of an input that only the mesh has.
    pub(super) async fn changed(&mut self) {
        tokio::select! {
            Some(()) = async { self.watched.as_mut()?.changed().await.ok() } => {}
            Ok(()) = self.jwks.changed() => {}
            Ok(()) = self.contents.changed() => {}
            Ok(()) = self.envoys.changed() => {}
            else => std::future::pending().await,
        }
    }

    /// Reads pods, Services and the policies of other clusters. Returns whether they changed.
    pub(super) fn refresh(
        &mut self,
        source: &LocalObjects,
        is_source_new: bool,
        view: &FederationView,
        cluster: &ClusterId,
    ) -> bool {
        let objects = match &mut self.watched {
            Some(watched) => {
                let objects = watched.borrow_and_update().clone().map(|objects| {
                    let input = (objects, view.vips.clone(), source.reference_grants.clone());
                    self.filtered.get(input, |(objects, vips, grants)| {
                        EndpointFilter::new(objects, vips.iter(), grants, &self.settings.root)
                            .filter_services()
                    })
                });

                objects.map(|objects| match &self.settings.ambient {
                    Some(ambient) => self.with_ambient.get(
                        (objects, source.workload_entries.clone()),
                        |(objects, entries)| ambient.enroll(objects, entries),
                    ),
                    None => objects,
                })
            }
            None if is_source_new => Some(MeshObjects::from_files(source).into()),
            None => self.objects.clone(),
        };

        let shared = agent_translate::security::shared::shared_policies(
            view,
            cluster,
            source,
            objects.as_deref(),
        );

        let has_changed = objects != self.objects || shared != self.shared_policies;
        self.objects = objects;
        self.shared_policies = shared;
        has_changed
    }

    /// The objects from which exports are derived: without the endpoints of other namespaces, once
    /// the pods are known.
    pub(super) fn exportable<'a>(
        &self,
        source: &'a LocalObjects,
        view: &FederationView,
    ) -> Cow<'a, LocalObjects> {
        match self.filtered.last() {
            Some(mesh) if !source.slices.is_empty() => EndpointFilter::new(
                mesh,
                view.vips.iter(),
                &source.reference_grants,
                &self.settings.root,
            )
            .filter_slices(source),
            _ => Cow::Borrowed(source),
        }
    }

    pub(super) fn complete_exports(
        &mut self,
        local: &mut LocalView,
        lister: &mut EndpointLister,
        source: &LocalObjects,
        view: &FederationView,
        facts: &ClusterFacts,
    ) {
        if self.objects.is_none() {
            listing::keep_published(local, |id| {
                view.exports.get(id)?.get(&facts.cluster).map(AsRef::as_ref)
            });
        }

        let input = ExportInput {
            facts,
            objects: source,
            mesh: self.objects.as_ref(),
            shared_policies: &self.shared_policies,
        };
        self.translator.complete_exports(local, lister, input);
    }

    /// Translates the resources, and publishes the result if it has changed.
    pub(super) fn publish(
        &mut self,
        source: &SourceState,
        imports: &PublishedIr,
        started: Instant,
    ) {
        let jwks = &Arc::clone(&self.jwks.borrow_and_update());
        let contents = &Arc::clone(&self.contents.borrow_and_update());
        let envoys = &Arc::clone(&self.envoys.borrow_and_update());
        if !source.loaded || self.first_jwks.is_missing(|| jwks::urls(source), jwks) {
            return;
        }

        let Some(mesh) = &self.objects else { return };
        let translation = self.translator.translate(Input {
            objects: &source.objects,
            mesh,
            clusterset: &imports.ir.clusterset,
            shared_policies: &self.shared_policies,
            jwks,
            contents,
            envoys,
        });

        self.ir
            .set(Arc::clone(&translation.ir), imports.sequence, started);
        self.translations
            .send_if_modified(|last| last.replace(translation.into()) != *last);
    }
}
