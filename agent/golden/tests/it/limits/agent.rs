//! The pure decisions of the agent of east, with the state that it stores.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::ServicePortId;
use agent_exports::derive::{ClusterFacts, LocalViewBuilder};
use agent_exports::{LocalView, SavedSettings};
use agent_imports::policy::effective_policies;
use agent_objects::service_labels::{ExportByLabel, ExportDecision, LabelInventory, evidence};
use agent_objects::source_state::SourceState;
use agent_objects::{Document, KINDS, LocalObjects, ObjectKey, fail_closed};
use agent_policy::ByNamespace;
use agent_translate::cluster::{MeshObjects, MeshPod};
use agent_translate::failover::{FailoverInput, LastPods};
use agent_translate::{MeshSettings, Translator};
use federation_model::export::Protocol;
use federation_model::testing::parse;
use federation_model::{FederationView, ServiceId, UnixMillis};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::scenario::{self, CLIENTS, CLUSTERS, Cluster, Reach};

pub(super) struct Agent {
    inventory: LabelInventory,
    exports: LocalViewBuilder,
    translator: Translator,
    snapshot: LocalObjects,
    settings: SavedSettings,
    last_pods: LastPods,
    /// The last valid version of each object, by kind and key.
    valid: BTreeMap<(&'static str, ObjectKey), Value>,
}

fn id() -> ServiceId {
    parse("shop/app")
}

fn through_disk<T: Serialize + DeserializeOwned>(value: &T) -> T {
    serde_json::from_str(&serde_json::to_string(value).unwrap()).unwrap()
}

impl Agent {
    pub(super) fn new() -> Self {
        Self::start(LocalObjects::default(), SavedSettings::default())
    }

    fn start(snapshot: LocalObjects, settings: SavedSettings) -> Self {
        let mut inventory = LabelInventory::restore(&snapshot);
        inventory.settings.export_by_label = ExportByLabel::Namespaces;

        let mut exports = LocalViewBuilder::new(ClusterFacts {
            cluster: parse("east"),
            trust_domain: parse("east.lab"),
            zone: None,
            pod_vips: true,
        });
        exports.restore(settings.clone(), &FederationView::default());

        Self {
            inventory,
            exports,
            translator: Translator::new(MeshSettings::default()),
            snapshot,
            settings,
            last_pods: LastPods::default(),
            valid: BTreeMap::new(),
        }
    }

    pub(super) fn restarted(self) -> Self {
        Self {
            last_pods: through_disk(&self.last_pods),
            valid: self.valid,
            ..Self::start(through_disk(&self.snapshot), through_disk(&self.settings))
        }
    }

    pub(super) fn without_valid_policies(mut self) -> Self {
        self.valid.clear();
        self
    }

    /// Creates or deletes the generated export, and returns all that clients can then reach.
    pub(super) fn reconcile(&mut self, cluster: &mut Cluster) -> BTreeSet<Reach> {
        self.read_labels(cluster);
        let is_generated = cluster.find("ServiceExport").map(scenario::is_generated);

        match (self.inventory.decide(&id()).export, is_generated) {
            (ExportDecision::Present, None) => {
                let annotations = json!(self.inventory.export_annotations(&id()));
                cluster.objects.push(scenario::export(annotations, true));
            }
            (ExportDecision::Absent, Some(true)) => cluster.delete("ServiceExport"),
            _ => {}
        }
        self.read_labels(cluster);

        let mesh = self.read_objects(cluster);
        let local = self.exports.build(&self.snapshot, UnixMillis(0));
        if let Some(settings) = self.exports.take_new_settings() {
            self.settings = settings;
        }

        let mut reached = imports(&local);
        reached.extend(self.failovers(&mesh, &local));
        reached
    }

    fn read_labels(&mut self, cluster: &Cluster) {
        for object in &cluster.objects {
            self.inventory.add_object(object);
        }

        if cluster.find("Service").is_none() {
            self.inventory.set_service(&id(), None);
        }
        if cluster.find("ServiceExport").is_none() {
            self.inventory.set_export(&id(), None);
        }
        if cluster.find("Pod").is_none() {
            let key = ObjectKey::from(&id());
            self.inventory.set_evidence(&evidence::POD, &key, None);
        }
        self.inventory.update();
    }

    /// An invalid object keeps its last valid version, or fails closed.
    fn read_objects(&mut self, cluster: &Cluster) -> MeshObjects {
        let mut objects = LocalObjects {
            service_history: self.inventory.history().clone(),
            ..LocalObjects::default()
        };
        let mut mesh = MeshObjects::default();

        for object in &cluster.objects {
            let document = Document::from_value(object).unwrap();
            let key = document.key().clone();
            let Some(kind) = KINDS.iter().find(|it| object["kind"] == it.resource.kind) else {
                let pod = Arc::new(MeshPod::decode(&document).unwrap());
                mesh.pods_without_sidecar.insert(key, pod);
                continue;
            };

            let entry = (kind.resource.kind, key.clone());
            if (kind.decode)(&document).is_ok() {
                self.valid.insert(entry.clone(), object.clone());
            }

            let last_valid = self.valid.get(&entry).cloned();
            let used = last_valid.or_else(|| fail_closed(&kind.resource, object));
            let decoded = (kind.decode)(&Document::from_value(&used.unwrap()).unwrap());
            decoded.unwrap().store(&key, &mut objects);
        }

        mesh.namespaces.insert(parse("shop"), Arc::default());
        mesh.services = MeshObjects::from_files(&objects).services;
        if let Some(service) = mesh.services.get_mut(&id()) {
            Arc::make_mut(service).has_failover_label = self.fails_over();
        }

        self.snapshot = objects;
        mesh
    }

    fn fails_over(&self) -> bool {
        self.inventory.decide(&id()).failover == Some(Ok(()))
    }

    fn failovers(&mut self, mesh: &MeshObjects, local: &LocalView) -> BTreeSet<Reach> {
        let source = SourceState {
            objects: self.snapshot.clone(),
            loaded: true,
            ..SourceState::default()
        };
        let input = FailoverInput {
            source: &source,
            mesh,
            exports: &local.exports,
            shared_policies: &ByNamespace::new(),
            trust_domain: &parse("east.lab"),
        };
        let access = self.translator.failover_access(input, &mut self.last_pods);

        let mut reached = BTreeSet::new();
        if !self.fails_over() {
            return reached;
        }

        let port = ServicePortId {
            service: id(),
            port: mesh.services[&id()].ports[0].port,
        };
        // The scopes are sorted from the widest to the most specific.
        let policies = effective_policies(&self.snapshot.policies);
        let policy = policies.iter().rfind(|(scope, _)| scope.includes(&id()));

        for (client, address) in CLIENTS {
            let workload = access.workloads.at(parse(address)).unwrap();
            for (cluster, region) in CLUSTERS {
                let is_allowed =
                    policy.is_none_or(|(_, it)| it.allows(&parse(cluster), Some(&parse(region))));
                if is_allowed && access.admits(workload, &port, Protocol::Tcp) {
                    reached.insert(Reach::Failover { client, cluster });
                }
            }
        }
        reached
    }
}

fn imports(local: &LocalView) -> BTreeSet<Reach> {
    let mut reached = BTreeSet::new();
    let Some(own) = local.exports.get(&id()) else {
        return reached;
    };

    for (cluster, _) in CLUSTERS {
        if own.export.scope.includes(&parse("east"), &parse(cluster)) {
            reached.insert(Reach::Import { cluster });
            if own.export.active.is_none() {
                reached.insert(Reach::AutomaticFailover { cluster });
            }
        }
    }
    reached
}
