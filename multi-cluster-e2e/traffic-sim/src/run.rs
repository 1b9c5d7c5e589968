//! The days of one seed. After each step and while time passes, all clients send requests.

mod apply;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use rand::rngs::StdRng;
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{Rng, SeedableRng};

use crate::clusterset::Clusterset;
use crate::model::{Destinations, Model};
use crate::steps::{self, Edit, Focus, Step};
use crate::world::{CLUSTERS, DATABASES, Fault, Name, SERVICES, World};

pub(crate) const DAYS: usize = 3;
const STEPS_PER_DAY: usize = 16;
/// The seconds after a step at which the agents run. They lie between the timeouts of the product.
const INSTANTS: [u64; 7] = [1, 6, 12, 24, 40, 100, 130];

#[derive(Debug)]
pub(crate) struct Run {
    /// The steps, each with its time.
    pub(crate) log: Vec<String>,
    pub(crate) requests: usize,
    random: StdRng,
    world: World,
    model: Model,
    clusterset: Clusterset,
    created_pods: u32,
}

impl Run {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            log: Vec::new(),
            requests: 0,
            random: StdRng::seed_from_u64(seed),
            world: World::default(),
            model: Model::default(),
            clusterset: Clusterset::new(),
            created_pods: 0,
        }
    }

    /// Fails with the first violated property.
    pub(crate) fn execute(&mut self) -> anyhow::Result<()> {
        self.install()?;
        (0..DAYS).try_for_each(|_| self.run_day())
    }

    /// Each service gets two exporters. A database gets its annotations in any order.
    fn install(&mut self) -> anyhow::Result<()> {
        self.wait(100)?;

        for service in SERVICES {
            let [first, second, ..] = self.shuffled_clusters();
            self.perform(Step::Export(first, service))?;
            self.perform(Step::Export(second, service))?;

            if DATABASES.contains(&service) {
                self.world.active.insert(service, first);
                let mut exporters = [first, second];
                exporters.shuffle(&mut self.random);
                for cluster in exporters {
                    self.perform(Step::Edit(cluster, service, Edit::Annotate))?;
                }
            }
        }

        self.perform(Step::Backup)
    }

    fn run_day(&mut self) -> anyhow::Result<()> {
        if self.random.random_bool(0.3) {
            self.perform(Step::Break(Fault::ServersDown))?;
            self.wait(40)?;
        }

        let focus = Focus::choose(&mut self.random);
        for _ in 0..STEPS_PER_DAY {
            let step = steps::choose(&self.world, focus, &mut self.random);
            self.perform(step)?;

            let pause = [1, 1, 1, 1, 6, 12, 40, 130]
                .into_iter()
                .choose(&mut self.random);
            self.wait(pause.unwrap_or(1))?;
        }

        // The servers return last, so that the clusters must first agree without them.
        for fault in self.world.faults.clone().into_iter().rev() {
            if fault == Fault::ServersDown {
                self.wait(40)?;
            }
            self.perform(Step::Repair(fault))?;
        }
        self.wait(100)?;
        self.check_catalog()
    }

    fn perform(&mut self, step: Step) -> anyhow::Result<()> {
        self.log.push(format!("{:5} s  {step:?}", self.world.now));
        self.apply(step)?;
        self.check_traffic()
    }

    fn wait(&mut self, seconds: u64) -> anyhow::Result<()> {
        let start = self.world.now;
        for offset in INSTANTS.into_iter().take_while(|offset| *offset <= seconds) {
            self.world.now = start + offset;
            self.check_traffic()?;
        }
        Ok(())
    }

    fn check_traffic(&mut self) -> anyhow::Result<()> {
        let order = self.shuffled_clusters();
        self.clusterset.exchange(&self.world, &order)?;

        self.model.observe(&self.world);
        if self.world.is_calm() {
            self.model.inform(&self.world, |_, _| true);
        }

        for ((client, service), reached) in self.send_requests() {
            self.model
                .check(&self.world, client, service, &reached)
                .with_context(|| {
                    format!(
                        "at {} s, {service} from {client} reaches {reached:?}",
                        self.world.now
                    )
                })?;
        }
        Ok(())
    }

    /// The destinations by client cluster and service.
    fn send_requests(&mut self) -> BTreeMap<(Name, Name), Destinations> {
        let mut all = BTreeMap::new();
        for client in CLUSTERS.into_iter().filter(|it| self.world.has_gateway(it)) {
            for service in SERVICES {
                all.insert(
                    (client, service),
                    self.clusterset.request(&self.world, client, service),
                );
            }
        }

        self.requests += all.len();
        all
    }

    fn restart_agent(&mut self, cluster: Name) -> anyhow::Result<()> {
        let before = self.send_requests();
        self.clusterset.start_agent(&self.world, cluster)?;

        for (((client, service), before), after) in before.iter().zip(self.send_requests().values())
        {
            ensure!(
                before == after,
                "{service} from {client} moves from {before:?} to {after:?}: a restart changes traffic"
            );
        }
        Ok(())
    }

    fn check_catalog(&self) -> anyhow::Result<()> {
        let state = &self.clusterset.servers.state;
        ensure!(state.violations().is_empty(), "{:?}", state.violations());

        for cluster in CLUSTERS.into_iter().filter(|it| self.world.is_trusted(it)) {
            let stored = state.exports().filter(|it| it.cluster.as_str() == cluster);
            let stored = BTreeSet::from_iter(stored.map(|it| it.service.name.as_str()));

            let mut expected = self.exported_by(cluster);
            if self.world.denied == Some(cluster) {
                expected.clear();
            }
            ensure!(
                stored == expected,
                "{cluster} exports {expected:?}: the catalog has {stored:?}"
            );
        }
        Ok(())
    }

    fn exported_by(&self, cluster: Name) -> BTreeSet<Name> {
        SERVICES
            .into_iter()
            .filter(|service| self.world.workloads.contains_key(&(cluster, service)))
            .collect()
    }

    fn shuffled_clusters(&mut self) -> [Name; CLUSTERS.len()] {
        let mut clusters = CLUSTERS;
        clusters.shuffle(&mut self.random);
        clusters
    }
}
