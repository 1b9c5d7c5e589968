//! Runs one seed: starts all servers and agents, injects the faults, ends them, and waits until all
//! agree.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use federation_model::Revision;
use nix::sys::resource::{Resource, setrlimit};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::certificates::Certificates;
use crate::defects::Defect;
use crate::determinism;
use crate::disaster::Disaster;
use crate::faults;
use crate::invariants::{Property, Violation, stable};
use crate::members::{self, SPARES};
use crate::oracle::Oracle;
use crate::plan::Plan;
use crate::random::Random;
use crate::simulation::Simulation;
use crate::trace::Trace;
use crate::workload;

/// Interval between two checks whether all servers and agents agree.
const CONVERGENCE_INTERVAL: Duration = Duration::from_millis(100);
/// CPU seconds that one seed may use. Most use less than one.
const CPU_LIMIT_SECONDS: u64 = 60;
/// Real time that one seed may take, in seconds. It ends runs that are stuck without using the CPU.
const TIME_LIMIT_SECONDS: std::ffi::c_uint = 600;

/// What to run.
#[derive(Debug, Clone, Copy)]
pub struct RunOptions {
    /// Determines the whole run.
    pub seed: u64,
    /// A defect to plant.
    pub defect: Option<Defect>,
    /// Whether to print every event.
    pub verbose: bool,
}

/// The result of a run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Report {
    pub seed: u64,
    /// Hash of all events. Equal runs have equal hashes.
    pub trace: u64,
    /// Number of events.
    pub events: u64,
    /// Virtual duration of the run.
    pub lasted: Duration,
    /// Virtual time from the end of all faults until all servers and agents agreed.
    pub healed: Duration,
    /// Log entries.
    pub entries: u64,
    /// Acknowledged log entries.
    pub acknowledged: u64,
    /// Views that agents received.
    pub views: u64,
    /// Terms with a leader.
    pub elections: u64,
    /// Unflushed writes that crashes removed.
    pub lost_writes: u64,
    /// Messages between servers: sent, lost, repeated.
    pub messages: (u64, u64, u64),
    /// Number of faults by name.
    pub faults: BTreeMap<String, u64>,
    /// The first violated property, if any.
    pub violation: Option<Violation>,
    /// The last events before the violation.
    pub last: Vec<String>,
}

/// Runs one seed. Works only once per process, because it replaces the random numbers and the date
/// of the process.
///
/// # Errors
/// When the certificates or the runtime cannot be created.
pub fn run(options: RunOptions) -> anyhow::Result<Report> {
    // These limits kill a run that does not end. The parent process reports that as a violation.
    setrlimit(Resource::RLIMIT_CPU, CPU_LIMIT_SECONDS, CPU_LIMIT_SECONDS)?;
    nix::unistd::alarm::set(TIME_LIMIT_SECONDS);
    determinism::enable(options.seed);
    let plan = Plan::of(options.seed);
    let clusters = plan.clusters;

    // Key generation uses an unknown number of random values, so it has a thread of its own, and
    // the seed is set again.
    let issued =
        std::thread::spawn(move || Certificates::issue(plan.servers + SPARES, clusters)).join();
    let certificates = issued.map_err(|_| anyhow::anyhow!("issuing certificates panicked"))??;
    determinism::enable(options.seed);

    let simulated = std::thread::Builder::new()
        .stack_size(16 << 20)
        .spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()?;
            let report = runtime.block_on(simulate(options, plan, certificates));
            // The remaining tasks end with the process.
            runtime.shutdown_background();
            anyhow::Ok(report)
        })?;

    simulated
        .join()
        .map_err(|_| anyhow::anyhow!("the simulation panicked"))?
}

