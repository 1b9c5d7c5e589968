//! The last part of some runs: all servers lose their data, or go back to an old copy of it.

use std::time::Duration;

use tokio::time::sleep;

use crate::environment::network::Host;
use crate::invariants::{Violation, one_history};
use crate::plan::Plan;
use crate::run::converge;
use crate::simulation::Simulation;
use crate::workload;

/// Long enough for each agent to try each server several times.
const OBSERVATION: Duration = Duration::from_secs(30);

/// What happens to the disks of all servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disaster {
    /// They are empty.
    DataLost,
    /// They are restored from volume snapshots.
    RolledBack,
}

impl Disaster {
    /// The name in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::DataLost => "all-data-lost",
            Self::RolledBack => "volume-snapshot",
        }
    }

    /// Call it while all servers and agents agree.
    ///
    /// # Errors
    /// When a server does not start, or the agents do not follow servers that were rolled back.
    pub async fn strike(self, simulation: &Simulation, plan: &Plan) -> Result<(), Violation> {
        match self {
            Self::DataLost => lose_data(simulation).await,
            Self::RolledBack => roll_back(simulation, plan).await,
        }
    }
}

async fn lose_data(simulation: &Simulation) -> Result<(), Violation> {
    for server in 0..simulation.server_count() {
        simulation.lose_disk(server).await;
    }
    one_history::fork(simulation, Disaster::DataLost);
    start_servers(simulation).await?;

    sleep(OBSERVATION).await;
    Ok(())
}

async fn roll_back(simulation: &Simulation, plan: &Plan) -> Result<(), Violation> {
    converge(simulation, plan.bound()).await?;

    crash_servers(simulation).await;
    let images = simulation.copy_disks();
    start_servers(simulation).await?;

    tokio::select! {
        () = sleep(simulation.random.millis(5_000, 10_000)) => {}
        _ = workload::change_exports(simulation, plan.pace) => {}
        _ = workload::steer_traffic(simulation) => {}
    }
    converge(simulation, plan.bound()).await?;

    crash_servers(simulation).await;
    simulation.restore_disks(images);
    one_history::fork(simulation, Disaster::RolledBack);

    // Meanwhile, other changes can take the servers past the revision of the agents.
    set_agent_links(simulation, false);
    start_servers(simulation).await?;
    tokio::select! {
        () = sleep(simulation.random.millis(1, 60_000)) => {}
        _ = workload::create_tokens(simulation) => {}
    }
    set_agent_links(simulation, true);

    converge(simulation, plan.bound()).await
}

async fn crash_servers(simulation: &Simulation) {
    for server in 0..simulation.server_count() {
        simulation.crash(server).await;
    }
}

async fn start_servers(simulation: &Simulation) -> Result<(), Violation> {
    for server in 0..simulation.server_count() {
        simulation.start(server).await?;
    }

    Ok(())
}

fn set_agent_links(simulation: &Simulation, are_up: bool) {
    for server in
        (0..simulation.server_count()).map(|number| Host::Server(simulation.server_id(number).0))
    {
        for cluster in (0..simulation.clusters().len()).map(Host::Cluster) {
            if are_up {
                simulation.network.restore(cluster, server);
            } else {
                simulation.network.cut(cluster, server);
            }
        }
    }
}
