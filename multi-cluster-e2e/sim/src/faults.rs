//! Injects the planned faults and ends each after its duration.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until};

use crate::environment::disk::Speed;
use crate::environment::network::{Host, LinkConditions};
use crate::invariants::Violation;
use crate::plan::Fault;
use crate::simulation::Simulation;

/// Injects all `faults` at their times. Returns after `ends`, even if some faults still last.
///
/// # Errors
/// When a server does not restart.
pub async fn inject_all(
    simulation: &Simulation,
    faults: &[(Duration, Fault)],
    ends: Duration,
) -> Result<(), Violation> {
    let started = Instant::now();
    let mut running: FuturesUnordered<_> = faults
        .iter()
        .map(|(at, fault)| async move {
            sleep_until(started + *at).await;
            simulation.oracle.note(format!("fault: {fault:?}"));
            inject(simulation, fault).await
        })
        .collect();

    let end = sleep_until(started + ends);
    tokio::pin!(end);

    loop {
        tokio::select! {
            biased;
            () = &mut end => return Ok(()),
            Some(done) = running.next() => done?,
        }
    }
}

async fn inject(simulation: &Simulation, fault: &Fault) -> Result<(), Violation> {
    match *fault {
        Fault::Crash { server, down } => {
            let server = simulation.members.nth(server);
            simulation.crash(server).await;
            simulation.start_after(server, down).await?;
        }
        Fault::CrashLeader { down } => {
            if let Some(leader) = simulation.leader() {
                simulation.crash(leader).await;
                simulation.start_after(leader, down).await?;
            }
        }
        Fault::CrashAll { down } => {
            for server in 0..simulation.server_count() {
                simulation.crash(server).await;
            }
            sleep(down).await;
            for server in 0..simulation.server_count() {
                simulation.start(server).await?;
            }
        }
        Fault::UnflushedLeader { lasts, down } => {
            crash_unflushed_leader(simulation, lasts, down).await?
        }
        Fault::Partition {
            servers,
            clusters,
            lasts,
        } => {
            let (near, far): (Vec<Host>, Vec<Host>) = hosts(simulation)
                .into_iter()
                .partition(|host| is_near(*host, servers, clusters));
            let pairs: Vec<(Host, Host)> = near
                .iter()
                .flat_map(|near| far.iter().map(|far| (*near, *far)))
                .collect();

            for (near, far) in &pairs {
                simulation.network.cut(*near, *far);
                simulation.network.cut(*far, *near);
            }

            sleep(lasts).await;
            for (near, far) in pairs {
                simulation.network.restore(near, far);
                simulation.network.restore(far, near);
            }
        }
        Fault::OneWay { from, to, lasts } => {
            let from = server(simulation.members.nth(from));
            let to = server(simulation.members.nth(to));
            simulation.network.cut(from, to);
            sleep(lasts).await;
            simulation.network.restore(from, to);
        }
        Fault::Storm {
            lost,
            repeated,
            slow,
            lasts,
        } => {
            simulation.network.set_conditions(LinkConditions {
                lost,
                repeated,
                delay: (50, slow * 1_000),
            });
            sleep(lasts).await;
            simulation.network.set_conditions(LinkConditions::HEALTHY);
        }
        Fault::SlowDisk { server, lasts } => {
            let server = simulation.members.nth(server);
            simulation.set_speed(server, Speed::SLOW);
            sleep(lasts).await;
            simulation.set_speed(server, Speed::FAST);
        }
        Fault::FullDisk { server, lasts } => {
            let server = simulation.members.nth(server);
            simulation.set_full(server, true);
            sleep(lasts).await;
            simulation.set_full(server, false);
        }
        Fault::ClockJump { server, millis } => {
            simulation
                .jump_clock(simulation.members.nth(server), millis)
                .await;
        }
        Fault::Members(ref change) => simulation.members.request(change.clone()),
        Fault::SecondAgent { cluster } => simulation.start_agent(cluster, None),
        Fault::AgentKilled { cluster } => simulation.restart_agent(cluster),
    }

    Ok(())
}

/// Crashes a leader whose last entries are not flushed, and restarts it together with a minority
/// that lacks them.
async fn crash_unflushed_leader(
    simulation: &Simulation,
    lasts: Duration,
    down: Duration,
) -> Result<(), Violation> {
    let Some(leader) = simulation.leader() else {
        return Ok(());
    };

    let mut others = simulation.members.present();
    others.retain(|other| *other != leader);

    // Choose a different minority for each leader.
    let turn = leader % others.len().max(1);
    others.rotate_left(turn);

    let (minority, rest) = others.split_at(others.len() / 2);
    simulation.set_speed(leader, Speed::SLOW);
    for other in minority {
        simulation.network.cut(server(leader), server(*other));
    }

    sleep(lasts).await;
    simulation.crash(leader).await;
    for other in rest {
        simulation.crash(*other).await;
    }

    simulation.set_speed(leader, Speed::FAST);
    for other in minority {
        simulation.network.restore(server(leader), server(*other));
    }

    simulation.start(leader).await?;
    sleep(down).await;
    for other in rest {
        simulation.start(*other).await?;
    }

    Ok(())
}

fn server(number: usize) -> Host {
    Host::Server(number as u64 + 1)
}

fn hosts(simulation: &Simulation) -> Vec<Host> {
    let servers = (0..simulation.server_count()).map(server);
    servers
        .chain((0..simulation.clusters().len()).map(Host::Cluster))
        .collect()
}

fn is_near(host: Host, servers: u64, clusters: u64) -> bool {
    match host {
        Host::Server(id) => servers >> (id - 1) & 1 == 1,
        Host::Cluster(number) => clusters >> number & 1 == 1,
    }
}
