//! `isthmus-sim`: runs the simulation from the command line. Each seed has its own process, so that no state of an
//! earlier run remains.

mod batch;

use std::process::ExitCode;

use clap::Parser;
use multi_cluster_e2e_sim::defects::Defect;
use multi_cluster_e2e_sim::run::{ReplayCommand, Report, RunOptions, run};

/// Simulates the servers and agents of a federation with faults, and checks their guarantees.
///
/// Examples:
///   isthmus-sim --seed 17               repeat one seed
///   isthmus-sim --seed 17 --verbose     and print all events
///   isthmus-sim --seeds 1000            run the first 1,000 seeds
///   isthmus-sim --seeds 50 --defect no-fencing
#[derive(Debug, Parser)]
#[command(name = "isthmus-sim", version, verbatim_doc_comment)]
struct Arguments {
    /// Run a single seed.
    #[arg(long, conflicts_with = "seeds", required_unless_present = "seeds")]
    seed: Option<u64>,
    /// Run this many seeds.
    #[arg(long)]
    seeds: Option<u64>,
    /// The first of these seeds.
    #[arg(long, default_value_t = 0)]
    first: u64,
    /// Number of parallel processes.
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// Plant a defect. The run should then report a violation.
    #[arg(long, alias = "bug")]
    defect: Option<Defect>,
    /// Print every event.
    #[arg(long, alias = "aloud")]
    verbose: bool,
    /// Print log messages of this level and above.
    #[arg(long)]
    log: Option<tracing_subscriber::filter::LevelFilter>,
    /// Print the report as one line of JSON.
    #[arg(long)]
    json: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = Arguments::parse();
    if let Some(level) = arguments.log {
        tracing_subscriber::fmt()
            .with_max_level(level)
            .with_writer(std::io::stderr)
            .init();
    }

    let defect = arguments.defect;
    let passed = match (arguments.seed, arguments.seeds) {
        (Some(seed), _) => {
            let options = RunOptions {
                seed,
                defect,
                verbose: arguments.verbose,
            };

            let report = run(options)?;
            if arguments.json {
                println!("{}", serde_json::to_string(&report)?);
            } else {
                print(options, &report);
            }

            report.violation.is_none()
        }
        (None, seeds) => batch::run(
            arguments.first,
            seeds.unwrap_or_default(),
            arguments.jobs,
            defect,
        )?,
    };

    Ok(if passed {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn print(options: RunOptions, report: &Report) {
    for event in &report.last {
        println!("{event}");
    }

    println!(
        "seed {}: {} events, {:.1} s, {} entries, {} acknowledged, {} views, trace {:016x}",
        report.seed,
        report.events,
        report.lasted.as_secs_f64(),
        report.entries,
        report.acknowledged,
        report.views,
        report.trace
    );

    match &report.violation {
        Some(violation) => println!("VIOLATION {violation}\n{}", ReplayCommand(options)),
        None => println!(
            "all agreed {:.1} s after the last fault",
            report.healed.as_secs_f64()
        ),
    }
}