async fn simulate(options: RunOptions, plan: Plan, certificates: Certificates) -> Report {
    let started = Instant::now();
    let oracle = Oracle::new(Trace::new(options.verbose));
    let random = Random::from_seed(options.seed);
    let simulation = Simulation::new(&plan, certificates, random, oracle.clone(), options.defect);
    let mut healed = Duration::ZERO;

    let scenario = async {
        simulation.start_all().await?;

        if let Some(distance) = plan.distance {
            if plan.delay_jumps {
                first_commit(&simulation, plan.bound()).await?;
            }

            simulation
                .oracle
                .note(format!("links become long: {distance:?}"));
            simulation.network.set_distance(distance);
            first_commit(&simulation, plan.bound()).await?;
            stable::check(&simulation).await?;
        }

        let load = async {
            tokio::select! {
                never = workload::change_exports(&simulation, plan.pace) => never,
                never = workload::create_tokens(&simulation) => never,
                never = workload::steer_traffic(&simulation) => never,
            }
        };

        tokio::select! {
            biased;
            _ = load => {}
            injected = faults::inject_all(&simulation, &plan.faults, plan.ends) => injected?,
        }

        let faults_ended = Instant::now();
        simulation.heal().await?;
        converge(&simulation, plan.bound()).await?;
        healed = faults_ended.elapsed();
        simulation.check_acknowledged()?;

        match plan.disaster {
            Some(disaster) => disaster.strike(&simulation, &plan).await,
            None => Ok(()),
        }
    };

    let mut panicked = first_panic();

    let violation = tokio::select! {
        biased;
        Ok(message) = panicked.wait_for(|message| !message.is_empty()) => {
            Some(Violation::of(Property::NoFailure, message.clone()))
        }
        violation = oracle.violation() => Some(violation),
        finished = scenario => finished.err(),
        changed = members::operator(&simulation) => changed.err(),
    };

    let history = oracle.history();
    let messages = simulation.network.counts();

    Report {
        seed: options.seed,
        trace: history.trace.hash(),
        events: history.trace.events(),
        lasted: started.elapsed(),
        healed,
        entries: history.log.len() as u64,
        acknowledged: history.acknowledged.len() as u64,
        views: history.views,
        elections: history.leaders.len() as u64,
        lost_writes: simulation.lost_writes(),
        messages: (messages.sent, messages.lost, messages.repeated),
        faults: plan
            .faults
            .iter()
            .map(|(_, fault)| fault.name())
            .chain(plan.disaster.map(Disaster::name))
            .fold(BTreeMap::new(), |mut counts, name| {
                *counts.entry(name.to_owned()).or_default() += 1;
                counts
            }),
        last: violation
            .iter()
            .flat_map(|_| history.trace.last().map(str::to_owned))
            .collect(),
        violation,
    }
}

/// Waits until all servers have applied an entry of a leader, for at most `bound`.
async fn first_commit(simulation: &Simulation, bound: Duration) -> Result<(), Violation> {
    let nodes: Vec<_> = simulation.nodes().values().cloned().collect();
    for node in nodes {
        if !node.wait_applied(Revision(1), bound).await {
            return Err(Violation::of(
                Property::Stable,
                format!("server {} applies no entry", node.id()),
            ));
        }
    }

    Ok(())
}

/// Waits until all servers and agents agree, for at most `bound`.
pub(crate) async fn converge(simulation: &Simulation, bound: Duration) -> Result<(), Violation> {
    let mut difference = String::new();
    let converged = tokio::time::timeout(bound, async {
        while let Some(found) = simulation.difference() {
            difference = found;
            tokio::time::sleep(CONVERGENCE_INTERVAL).await;
        }
    });
    if converged.await.is_ok() {
        return Ok(());
    }

    Err(Violation::of(
        Property::Converges,
        format!("still different after {bound:?}: {difference}"),
    ))
}

/// Receives the message of the first panic in any task. Empty until then.
fn first_panic() -> watch::Receiver<String> {
    let (sender, receiver) = watch::channel(String::new());
    std::panic::set_hook(Box::new(move |panic| {
        sender.send_if_modified(|first| {
            let unset = first.is_empty();
            if unset {
                *first = panic.to_string();
            }
            unset
        });
    }));

    receiver
}

/// Displays the command that repeats a run.
#[derive(Debug, Clone, Copy)]
pub struct ReplayCommand(pub RunOptions);

impl fmt::Display for ReplayCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "isthmus-sim --seed {}", self.0.seed)?;
        match self.0.defect {
            Some(defect) => write!(f, " --defect {}", defect.name()),
            None => Ok(()),
        }
    }
}
