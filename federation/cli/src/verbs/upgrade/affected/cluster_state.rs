//! Decodes and translates the objects of a cluster as the agent of this release would. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_exports::LocalView;
use agent_imports::{FailoverContext, PlanConfig, VipView, plan};
use agent_inject::options::CLIENT_ADDRESS;
use agent_objects::service_labels::LabelInventory;
use agent_objects::source_state::{Problem, Reason, Severity, Subject};
use agent_objects::{
    AnyKind, CNI_POLICY_KINDS, Document, Finding, KINDS, Kind, LocalObjects, ObjectKey, Resource,
    RouteObject, SLICE_MANAGED_BY, ServiceExport, Verdict, fails_closed,
};
use agent_policy::{ByNamespace, Certificate};
use agent_translate::Translation;
use agent_translate::analysis::{self, Inventory};
use agent_translate::cluster::{EndpointFilter, MeshObjects, MeshPod};
use agent_translate::ingress::contents::{Contents, Reference, References};
use agent_translate::{Input, MeshSettings, Translator};
use federation_model::{ClusterId, FederationView, IpFamily, TrustDomain};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::failure::Failure;
use crate::json::decode_lossy;
use crate::kubernetes::{Conditions, Object, decode_object, undecodable};

/// The input of a translation.
#[derive(Debug)]
pub(super) struct ClusterState {
    pub(super) id: ClusterId,
    pub(super) settings: MeshSettings,
    pub(super) objects: LocalObjects,
    pub(super) view: FederationView,
    /// The resources that cannot be decoded.
    pub(super) invalid: Vec<Problem>,
    /// The routes among them that the running agent does not accept either.
    pub(super) rejected_routes: Vec<Subject>,
    pub(super) mesh: MeshObjects,
    secrets: BTreeSet<ObjectKey>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct RouteStatus {
    parents: Vec<Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ParentStatus {
    conditions: Conditions,
}

fn removed_client_address(pod: &ObjectKey) -> Problem {
    let message = format!(
        "the annotation {CLIENT_ADDRESS}=pod is invalid; set it to fixed or original, or the pod's \
         replacement is rejected"
    );
    let subject = format!("Pod {pod}");
    Problem::of_object(Severity::Error, Reason::Field, subject.as_str(), message)
}

impl ClusterState {
    pub(super) fn new(
        id: ClusterId,
        settings: MeshSettings,
        objects: &[Value],
        secrets: BTreeSet<ObjectKey>,
        view: FederationView,
    ) -> Result<Self, Failure> {
        let mesh = MeshObjects::default();
        let invalid = Vec::new();
        let mut state = Self {
            id,
            settings,
            objects: LocalObjects::default(),
            view,
            invalid,
            rejected_routes: Vec::new(),
            mesh,
            secrets,
        };

        for object in objects {
            state.add(object)?;
        }

        state.mesh.services = MeshObjects::from_files(&state.objects).services;
        Ok(state)
    }

    fn add(&mut self, object: &Value) -> Result<(), Failure> {
        let failed = |finding: Finding| {
            undecodable(object, &format!("{}: {}", finding.field, finding.message))
        };
        let document = Document::from_value(object).map_err(failed)?;
        let key = document.key().clone();

        let header: Object = decode_object(object)?;
        let labels = header.metadata.labels;
        let group = header
            .api_version
            .rsplit_once('/')
            .map_or("", |(group, _)| group);

        match (group, header.kind.as_str()) {
            ("", "Pod") => {
                let address = header.metadata.annotations.get(CLIENT_ADDRESS);
                if address.is_some_and(|it| it == "pod") {
                    self.invalid.push(removed_client_address(&key));
                }

                let pod = MeshPod::decode(&document).map_err(failed)?;
                let pods = if pod.has_sidecar() {
                    &mut self.mesh.pods
                } else {
                    &mut self.mesh.pods_without_sidecar
                };
                pods.insert(key, pod.into());
                return Ok(());
            }
            ("", "Namespace") => self
                .mesh
                .namespaces
                .extend(key.name.parse().map(|name| (name, labels.into()))),
            // The agent does not read the slices that it writes for imports.
            (_, "EndpointSlice")
                if labels
                    .get(SLICE_MANAGED_BY)
                    .is_some_and(|by| by == "isthmus.dev") =>
            {
                return Ok(());
            }
            _ => {}
        }

        let mut of_cni = CNI_POLICY_KINDS.iter();
        if let Some(kind) = of_cni.find(|it| (it.group, it.kind) == (group, header.kind.as_str())) {
            let policies = &mut self.objects.cni_policies;
            let of_kind = policies.get_or_insert_with(&kind.title().to_owned(), Default::default);
            of_kind.insert(key, ());
            return Ok(());
        }

        let is_kind = |kind: &&AnyKind| {
            (kind.resource.group, kind.resource.kind) == (group, header.kind.as_str())
        };
        let Some(kind) = KINDS.iter().find(is_kind) else {
            return Ok(());
        };

        match (kind.decode)(&document.with_cluster_domain(&self.settings.cluster_domain)) {
            Ok(decoded) => drop(decoded.store(&key, &mut self.objects)),
            Err(finding) => self.add_invalid(&kind.resource, object, key, finding),
        }
        Ok(())
    }

    /// Leaves out the objects that are for Kubernetes or for another controller.
    fn add_invalid(
        &mut self,
        kind: &'static Resource,
        object: &Value,
        key: ObjectKey,
        finding: Finding,
    ) {
        let Finding {
            field,
            message,
            verdict,
        } = finding;

        // For a route at a Gateway, only the status shows whether the agent serves it.
        let route: Object<IgnoredAny, RouteStatus> = decode_lossy(object);
        let parents = route.status.parents.iter();
        let own_parents: Vec<_> = parents
            .filter(|parent| RouteObject::is_own(parent))
            .collect();

        let is_rejected = match verdict {
            Verdict::Invalid => !kind.is_built_in() && *kind != ServiceExport::RESOURCE,
            Verdict::Unsupported => kind.is_of_istio() || !own_parents.is_empty(),
            Verdict::Unused => false,
        };
        // Without proxies, the other resources can belong to an Istio.
        if !is_rejected || !(self.settings.has_proxies() || fails_closed(kind)) {
            return;
        }

        let subject = Subject::Object(kind, key);
        let is_served = own_parents
            .iter()
            .map(|parent| decode_lossy::<ParentStatus>(parent))
            .any(|parent| parent.conditions.is_true("Accepted"));

        if !own_parents.is_empty() && !is_served {
            self.rejected_routes.push(subject.clone());
        }

        let effect = if fails_closed(kind) {
            "the policy fails closed"
        } else {
            "the resource does not apply"
        };

        let message = format!("{message}; correct it, or {effect}");
        let problem = Problem::of_object(Severity::Error, Reason::Field, subject, message);
        self.invalid.push(Problem {
            field: Some(field),
            ..problem
        });
    }

    /// The findings of the translation and of the analysis.
    pub(super) fn findings(&self) -> Vec<Problem> {
        let Some(translation) = self.translate() else {
            return Vec::new();
        };

        let mut findings =
            analysis::check(&self.objects, &Inventory::new(&translation), &self.settings);
        findings.extend_from_slice(&translation.ingresses.problems);
        findings
    }

    /// What this release makes of the resources. `None` if the trust domain is unknown.
    pub(super) fn translate(&self) -> Option<Translation> {
        let config = self.plan_config()?;
        let clusterset = plan(
            &self.view,
            &LocalView::default(),
            &config,
            &FailoverContext::default(),
        )
        .clusterset;

        let grants = &self.objects.reference_grants;
        let mut filter = EndpointFilter::new(self.settings.root.clone());
        let mut translator = Translator::new(self.settings.clone());
        let mesh = Arc::new(filter.update(&self.mesh, &self.view.vips, grants));

        let mut translate = |contents: Contents| {
            translator.translate(Input {
                objects: &self.objects,
                mesh: &mesh,
                clusterset: &clusterset.clone().into(),
                shared_policies: &ByNamespace::new(),
                jwks: &Arc::default(),
                contents: &contents.into(),
                envoys: &Arc::default(),
            })
        };

        // A gateway names the Secrets of its DestinationRules only when its own Secrets are known.
        let mut translation = translate(Contents::default());
        for _ in 0..2 {
            translation = translate(self.contents(&translation.references));
        }
        Some(translation)
    }

    /// The Services and pods, with the failovers that the labels of namespaces ask for too.
    pub(super) fn mesh_with_labels(&self, labels: &LabelInventory) -> MeshObjects {
        let mut mesh = self.mesh.clone();
        for id in labels.service_ids() {
            if let Some(service) = mesh.services.get_mut(id) {
                let has_label = labels.decide(id).failover == Some(Ok(()));
                Arc::make_mut(service).has_failover_label = has_label;
            }
        }
        mesh
    }

    pub(super) fn trust_domain(&self) -> Option<TrustDomain> {
        match self.view.clusters.get(&self.id) {
            Some(cluster) => Some(cluster.trust_domain.clone()),
            None => self.id.as_str().parse().ok(),
        }
    }

    fn plan_config(&self) -> Option<PlanConfig> {
        Some(PlanConfig {
            cluster: self.id.clone(),
            trust_domain: self.trust_domain()?,
            bundle: None,
            vip_view: VipView::new(&[IpFamily::IPv4, IpFamily::IPv6], &[]).ok()?,
            listen_ports: None,
            namespaces: Some(self.objects.namespaces.clone()),
            pod_access: Default::default(),
            paths: agent_imports::LocalPaths::default(),
        })
    }

    /// Takes each ConfigMap, and each Secret that exists, for valid.
    fn contents(&self, references: &References) -> Contents {
        let mut contents = Contents::default();
        let pem = |key| {
            if self.secrets.contains(key) {
                Ok(String::new())
            } else {
                Err("does not exist".to_owned())
            }
        };

        for (_, reference) in references {
            match reference {
                Reference::Certificate(key) => {
                    let certificate = pem(key).map(|pem| {
                        Certificate {
                            chain: pem.clone(),
                            key: pem,
                        }
                        .into()
                    });
                    contents.certificates.insert(key.clone(), certificate);
                }
                Reference::SecretAuthorities(key) => {
                    contents.secret_authorities.insert(key.clone(), pem(key));
                }
                Reference::Authorities(key) => {
                    contents.authorities.insert(key.clone(), Ok(String::new()));
                }
                Reference::Parameters(key) => drop(
                    contents
                        .parameters
                        .insert(key.clone(), Ok(Default::default())),
                ),
            }
        }

        contents
    }
}
