//! The planner's steps for the mesh: it adds endpoints, subsets and policies to the exports, and
//! publishes the IR. They also run without proxies, for the AuthorizationPolicies that the
//! east-west gateways enforce and for the owners of endpoints.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use agent_exports::listing::EndpointLister;
use agent_exports::{ClusterFacts, LocalView, listing};
use agent_objects::LocalObjects;
use agent_objects::source_state::SourceState;
use agent_policy::{AuthorizationPolicy, ByNamespace};
use agent_translate::cluster::{EndpointFilter, Enrollment, MeshObjects};
use agent_translate::failover::{FailoverAccess, FailoverInput, LastPods};
use agent_translate::ingress::contents::Contents;
use agent_translate::security::shared::shared_policies;
use agent_translate::{ExportInput, Input, MeshSettings, Translation, Translator};
use agent_xds::MeshSender;
use agent_xds::config::PublishedIr;
use federation_model::{FederationView, TrustDomain};
use futures::future::OptionFuture;
use tokio::sync::watch;
use tokio::time::sleep_until;

use super::export_inputs::ExportInputs;
use super::new_policies::PolicyTracker;
use crate::jwks::{self, FirstJwks, JwksByUrl};
use crate::mesh::MeshChannels;
use crate::mesh::ingress::{EnvoyStates, IngressInputs};

#[derive(Debug)]
pub(crate) struct MeshPlanner {
    translator: Translator,
    has_proxies: bool,
    /// Services and pods; `None` until they are listed.
    objects: Option<Arc<MeshObjects>>,
    /// Without the endpoints of other namespaces. Only on Kubernetes, because files have one
    /// author.
    filter: EndpointFilter,
    enrollment: Option<Enrollment>,
    export_inputs: ExportInputs,
    /// Their source on Kubernetes.
    watched: Option<watch::Receiver<Option<Arc<MeshObjects>>>>,
    shared_policies: ByNamespace<AuthorizationPolicy>,
    new_policies: PolicyTracker,
    jwks: watch::Receiver<JwksByUrl>,
    first_jwks: FirstJwks,
    contents: watch::Receiver<Arc<Contents>>,
    envoys: watch::Receiver<Arc<EnvoyStates>>,
    ir: MeshSender,
    translations: watch::Sender<Option<Arc<Translation>>>,
}

impl MeshPlanner {
    pub(crate) fn new(
        settings: MeshSettings,
        watched: Option<watch::Receiver<Option<Arc<MeshObjects>>>>,
        jwks: watch::Receiver<JwksByUrl>,
    ) -> (Self, MeshChannels) {
        let ingress = IngressInputs::default();
        let planner = Self {
            translator: Translator::new(settings.clone()),
            has_proxies: settings.has_proxies(),
            objects: None,
            filter: EndpointFilter::new(settings.root.clone()),
            enrollment: settings.ambient.clone().map(Enrollment::new),
            export_inputs: ExportInputs::default(),
            watched,
            shared_policies: ByNamespace::new(),
            new_policies: PolicyTracker::default(),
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
    pub(crate) async fn listed(&mut self) {
        if let Some(watched) = &mut self.watched {
            // Fails only when the agent stops.
            let _ = watched.wait_for(Option::is_some).await;
        }
    }

    /// Waits for a change of an input that only the mesh has.
    pub(super) async fn changed(&mut self) {
        let enforced = self.new_policies.next_change().map(sleep_until);

        tokio::select! {
            Some(()) = OptionFuture::from(enforced) => {}
            Some(()) = async { self.watched.as_mut()?.changed().await.ok() } => {}
            Ok(()) = self.jwks.changed() => {}
            Ok(()) = self.contents.changed() => {}
            Ok(()) = self.envoys.changed() => {}
            else => std::future::pending().await,
        }
    }

    /// Reads pods, Services and the policies of other clusters. Returns whether the exports can
    /// have changed.
    pub(super) fn refresh(
        &mut self,
        source: &LocalObjects,
        is_source_new: bool,
        view: &FederationView,
        facts: &ClusterFacts,
    ) -> bool {
        let was_listed = self.objects.is_some();
        if let Some(watched) = &mut self.watched {
            let objects = watched.borrow_and_update().clone();
            self.objects = objects.map(|objects| self.prepare(&objects, source, view).into());
        } else if is_source_new {
            self.objects = Some(MeshObjects::from_files(source).into());
        }

        let mut has_changed = was_listed != self.objects.is_some();
        if let Some(mesh) = &self.objects {
            let workloads = self.translator.workloads(source, mesh, &facts.trust_domain);
            has_changed |= self.export_inputs.update(source, mesh, &workloads);
        }

        if self.has_proxies {
            self.translator.adopt_routes(view, &facts.cluster);
        }
        let sharing = self.export_inputs.with_policies(view);
        let shared = shared_policies(&sharing, &facts.cluster, source, self.objects.as_deref());
        has_changed |= shared != self.shared_policies;
        self.shared_policies = shared;
        has_changed
    }

    /// Removes the endpoints of other namespaces, and selects the ambient pods.
    fn prepare(
        &mut self,
        objects: &MeshObjects,
        source: &LocalObjects,
        view: &FederationView,
    ) -> MeshObjects {
        let filtered = self
            .filter
            .update(objects, &view.vips, &source.reference_grants);
        match &mut self.enrollment {
            Some(enrollment) => enrollment.update(&filtered, &source.workload_entries),
            None => filtered,
        }
    }

    /// The objects from which exports are derived: without the endpoints of other namespaces, once
    /// the pods are known.
    pub(super) fn exportable<'a>(&self, source: &'a LocalObjects) -> Cow<'a, LocalObjects> {
        self.filter.filter_slices(source)
    }

    pub(super) fn complete_exports(
        &mut self,
        local: &mut LocalView,
        lister: &mut EndpointLister,
        source: &LocalObjects,
        view: &FederationView,
        facts: &ClusterFacts,
    ) {
        if self.objects.is_none() && self.has_proxies {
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

    /// Decides which clients may fail over; `None` until the pods are listed.
    pub(super) fn failover_access(
        &mut self,
        source: &SourceState,
        view: &FederationView,
        local: &LocalView,
        trust_domain: &TrustDomain,
        last_pods: &mut LastPods,
    ) -> Option<FailoverAccess> {
        let mesh = self.objects.as_ref()?;
        let input = FailoverInput {
            source,
            mesh,
            exports: &local.exports,
            shared_policies: &self.shared_policies,
            trust_domain,
        };

        let before = last_pods.clone();
        let access = self.translator.failover_access(input, last_pods);
        if *last_pods != before {
            // A Service that is created again during its failover needs its last pods too.
            last_pods.retain(|id| mesh.services.contains_key(id) || view.exports.contains_key(id));
        }
        Some(access)
    }

    /// Runs in each pass, also without a translation: a deadline in the past would wake the planner
    /// without a pause.
    pub(super) fn follow_policies(&mut self, source: &SourceState) {
        if source.loaded && self.has_proxies {
            let new = self
                .new_policies
                .update(&source.objects, Instant::now().into());
            self.translator.set_new_policies(new);
        }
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
        if !source.loaded
            || (self.has_proxies && self.first_jwks.is_missing(|| jwks::urls(source), jwks))
        {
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
