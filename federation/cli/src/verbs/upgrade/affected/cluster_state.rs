//! Decodes and translates the objects of a cluster as the agent of this release would. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::workload_info::WorkloadInfo;
use agent_exports::LocalView;
use agent_imports::{FailoverContext, PlanConfig, VipView, plan};
use agent_inject::gateway::{Exposure, GATEWAY_POD_LABEL};
use agent_inject::{SIDECAR_LABEL, texts};
use agent_objects::source_state::{Problem, Reason, Severity, Subject};
use agent_objects::{
    AnyKind, Document, Finding, KINDS, LocalObjects, ObjectKey, SLICE_MANAGED_BY, Verdict, is_security_policy,
};
use agent_policy::{ByNamespace, Certificate, ISTIO_ROOT, Semantics};
use agent_translate::analysis::{self, AnalysisFinding, Inventory};
use agent_translate::cluster::{MeshObjects, MeshPod};
use agent_translate::ingress::contents::{Contents, Reference};
use agent_translate::{Input, MeshSettings, Translator};
use federation_model::{ClusterId, FederationView, IpFamily, Namespace};
use serde::Deserialize;
use serde_json::Value;

use crate::json::Fields;

/// The settings of the chart's agent that decide what it rejects. `None`: it reads no mesh resources. They can belong to Istio then.
pub(super) fn settings(values: &Value, system: &str) -> Result<Option<MeshSettings>, String> {
    let is_any = |pointers: &[&str]| pointers.iter().any(|pointer| values.is_true(pointer));
    let has_envoys = is_any(&["/ingress/enabled", "/ambient/waypoints"]);
    let has_proxies =
        is_any(&["/sidecars/enabled", "/sidecars/readSecrets", "/ambient/enabled", "/ambient/machines"]);
    if !values.is_true("/agent/enabled") || !(has_envoys || has_proxies) {
        return Ok(None);
    }
    let is_istio = values.text("/semantics") == "istio";
    let names = |pointer| values.list(pointer).iter().filter_map(Value::as_str);
    let root =
        [system].into_iter().chain(names("/sidecars/rootNamespaces")).chain(is_istio.then_some(ISTIO_ROOT));
    let declared = if is_istio { values.list("/ingress/gateways") } else { &[] };
    // The other fields have other names in the chart, and change no finding.
    let declared = declared.iter().map(|gateway| {
        let fields = ["name", "namespace", "labels"].into_iter();
        let fields = fields.filter_map(|name| Some((name.to_owned(), gateway.get(name)?.clone())));
        Deserialize::deserialize(Value::Object(fields.collect()))
    });
    let ingress = Exposure {
        enabled: values.is_true("/ingress/enabled"),
        istio_class: values.is_true("/ingress/istioClass"),
        gateways: declared.collect::<Result<_, _>>().map_err(|error| format!("ingress.gateways: {error}"))?,
        ..Exposure::default()
    };
    Ok(Some(MeshSettings {
        root: root.flat_map(str::parse).collect(),
        ingress_namespace: if has_envoys { system.parse().ok() } else { None },
        ingress,
        read_secrets: values.is_true("/sidecars/readSecrets"),
        semantics: if is_istio { Semantics::Istio } else { Semantics::Isthmus },
        envoy_filter_namespaces: names("/sidecars/envoyFilterNamespaces").map(str::to_owned).collect(),
        ..MeshSettings::default()
    }))
}

/// The input of a translation.
#[derive(Debug)]
pub(super) struct ClusterState {
    pub(super) id: ClusterId,
    pub(super) settings: MeshSettings,
    pub(super) objects: LocalObjects,
    pub(super) view: FederationView,
    /// The resources that cannot be decoded.
    pub(super) invalid: Vec<Problem>,
    mesh: MeshObjects,
    secrets: BTreeSet<ObjectKey>,
}

impl ClusterState {
    pub(super) fn new(
        id: ClusterId,
        settings: MeshSettings,
        objects: &[Value],
        secrets: BTreeSet<ObjectKey>,
        view: FederationView,
    ) -> Self {
        let (mesh, invalid) = (MeshObjects::default(), Vec::new());
        let mut state = Self { id, settings, objects: LocalObjects::default(), view, invalid, mesh, secrets };
        for object in objects {
            state.add(object);
        }
        state.mesh.services = MeshObjects::from_files(&state.objects).services;
        state
    }

