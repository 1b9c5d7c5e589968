//! The events of a day, and their random selection.

use rand::Rng;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use crate::workload::PodState::{self, Crashed, Ready, Starting, Terminating};
use crate::world::{
    CLUSTERS, DATABASES, DrainKind, Fault, Name, SERVERS, SERVICES, TEST_CLUSTER, World,
};

/// The first field is a cluster, and the second a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    Export(Name, Name),
    Unexport(Name, Name),
    Edit(Name, Name, Edit),
    Promote(Name, Name),
    Drain(Name, Option<Name>, DrainKind),
    Undrain(Name, Option<Name>),
    Deny(Name),
    Allow(Name),
    RevokeAgent(Name),
    LiftRevocation(Name),
    Remove(Name),
    RestartAgent(Name),
    Backup,
    Restore,
    /// `isthmus recover` with a server in this cluster.
    Recover(Name),
    Break(Fault),
    Repair(Fault),
}

/// A change of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Edit {
    Scope(Option<Name>),
    /// Sets `failover: Manual` without a term, as a sync from Git does.
    Annotate,
    /// Sets `failover: Manual` with a term that a user has chosen.
    WriteTerm(u64),
    AddPod,
    ChangePod {
        from: PodState,
        to: PodState,
    },
    StopAllPods,
    RemoveStoppedPods,
}

/// What a day is mostly about. Steps that are spread evenly would rarely meet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Focus {
    service: Name,
    has_only_rollouts: bool,
}

impl Focus {
    pub(crate) fn choose(random: &mut StdRng) -> Self {
        let service = SERVICES.into_iter().choose(random).unwrap_or_default();
        Self {
            service,
            has_only_rollouts: !DATABASES.contains(&service) && random.random_bool(0.6),
        }
    }
}

/// A step that is possible now.
pub(crate) fn choose(world: &World, focus: Focus, random: &mut StdRng) -> Step {
    loop {
        if let Some(step) = draw(world, focus, random)
            && is_possible(step, world)
        {
            return step;
        }
    }
}

fn draw(world: &World, focus: Focus, random: &mut StdRng) -> Option<Step> {
    let cluster = CLUSTERS.into_iter().choose(random)?;
    let other = CLUSTERS
        .into_iter()
        .filter(|it| *it != cluster)
        .choose(random)?;
    let service = if random.random_bool(0.85) {
        focus.service
    } else {
        SERVICES.into_iter().choose(random)?
    };
    let part = [None, Some(service), Some(service)]
        .into_iter()
        .choose(random)?;

    if focus.has_only_rollouts && random.random_bool(0.9) {
        return Some(Step::Edit(cluster, service, draw_edit(random)?));
    }

    Some(match random.random_range(0..100) {
        0..22 => Step::Edit(cluster, service, draw_edit(random)?),
        22..25 => {
            let term = [1, world.time().0, u64::MAX].into_iter().choose(random)?;
            Step::Edit(TEST_CLUSTER, service, Edit::WriteTerm(term))
        }
        25..33 => Step::Edit(cluster, service, Edit::Scope(Some(other))),
        33..44 => Step::Export(cluster, service),
        44..52 => Step::Unexport(cluster, service),
        52..64 => Step::Promote(cluster, service),
        64..66 => Step::Drain(cluster, part, DrainKind::Fence),
        66..68 => Step::Drain(cluster, part, DrainKind::LastResort),
        68..73 => {
            let &(cluster, part) = world.drains.keys().choose(random)?;
            Step::Undrain(cluster, part)
        }
        73..75 => world.denied.map_or(Step::Deny(cluster), Step::Allow),
        75..77 => match &world.revoked {
            Some(revoked) => Step::LiftRevocation(revoked.cluster),
            None => Step::RevokeAgent(cluster),
        },
        77 => Step::Remove(cluster),
        78..84 => Step::RestartAgent(cluster),
        84 => Step::Backup,
        85 => Step::Restore,
        86 => Step::Recover(cluster),
        87 => Step::Break(Fault::ServersDown),
        88..90 => Step::Break(Fault::Cut(cluster, SERVERS)),
        90..92 => Step::Break(Fault::Cut(cluster, other)),
        92..94 => Step::Break(Fault::AgentDown(cluster)),
        94 => Step::Break(Fault::GatewayDown(cluster)),
        _ => Step::Repair(*world.faults.iter().choose(random)?),
    })
}

fn draw_edit(random: &mut StdRng) -> Option<Edit> {
    let transitions = [
        (Starting, Ready),
        (Starting, Ready),
        (Ready, Terminating),
        (Ready, Crashed),
        (Crashed, Ready),
    ];
    let (from, to) = transitions.into_iter().choose(random)?;

    Some(match random.random_range(0..20) {
        0..3 => Edit::Scope(None),
        3 => Edit::Annotate,
        4..8 => Edit::AddPod,
        8 => Edit::StopAllPods,
        9..11 => Edit::RemoveStoppedPods,
        _ => Edit::ChangePod { from, to },
    })
}

fn is_possible(step: Step, world: &World) -> bool {
    match step {
        Step::Export(cluster, service) => !world.workloads.contains_key(&(cluster, service)),
        Step::Unexport(cluster, service) => world.workloads.contains_key(&(cluster, service)),
        Step::Edit(cluster, service, edit) => {
            world
                .workloads
                .get(&(cluster, service))
                .is_some_and(|workload| match edit {
                    Edit::Annotate => DATABASES.contains(&service),
                    Edit::WriteTerm(_) => !DATABASES.contains(&service),
                    Edit::ChangePod { from, .. } => workload.count(from) > 0,
                    Edit::RemoveStoppedPods => workload.count(Terminating) > 0,
                    Edit::Scope(_) | Edit::AddPod | Edit::StopAllPods => true,
                })
        }
        Step::Promote(cluster, service) => {
            DATABASES.contains(&service)
                && world.workloads.contains_key(&(cluster, service))
                && world.has_agent(cluster)
                && world.is_trusted(cluster)
                && world.denied != Some(cluster)
        }
        Step::Drain(cluster, ..)
        | Step::Undrain(cluster, _)
        | Step::Allow(cluster)
        | Step::LiftRevocation(cluster) => can_decide(world, cluster),
        // The promotion of a cluster is lost if it loses its rights before it has told another.
        Step::Deny(cluster) | Step::RevokeAgent(cluster) => {
            can_decide(world, cluster) && world.is_calm() && world.is_connected(cluster)
        }
        Step::Remove(cluster) => {
            can_decide(world, cluster)
                && world.is_calm()
                && world.is_connected(cluster)
                && world.removed.is_none()
        }
        Step::RestartAgent(cluster) => world.has_agent(cluster),
        Step::Backup => world.has_servers(),
        // A restore ends later drains without a fence, and brings back older exports of an agent
        // that cannot publish.
        Step::Restore => {
            world.revoked.is_none() && world.drains.values().all(|kind| *kind == DrainKind::Fence)
        }
        Step::Recover(cluster) => {
            world.has_agent(cluster)
                && world.is_trusted(cluster)
                && is_possible(Step::Restore, world)
        }
        Step::Break(fault) => !world.faults.contains(&fault),
        Step::Repair(_) => true,
    }
}

/// A decision survives the servers only if it reaches the agent of another cluster.
fn can_decide(world: &World, subject: Name) -> bool {
    world.removed != Some(subject)
        && CLUSTERS
            .into_iter()
            .any(|cluster| cluster != subject && world.is_connected(cluster))
}
