//! One agent: the pure steps of its planner, in the planner's order.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::GatewayConfig;
use agent_exports::{ClusterFacts, LocalViewBuilder, SavedSettings};
use agent_imports::{FailoverContext, ImportPlanner, PlanConfig, VipView};
use agent_ir::GatewayEncoder;
use agent_objects::LocalObjects;
use agent_view::{Answer, Conditions, EffectiveView, Learned, ServerContact};
use federation_model::command::Registration;
use federation_model::testing::{self, parse};
use federation_model::view::ClusterRecord;
use federation_model::{ClusterId, FailoverInputs, FederationView, Link, OperatorState};

use crate::workload::Workload;
use crate::world::{CLUSTERS, Name, World, service_id};

#[derive(Debug)]
pub(crate) struct Agent {
    name: Name,
    /// The stored view.
    pub(crate) catalog: Arc<FederationView>,
    pub(crate) operator_state: Option<Arc<OperatorState>>,
    /// The effective view.
    pub(crate) view: Arc<FederationView>,
    /// What it publishes.
    pub(crate) record: Option<Arc<ClusterRecord>>,
    /// When a server last answered, in seconds.
    pub(crate) connected_at: Option<u64>,
    started_at: u64,
    workloads: Vec<(Name, Workload)>,
    objects: LocalObjects,
    settings: SavedSettings,
    exports: LocalViewBuilder,
    effective: EffectiveView,
    imports: ImportPlanner,
    encoder: GatewayEncoder,
}

impl Agent {
    pub(crate) fn new(name: Name) -> Self {
        Self::start(
            name,
            Arc::default(),
            SavedSettings::default(),
            Learned::default(),
        )
    }

    /// Keeps only what an agent stores, and passes it through its stored form.
    pub(crate) fn restart(&mut self, now: u64) -> anyhow::Result<()> {
        let stored = serde_json::to_string(&(&self.settings, self.effective.learned()))?;
        let (settings, learned) = serde_json::from_str(&stored)?;

        *self = Self {
            started_at: now,
            operator_state: self.operator_state.take(),
            ..Self::start(self.name, Arc::clone(&self.catalog), settings, learned)
        };
        Ok(())
    }

    fn start(
        name: Name,
        catalog: Arc<FederationView>,
        settings: SavedSettings,
        learned: Learned,
    ) -> Self {
        let mut exports = LocalViewBuilder::new(ClusterFacts {
            cluster: parse(name),
            trust_domain: registration(name).trust_domain,
            zone: None,
            pod_vips: false,
        });
        exports.restore(settings.clone(), &catalog);

        Self {
            name,
            effective: EffectiveView::new(parse(name), parse("lab"), &catalog, learned),
            view: Arc::clone(&catalog),
            catalog,
            operator_state: None,
            record: None,
            connected_at: None,
            started_at: 0,
            workloads: Vec::new(),
            objects: LocalObjects::default(),
            settings,
            exports,
            imports: ImportPlanner::default(),
            encoder: GatewayEncoder::default(),
        }
    }

    pub(crate) fn wanted_records(&self) -> BTreeSet<ClusterId> {
        self.effective.wanted_records()
    }

    /// Its record for the agent of `viewer`.
    pub(crate) fn answer(&self, viewer: &ClusterId) -> Option<Answer> {
        let mut record = ClusterRecord::clone(self.record.as_ref()?);
        record.exports.retain(|_, export| export.visible_to(viewer));

        Some(Answer {
            record: record.into(),
            operator_state: self.operator_state.clone(),
        })
    }

    /// Returns the configuration of its gateway.
    pub(crate) fn plan(
        &mut self,
        world: &World,
        answers: &BTreeMap<ClusterId, Answer>,
        links: BTreeMap<ClusterId, Link>,
    ) -> anyhow::Result<GatewayConfig> {
        let now = world.time();
        let conditions = Conditions {
            overrides: &[],
            answers,
            servers: self.server_contact(world.now),
            now,
            uptime: Duration::from_secs(world.now - self.started_at),
        };
        let view = self.effective.with_peers(&self.catalog, &conditions);

        self.read_objects(world)?;
        let local = Arc::new(self.exports.build(&self.objects, now));
        let local = self.effective.with_claims(&local, now);
        if let Some(settings) = self.exports.take_new_settings() {
            self.settings = settings;
        }

        let mut registration = registration(self.name);
        self.effective.handover(&local).add_to(&mut registration);
        let exports = local
            .exports
            .iter()
            .map(|(id, own)| (id.clone(), Arc::clone(&own.export)));
        let record = ClusterRecord {
            registration,
            exports: exports.collect(),
            claims: self.effective.claims_for_peers(),
        };
        self.view = self.effective.with_own(&view, &record, now);
        self.record = Some(record.into());

        let failover = FailoverContext {
            inputs: Arc::new(FailoverInputs {
                links,
                ..FailoverInputs::default()
            }),
            is_disconnected: conditions.servers == ServerContact::Lost,
            now,
            ..FailoverContext::default()
        };
        let desired = self
            .imports
            .plan(&self.view, &local, &plan_config(self.name), &failover);
        Ok(self.encoder.encode(&desired.clusterset))
    }

    fn server_contact(&self, now: u64) -> ServerContact {
        match self.connected_at {
            Some(at) if now < at + 5 => ServerContact::Connected,
            None if now < self.started_at + 2 => ServerContact::Pending,
            _ => ServerContact::Lost,
        }
    }

    /// The objects keep their pointers until a workload changes, so that the caches take part.
    fn read_objects(&mut self, world: &World) -> anyhow::Result<()> {
        let own = world
            .workloads
            .iter()
            .filter(|((cluster, _), _)| *cluster == self.name);
        let workloads =
            Vec::from_iter(own.map(|((_, service), workload)| (*service, workload.clone())));
        if workloads == self.workloads {
            return Ok(());
        }

        self.objects = LocalObjects::default();
        for (service, workload) in &workloads {
            workload.add_to(&service_id(service), &mut self.objects)?;
        }
        self.workloads = workloads;
        Ok(())
    }
}

fn registration(cluster: Name) -> Registration {
    let number = CLUSTERS.iter().filter(|other| **other <= cluster).count();
    Registration {
        gateways: vec![testing::gateway(&format!("192.0.2.{number}:15443"))],
        ..testing::registration(cluster, 1)
    }
}

fn plan_config(cluster: Name) -> PlanConfig {
    PlanConfig {
        cluster: parse(cluster),
        trust_domain: parse(&format!("{cluster}.lab")),
        bundle: None,
        vip_view: VipView::unmapped(),
        listen_ports: None,
        namespaces: None,
        pod_access: Default::default(),
        paths: Default::default(),
    }
}