    fn add(&mut self, object: &Value) {
        let Ok(document) = Document::from_value(object) else { return };
        let (key, labels) = (document.key().clone(), texts(object, "labels"));
        let group = object.text("/apiVersion").rsplit_once('/').map_or("", |(group, _)| group);
        match (group, object.text("/kind")) {
            ("", "Pod") => {
                let has_sidecar = labels.contains_key(SIDECAR_LABEL);
                let pods =
                    if has_sidecar { &mut self.mesh.pods } else { &mut self.mesh.pods_without_sidecar };
                pods.extend(pod(object).map(|pod| (key, pod.into())));
                return;
            }
            ("", "Namespace") => {
                self.mesh.namespaces.extend(object.name().parse().map(|name| (name, labels.into())))
            }
            // The agent does not read the slices that it writes for imports.
            (_, "EndpointSlice") if labels.get(SLICE_MANAGED_BY).is_some_and(|by| by == "isthmus.dev") => {
                return;
            }
            _ => {}
        }
        let is_kind =
            |kind: &&AnyKind| (kind.resource.group, kind.resource.kind) == (group, object.text("/kind"));
        let Some(kind) = KINDS.iter().find(is_kind) else { return };
        match (kind.decode)(&document) {
            Ok(decoded) => drop(decoded.store(&key, &mut self.objects)),
            Err(finding) => self.invalid.extend(invalid(kind, key, finding)),
        }
    }

    /// The findings of the translation and of the analysis.
    pub(super) fn findings(&self) -> Vec<AnalysisFinding> {
        let Some(config) = self.plan_config() else { return Vec::new() };
        let clusterset =
            plan(&self.view, &LocalView::default(), &config, &FailoverContext::default()).clusterset;
        let (mut translator, mesh) = (Translator::new(self.settings.clone()), Arc::new(self.mesh.clone()));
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
        // Gateways are planned when their Secrets are known, and only then name the Secrets of their DestinationRules.
        let mut translation = translate(Contents::default());
        for _ in 0..2 {
            translation = translate(self.contents(&translation.references));
        }
        let mut findings = analysis::check(&self.objects, &Inventory::new(&translation), &self.settings);
        findings.extend_from_slice(&translation.ingresses.problems);
        findings
    }

    fn plan_config(&self) -> Option<PlanConfig> {
        let registered = self.view.clusters.get(&self.id).map(|cluster| cluster.trust_domain.clone());
        Some(PlanConfig {
            cluster: self.id.clone(),
            trust_domain: registered.or_else(|| self.id.as_str().parse().ok())?,
            bundle: None,
            vip_view: VipView::new(&[IpFamily::IPv4, IpFamily::IPv6], &[]).ok()?,
            listen_ports: None,
            namespaces: Some(self.objects.namespaces.clone()),
        })
    }

    /// Takes each ConfigMap, and each Secret that exists, for valid.
    fn contents(&self, references: &BTreeSet<Reference>) -> Contents {
        let mut contents = Contents::default();
        let pem = |key| {
            if self.secrets.contains(key) { Ok(String::new()) } else { Err("does not exist".to_owned()) }
        };
        for reference in references {
            match reference {
                Reference::Certificate(key) => {
                    let certificate = pem(key).map(|pem| Certificate { chain: pem.clone(), key: pem }.into());
                    contents.certificates.insert(key.clone(), certificate);
                }
                Reference::SecretAuthorities(key) => {
                    drop(contents.secret_authorities.insert(key.clone(), pem(key)))
                }
                Reference::Authorities(key) => {
                    drop(contents.authorities.insert(key.clone(), Ok(String::new())))
                }
                Reference::Parameters(key) => {
                    drop(contents.parameters.insert(key.clone(), Ok(Default::default())))
                }
            }
        }
        contents
    }
}

/// `None` for objects that are valid for Kubernetes or for another controller.
fn invalid(
    kind: &'static AnyKind,
    key: ObjectKey,
    Finding { field, message, verdict }: Finding,
) -> Option<Problem> {
    let kind = &kind.resource;
    let is_rejected = verdict == Verdict::Invalid || (verdict == Verdict::Unsupported && kind.is_of_istio());
    if !is_rejected || kind.is_built_in() {
        return None;
    }
    let effect =
        if is_security_policy(kind) { "the policy fails closed" } else { "the resource does not apply" };
    let message = format!("{message}; correct it, or {effect}");
    let problem = Problem::of_object(Severity::Error, Reason::Field, Subject::Object(kind, key), message);
    Some(Problem { field: Some(field.to_string()), ..problem })
}

fn pod(pod: &Value) -> Option<MeshPod> {
    let namespace: Namespace = pod.text("/metadata/namespace").parse().ok()?;
    let labels = texts(pod, "labels");
    // The address of a finished pod can already belong to another one.
    let has_own_address =
        !pod.is_true("/spec/hostNetwork") && !matches!(pod.text("/status/phase"), "Succeeded" | "Failed");
    let addresses = if has_own_address { pod.list("/status/podIPs") } else { &[] };
    Some(MeshPod {
        workload: WorkloadInfo::new(pod.name(), namespace.as_str(), &labels).into(),
        namespace,
        service_account: pod.at("/spec/serviceAccountName").as_str().unwrap_or("default").to_owned(),
        addresses: addresses.iter().filter_map(|address| address.text("/ip").parse().ok()).collect(),
        inbound_ports: PortSet::all(),
        node: None,
        gateway: labels.contains_key(GATEWAY_POD_LABEL).then(Default::default),
        network: None,
        labels: labels.into(),
    })
}
