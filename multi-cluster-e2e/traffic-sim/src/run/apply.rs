//! Applies a step to the world, and sends its command to the servers.

use anyhow::Context;
use federation_model::cluster_grant::GrantUpdate;
use federation_model::testing::parse;
use federation_model::{
    ActiveCluster, Command, DrainOptions, DrainScope, Operator, Revoked, Traffic,
};
use rand::Rng;

use super::Run;
use crate::steps::{Edit, Step};
use crate::workload::{Pod, PodState, Workload};
use crate::world::{DrainKind, Fault, Name, RevokedAgent, service_id};

impl Run {
    pub(super) fn apply(&mut self, step: Step) -> anyhow::Result<()> {
        let now = self.world.time();
        if let Some(command) = command_of(step)
            && !self.clusterset.servers.commit(vec![command], now)
        {
            self.log.push("         rejected".to_owned());
            return Ok(());
        }

        match step {
            Step::Export(cluster, service) => self.export(cluster, service),
            Step::Unexport(cluster, service) => {
                drop(self.world.workloads.remove(&(cluster, service)))
            }
            Step::Edit(cluster, service, edit) => self.edit(cluster, service, edit)?,
            Step::Promote(cluster, service) => self.promote(cluster, service)?,
            Step::Drain(cluster, service, kind) => {
                self.world.drains.insert((cluster, service), kind);
                self.model.release(cluster);
                if kind == DrainKind::Fence {
                    self.model.inform(&self.world, |exporter, other| {
                        exporter == cluster
                            && self.world.is_connected(cluster)
                            && service.is_none_or(|it| it == other)
                    });
                }
            }
            Step::Undrain(cluster, service) => {
                self.world.drains.remove(&(cluster, service));
                self.model.release(cluster);
            }
            Step::Deny(cluster) => self.world.denied = Some(cluster),
            Step::Allow(_) => self.world.denied = None,
            Step::RevokeAgent(cluster) => {
                let published = self.exported_by(cluster);
                self.world.revoked = Some(RevokedAgent { cluster, published });
            }
            Step::LiftRevocation(_) => self.world.revoked = None,
            Step::Remove(cluster) => self.world.removed = Some(cluster),
            Step::RestartAgent(cluster) => self.restart_agent(cluster)?,
            Step::Backup => self.clusterset.servers.backup = self.clusterset.servers.state.clone(),
            Step::Restore => {
                let servers = &mut self.clusterset.servers;
                servers.restore(servers.backup.clone());
            }
            Step::Recover(cluster) => {
                let survivor = self
                    .clusterset
                    .agents
                    .get(cluster)
                    .context("unknown cluster")?;
                self.clusterset.servers.recover(survivor, now)?;
            }
            Step::Break(fault) => drop(self.world.faults.insert(fault)),
            Step::Repair(fault) => {
                self.world.faults.remove(&fault);
                if let Fault::AgentDown(cluster) = fault {
                    self.clusterset.start_agent(&self.world, cluster)?;
                }
            }
        }

        if matches!(
            step,
            Step::Break(_)
                | Step::Repair(_)
                | Step::Restore
                | Step::Recover(_)
                | Step::RevokeAgent(_)
                | Step::LiftRevocation(_)
        ) {
            self.world.disturbed_at = self.world.now;
        }
        Ok(())
    }

    fn export(&mut self, cluster: Name, service: Name) {
        let replicas = self.random.random_range(1..=3);
        let workload = Workload {
            scope: None,
            term: self.world.active.get(service).map(|_| 0),
            pods: (0..replicas).map(|_| self.create_pod()).collect(),
        };
        self.world.workloads.insert((cluster, service), workload);
    }

    fn create_pod(&mut self) -> Pod {
        self.created_pods += 1;
        Pod::ready(self.created_pods, self.world.now)
    }

    fn edit(&mut self, cluster: Name, service: Name, edit: Edit) -> anyhow::Result<()> {
        let new_pod = Pod {
            state: PodState::Starting,
            was_observed: self.world.has_agent(cluster),
            ..self.create_pod()
        };
        let workload = self
            .world
            .workloads
            .get_mut(&(cluster, service))
            .context("no workload")?;
        let pods = &mut workload.pods;

        match edit {
            Edit::Scope(scope) => workload.scope = scope,
            Edit::Annotate => workload.term = Some(0),
            Edit::WriteTerm(term) => workload.term = Some(term),
            Edit::AddPod => pods.push(new_pod),
            Edit::ChangePod { from, to } => {
                pods.iter_mut()
                    .find(|pod| pod.state == from)
                    .context("no pod")?
                    .state = to;
            }
            Edit::StopAllPods => {
                pods.retain(Pod::serves);
                for pod in pods {
                    pod.state = PodState::Terminating;
                }
            }
            Edit::RemoveStoppedPods => pods.retain(|pod| pod.state != PodState::Terminating),
        }

        if workload.count(PodState::Ready) == 0 {
            for pod in &mut workload.pods {
                pod.is_additional = false;
            }
        }
        Ok(())
    }

    /// The command reaches only the agent of `cluster`, which is its worst case.
    fn promote(&mut self, cluster: Name, service: Name) -> anyhow::Result<()> {
        let agent = self
            .clusterset
            .agents
            .get(cluster)
            .context("unknown cluster")?;
        let known = agent.view.active_cluster(&service_id(service));
        let term = ActiveCluster::promotion(&parse(cluster), known, self.world.time()).term;

        let world = &mut self.world;
        world
            .workloads
            .get_mut(&(cluster, service))
            .context("no workload")?
            .term = Some(term);
        world.active.insert(service, cluster);

        self.model.release(cluster);
        self.model.inform(world, |standby, other| {
            other == service
                && standby != cluster
                && world.is_connected(standby)
                && world.is_connected(cluster)
        });
        Ok(())
    }
}

fn command_of(step: Step) -> Option<Command> {
    Some(match step {
        Step::Drain(cluster, service, kind) => drain(cluster, service, Traffic::NONE, kind),
        Step::Undrain(cluster, service) => {
            drain(cluster, service, Traffic::ALL, DrainKind::LastResort)
        }
        Step::Deny(cluster) => grant(cluster, "other"),
        Step::Allow(cluster) => grant(cluster, "*"),
        Step::RevokeAgent(cluster) | Step::LiftRevocation(cluster) => Command::Revoke {
            trust_domain: parse("lab"),
            what: Revoked::Identity(parse(&format!("spiffe://lab/isthmus/agent/{cluster}"))),
            lifted: matches!(step, Step::LiftRevocation(_)),
            by: operator(),
        },
        Step::Remove(cluster) => Command::RemoveCluster {
            cluster: parse(cluster),
            by: operator(),
        },
        _ => return None,
    })
}

fn drain(cluster: Name, service: Option<Name>, to: Traffic, kind: DrainKind) -> Command {
    Command::StartDrain {
        cluster: parse(cluster),
        scope: service.map_or(DrainScope::Cluster, |it| {
            DrainScope::Service(service_id(it))
        }),
        to,
        duration_ms: 0,
        options: DrainOptions {
            is_last_resort: kind == DrainKind::LastResort,
            ..DrainOptions::default()
        },
        checked_at: None,
        by: operator(),
    }
}

fn grant(cluster: Name, namespaces: &str) -> Command {
    Command::GrantCluster {
        cluster: parse(cluster),
        updates: vec![GrantUpdate::Namespaces([parse(namespaces)].into())],
        by: operator(),
    }
}

fn operator() -> Operator {
    Operator::from_certificate("simulation")
}
