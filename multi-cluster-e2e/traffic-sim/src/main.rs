//! `isthmus-traffic-sim`: runs the decisions of the agents under random commands, pod changes and
//! faults, and compares the destination of each request with a model.
//!
//! Reading order: `world` (what is true) → `steps` (what changes it) → `model` (where a request may
//! go) → `clusterset`, `servers` and `agent` (the real code) → `run` (the comparison).

mod agent;
mod clusterset;
mod model;
mod run;
mod servers;
mod steps;
mod workload;
mod world;

use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;

use self::run::{DAYS, Run};

/// Simulates days of rollouts, promotions, drains and faults, and checks where requests go.
///
/// Examples:
///   isthmus-traffic-sim --seeds 2000    run the first 2,000 seeds
///   isthmus-traffic-sim --seed 17       repeat one seed, and print its steps
#[derive(Debug, Parser)]
#[command(name = "isthmus-traffic-sim", version, verbatim_doc_comment)]
struct Arguments {
    /// Run a single seed, and print its steps.
    #[arg(long, conflicts_with_all = ["seeds", "first"])]
    seed: Option<u64>,
    /// Run this many seeds. Prints the steps of the first seed that fails.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// The first of these seeds.
    #[arg(long, default_value_t = 0)]
    first: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let first = arguments.seed.unwrap_or(arguments.first);
    let count = arguments.seed.map_or(arguments.seeds, |_| 1);

    let started = Instant::now();
    let mut failures = 0;
    let mut requests = 0;
    for seed in first..first.saturating_add(count) {
        let mut run = Run::new(seed);
        let result = run.execute();
        requests += run.requests;

        if arguments.seed.is_some() || (result.is_err() && failures == 0) {
            println!("{}", run.log.join("\n"));
        }
        if let Err(violation) = result {
            println!("VIOLATION --seed {seed}: {violation:#}");
            failures += 1;
        }
    }

    println!(
        "{failures} of {count} seeds failed: {DAYS} days each, {requests} requests, {:.0} s",
        started.elapsed().as_secs_f64()
    );
    if failures == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each has found a fault. A change of the steps gives them other days.
    const REGRESSION_SEEDS: [u64; 2] = [20, 23];

    #[test]
    fn requests_go_where_the_model_allows() {
        for seed in (0..20).chain(REGRESSION_SEEDS) {
            let mut run = Run::new(seed);
            if let Err(violation) = run.execute() {
                panic!("{}\nseed {seed}: {violation:#}", run.log.join("\n"));
            }
        }
    }
}
