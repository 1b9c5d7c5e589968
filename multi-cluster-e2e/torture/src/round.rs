//! Runs one round: injects the faults, waits until the federation has settled, and checks the whole
//! history.

use std::time::Duration;

use multi_cluster_e2e_history::{Report, check};
use tokio::time::{Instant, sleep_until};

use crate::fault::{CutDirection, Fault, ScheduledFault, Traffic};
use crate::federation::Federation;
use crate::network::Peer;

/// The start or end of a fault.
#[derive(Debug, Clone)]
enum Step {
    Start(Fault),
    End(Fault),
}

/// Injects the faults while clients write and watch, waits until everything has settled, and checks
/// the history.
///
/// # Errors
/// If a server exits unexpectedly, or the federation does not settle.
pub async fn run(
    federation: &mut Federation,
    number: u64,
    faults: &[ScheduledFault],
) -> anyhow::Result<Report> {
    federation.resume_writes();
    let started = Instant::now();

    for (offset, step) in steps(faults) {
        sleep_until(started + offset).await;
        federation.recorder.note(match &step {
            Step::Start(fault) => format!("round {number}: {fault}"),
            Step::End(fault) => format!("round {number}: end of: {fault}"),
        });

        match step {
            Step::Start(fault) => start(federation, fault).await?,
            Step::End(fault) => end(federation, fault).await?,
        }
    }

    federation.settle().await?;
    let history = federation.recorder.history();

    // The check takes longer with each round, and must not block the clients' tasks.
    Ok(tokio::task::spawn_blocking(move || check(&history)).await?)
}

fn steps(faults: &[ScheduledFault]) -> Vec<(Duration, Step)> {
    let start_and_end = |scheduled: &ScheduledFault| {
        let ScheduledFault {
            start,
            duration,
            fault,
        } = scheduled.clone();

        [
            (start, Step::Start(fault.clone())),
            (start + duration, Step::End(fault)),
        ]
    };

    let mut steps: Vec<_> = faults.iter().flat_map(start_and_end).collect();
    steps.sort_by_key(|(at, _)| *at);
    steps
}

async fn start(federation: &mut Federation, fault: Fault) -> anyhow::Result<()> {
    match fault {
        Fault::Kill(servers) => {
            for server in servers {
                federation.servers.kill(server).await?;
            }
        }
        Fault::Restart(server) => {
            // A server that another fault has frozen does not handle SIGTERM.
            federation.servers.resume(server).await?;
            federation.servers.stop(server).await?;
            federation.servers.start(server)?;
        }
        Fault::Pause(servers) => {
            for server in servers {
                federation.servers.pause(server).await?;
            }
        }
        Fault::Split {
            minority,
            traffic,
            direction,
        } => split(federation, &minority, traffic, direction),
        Fault::CutClients { server, traffic } => federation.set_client_traffic(server, traffic),
        Fault::KillAgent(agent) => federation.replace_agent(agent).await?,
    }

    Ok(())
}

async fn end(federation: &mut Federation, fault: Fault) -> anyhow::Result<()> {
    match fault {
        // After all servers were killed, only what a majority has on disk still exists.
        Fault::Kill(servers) if servers.len() == federation.servers.ids().len() => {
            federation.verify_servers().await?;
        }
        Fault::Kill(servers) => servers
            .into_iter()
            .try_for_each(|server| federation.servers.start(server))?,
        Fault::Pause(servers) => {
            for server in servers {
                federation.servers.resume(server).await?;
            }
        }
        Fault::Split { minority, .. } => {
            split(federation, &minority, Traffic::Open, CutDirection::Both)
        }
        Fault::CutClients { server, .. } => federation.set_client_traffic(server, Traffic::Open),
        Fault::Restart(_) | Fault::KillAgent(_) => {}
    }

    Ok(())
}

fn split(
    federation: &Federation,
    minority: &std::collections::BTreeSet<u64>,
    traffic: Traffic,
    direction: CutDirection,
) {
    for server in federation
        .servers
        .ids()
        .into_iter()
        .filter(|server| !minority.contains(server))
    {
        for cut in minority {
            let cut = Peer::Server(*cut);
            let other = Peer::Server(server);
            if direction != CutDirection::Incoming {
                federation.network.set(&cut, &other, traffic.into());
            }
            if direction != CutDirection::Outgoing {
                federation.network.set(&other, &cut, traffic.into());
            }
        }
    }
}
