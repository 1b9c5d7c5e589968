//! Where a request may go, according to the specification. It uses no code of the product.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;

use crate::workload::{Pod, PodState, Workload};
use crate::world::{CLUSTERS, DrainKind, Name, TEST_CLUSTER, World};

/// How long a pod may start before it counts as failed.
const STARTUP_SECONDS: u64 = 120;
/// How long the traffic takes to return after a failure.
const RAMP_UP_SECONDS: u64 = 60;

/// The clusters that serve a client, each with the state of the pods that get the requests.
pub(crate) type Destinations = BTreeSet<(Name, PodState)>;

/// Both tables are by cluster and service.
#[derive(Debug, Default)]
pub(crate) struct Model {
    /// The exporters that must know that they are standbys or fenced.
    passive: BTreeSet<(Name, Name)>,
    /// When an export last had failed pods, or could have seemed so to another cluster.
    troubled_at: BTreeMap<(Name, Name), u64>,
}

impl Model {
    /// Follows the world. It must see each of its states.
    pub(crate) fn observe(&mut self, world: &World) {
        self.passive.retain(|key| world.workloads.contains_key(key));

        for (&(cluster, service), workload) in &world.workloads {
            let may_have_failed = workload.pods.iter().any(|pod| {
                has_failed(pod, world) || (pod.state == PodState::Starting && !pod.was_observed)
            });
            if may_have_failed || !world.is_calm() {
                self.troubled_at.insert((cluster, service), world.now);
            }
        }
    }

    /// Records which clusters know the present decisions about which services.
    pub(crate) fn inform(&mut self, world: &World, is_informed: impl Fn(Name, Name) -> bool) {
        for &(cluster, service) in world.workloads.keys() {
            let is_member = world.is_trusted(cluster) && world.denied != Some(cluster);
            if is_member && is_informed(cluster, service) && is_passive(world, cluster, service) {
                self.passive.insert((cluster, service));
            }
        }
    }

    /// After a promotion or the end of a fence, a cluster may miss what makes it passive again.
    pub(crate) fn release(&mut self, cluster: Name) {
        self.passive.retain(|(passive, _)| *passive != cluster);
    }

    /// Checks the destinations of the clients of one service in one cluster.
    pub(crate) fn check(
        &self,
        world: &World,
        client: Name,
        service: Name,
        reached: &Destinations,
    ) -> anyhow::Result<()> {
        for &(cluster, _) in reached {
            ensure!(
                !self.passive.contains(&(cluster, service)),
                "a standby or a fenced cluster serves"
            );
        }

        if !world.is_calm() {
            return Ok(());
        }

        if world.removed == Some(client) {
            ensure!(is_only(client, reached), "a removed cluster reaches others");
            return Ok(());
        }

        // The last exports of a revoked agent stay, and no longer match its pods.
        if let Some(revoked) = &world.revoked
            && (revoked.cluster == client || revoked.published.contains(service))
        {
            return Ok(());
        }

        let best = best_destinations(world, client, service);
        for destination in reached {
            ensure!(
                world.is_trusted(destination.0),
                "a removed or revoked cluster serves"
            );
            ensure!(
                best.contains(destination),
                "wrong destination, expected {best:?}"
            );
        }
        ensure!(
            best.is_empty() || !reached.is_empty(),
            "requests fail, expected {best:?}"
        );

        self.check_locality(world, client, service, reached, &best)
    }

    fn check_locality(
        &self,
        world: &World,
        client: Name,
        service: Name,
        reached: &Destinations,
        best: &Destinations,
    ) -> anyhow::Result<()> {
        let Some(local) = world.workloads.get(&(client, service)) else {
            return Ok(());
        };
        if !best.contains(&(client, PodState::Ready))
            || world.has_drain(client, service, DrainKind::LastResort)
        {
            return Ok(());
        }

        if self.is_healthy(world, client, service) {
            ensure!(is_only(client, reached), "requests leave a healthy cluster");
        }

        let ready = local.count(PodState::Ready);
        let failed = local
            .pods
            .iter()
            .filter(|pod| has_failed(pod, world))
            .count();
        let has_alternative = best
            .iter()
            .any(|(cluster, _)| self.is_healthy(world, cluster, service));
        if has_alternative && ready * 100 < (ready + failed) * 70 {
            ensure!(!is_only(client, reached), "failed pods cause no failover");
        }

        Ok(())
    }

    fn is_healthy(&self, world: &World, cluster: Name, service: Name) -> bool {
        let key = (cluster, service);
        let mut pods = world
            .workloads
            .get(&key)
            .into_iter()
            .flat_map(|it| &it.pods);

        pods.all(|pod| pod.state != PodState::Starting || pod.is_additional)
            && self
                .troubled_at
                .get(&key)
                .is_none_or(|at| world.now > at + RAMP_UP_SECONDS)
    }
}

/// Ready pods come first, then those of drained clusters, and then terminating pods.
fn best_destinations(world: &World, client: Name, service: Name) -> Destinations {
    let mut ready = Destinations::new();
    let mut drained = Destinations::new();
    let mut terminating = Destinations::new();

    for cluster in CLUSTERS {
        let Some(workload) = usable_workload(world, client, cluster, service) else {
            continue;
        };

        let is_ready = workload.count(PodState::Ready) > 0;
        if is_ready && world.has_drain(cluster, service, DrainKind::LastResort) {
            drained.insert((cluster, PodState::Ready));
        } else if is_ready {
            ready.insert((cluster, PodState::Ready));
        } else if workload.count(PodState::Terminating) > 0 {
            terminating.insert((cluster, PodState::Terminating));
        }
    }

    [ready, drained, terminating]
        .into_iter()
        .find(|it| !it.is_empty())
        .unwrap_or_default()
}

fn usable_workload(world: &World, client: Name, cluster: Name, service: Name) -> Option<&Workload> {
    if !world.is_trusted(cluster)
        || world.denied == Some(cluster)
        || is_passive(world, cluster, service)
        || !fits_mode_of_client(world, client, cluster, service)
    {
        return None;
    }

    let workload = world.workloads.get(&(cluster, service));
    workload.filter(|it| cluster == client || it.scope.is_none_or(|scope| scope == client))
}

/// The clients of an exporter with the annotation follow the active cluster. The clients of an
/// exporter without it use no export that has it.
fn fits_mode_of_client(world: &World, client: Name, cluster: Name, service: Name) -> bool {
    if !world.workloads.contains_key(&(client, service)) || world.denied == Some(client) {
        return true;
    }

    if world.is_annotated(client, service) {
        cluster == *world.active.get(service).unwrap_or(&TEST_CLUSTER)
    } else {
        !world.is_annotated(cluster, service)
    }
}

fn is_passive(world: &World, cluster: Name, service: Name) -> bool {
    let active = world.active.get(service);
    let is_standby =
        world.is_annotated(cluster, service) && active.is_some_and(|active| *active != cluster);
    is_standby || world.has_drain(cluster, service, DrainKind::Fence)
}

fn has_failed(pod: &Pod, world: &World) -> bool {
    match pod.state {
        PodState::Crashed => true,
        PodState::Starting => world.now >= pod.created_at + STARTUP_SECONDS,
        PodState::Ready | PodState::Terminating => false,
    }
}

fn is_only(cluster: Name, reached: &Destinations) -> bool {
    reached.iter().all(|(other, _)| *other == cluster)
}
