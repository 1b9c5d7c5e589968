//! Runs many seeds, each in its own process, and sums up their reports.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use multi_cluster_e2e_sim::defects::Defect;
use multi_cluster_e2e_sim::invariants::{Property, Violation};
use multi_cluster_e2e_sim::run::{ReplayCommand, Report, RunOptions};

/// Number of seeds between two progress messages.
const PROGRESS_EVERY: u64 = 500;

/// The sums over all reports.
#[derive(Debug, Default)]
struct Summary {
    seeds: u64,
    virtual_time: Duration,
    longest_heal: Duration,
    events: u64,
    entries: u64,
    acknowledged: u64,
    views: u64,
    elections: u64,
    lost_writes: u64,
    messages: (u64, u64, u64),
    faults: BTreeMap<String, u64>,
    violations: BTreeMap<Property, u64>,
}

/// Runs `count` seeds from `first` on, `jobs` in parallel. Returns whether all properties held.
pub(crate) fn run(
    first: u64,
    count: u64,
    jobs: usize,
    defect: Option<Defect>,
) -> anyhow::Result<bool> {
    let next = AtomicU64::new(first);
    let summary = Mutex::new(Summary::default());
    let started = Instant::now();
    let program = std::env::current_exe()?;

    let work = || -> anyhow::Result<()> {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first.saturating_add(count) {
                return Ok(());
            }

            let report = run_process(&program, seed, defect)?;
            let mut summary = summary.lock().unwrap_or_else(PoisonError::into_inner);
            summary.add(
                &report,
                RunOptions {
                    seed,
                    defect,
                    verbose: false,
                },
            );

            if summary.seeds.is_multiple_of(PROGRESS_EVERY) {
                println!(
                    "{} of {count} seeds, {:.0} s",
                    summary.seeds,
                    started.elapsed().as_secs_f64()
                );
            }
        }
    };

    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..jobs.max(1)).map(|_| scope.spawn(work)).collect();
        workers
            .into_iter()
            .try_for_each(|worker| match worker.join() {
                Ok(done) => done,
                Err(_) => Err(anyhow::anyhow!("a worker panicked")),
            })
    })?;

    let summary = summary.into_inner().unwrap_or_else(PoisonError::into_inner);
    summary.print(started.elapsed());
    Ok(summary.violations.is_empty())
}

/// Runs one seed in a new process. A process that ends without a report counts as a violation.
fn run_process(program: &Path, seed: u64, defect: Option<Defect>) -> anyhow::Result<Report> {
    let mut command = Command::new(program);
    command
        .args(["--json", "--seed", &seed.to_string()])
        .stdin(Stdio::null());

    if let Some(defect) = defect {
        command.args(["--defect", &defect.name()]);
    }

    let output = command.output()?;
    Ok(serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let what = format!(
            "the process ended with {}: {}",
            output.status,
            stderr.trim()
        );

        Report {
            seed,
            violation: Some(Violation::of(Property::NoFailure, what)),
            ..Report::default()
        }
    }))
}

impl Summary {
    fn add(&mut self, report: &Report, options: RunOptions) {
        self.seeds += 1;
        self.virtual_time += report.lasted;
        self.longest_heal = self.longest_heal.max(report.healed);
        self.events += report.events;
        self.entries += report.entries;
        self.acknowledged += report.acknowledged;
        self.views += report.views;
        self.elections += report.elections;
        self.lost_writes += report.lost_writes;

        let (sent, lost, repeated) = self.messages;
        let more = report.messages;
        self.messages = (sent + more.0, lost + more.1, repeated + more.2);
        for (fault, count) in &report.faults {
            *self.faults.entry(fault.clone()).or_default() += count;
        }

        if let Some(violation) = &report.violation {
            *self.violations.entry(violation.property).or_default() += 1;
            println!("{}    # {violation}", ReplayCommand(options));
        }
    }

    fn print(&self, took: Duration) {
        let (sent, lost, repeated) = self.messages;
        let faults: Vec<String> = self
            .faults
            .iter()
            .map(|(fault, count)| format!("{fault} {count}"))
            .collect();

        println!(
            "{} seeds: {:.1} h of virtual time in {:.0} s",
            self.seeds,
            self.virtual_time.as_secs_f64() / 3_600.0,
            took.as_secs_f64()
        );

        println!(
            "{} log entries, {} acknowledged; {} views; {} elections; {} events",
            self.entries, self.acknowledged, self.views, self.elections, self.events
        );

        println!("messages between servers: {sent} sent, {lost} lost, {repeated} repeated");
        println!("writes lost in crashes: {}", self.lost_writes);
        println!("faults: {}", faults.join(", "));
        println!(
            "longest time until all agreed: {:.1} s",
            self.longest_heal.as_secs_f64()
        );

        if self.violations.is_empty() {
            println!("all properties held");
        }

        for (property, count) in &self.violations {
            println!("VIOLATION {}: {count} seeds", property.name());
        }
    }
}
