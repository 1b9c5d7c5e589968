//! `isthmus-torture`: injects faults into real servers and checks what their clients received.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context;
use clap::{Parser, ValueEnum};
use multi_cluster_e2e_history::{Counts, History, check};
use multi_cluster_e2e_torture::federation::FederationSpec;
use multi_cluster_e2e_torture::outcome::{self, Options, Outcome};

/// Tests real federation servers: kills, freezes and partitions them at random while clients
/// publish and watch, and checks everything that the clients received.
#[derive(Debug, Parser)]
#[command(name = "isthmus-torture", version, after_help = EXAMPLES)]
struct Arguments {
    /// Number of rounds. Each has one to three faults.
    #[arg(long, default_value_t = 10)]
    rounds: u64,
    /// Seed of the faults [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// Number of servers.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(2..=9))]
    servers: u64,
    /// Number of clusters that publish and watch.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=64))]
    clusters: u16,
    /// Number of services that each cluster exports.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=64))]
    services: u16,
    /// Where to write the history if a check fails [default: torture-SEED.jsonl]
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
    /// Only check a history file from an earlier run.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["rounds", "seed", "history"])]
    check: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: Output,
}

const EXAMPLES: &str = "\
Examples:
  isthmus-torture --rounds 100                 100 rounds on three servers
  isthmus-torture --servers 5 --seed 7         the faults of seed 7 on five servers
  isthmus-torture --check torture-7.jsonl      check the history of a failed run again

Exit codes: 0 all checks passed; 1 a check failed or the run could not finish; 2 invalid command line.";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// Human-readable text.
    Table,
    /// One JSON object.
    Json,
}

#[tokio::main]
async fn main() -> ExitCode {
    match run(Arguments::parse()).await {
        Ok(code) => code,
        Err(error) => {
            eprintln!("isthmus-torture: {error:#}");
            ExitCode::from(1)
        }
    }
}

async fn run(arguments: Arguments) -> anyhow::Result<ExitCode> {
    if let Some(path) = &arguments.check {
        return check_file(path, arguments.output);
    }

    let seed = arguments
        .seed
        .unwrap_or_else(|| u64::from(rand::random::<u32>()));

    let federation = FederationSpec {
        servers: arguments.servers,
        clusters: usize::from(arguments.clusters),
        services: usize::from(arguments.services),
        ..FederationSpec::default()
    };

    let options = Options {
        rounds: arguments.rounds,
        seed,
        federation,
    };
    eprintln!("isthmus-torture: seed {seed}");

    let rounds = outcome::run(&options, |line| eprintln!("isthmus-torture: {line}"));
    let (outcome, history) = tokio::select! {
        done = rounds => done?,
        // The reaper stops the servers when this process exits.
        interrupted = tokio::signal::ctrl_c() => {
            interrupted?;
            anyhow::bail!("interrupted");
        }
    };

    if outcome.violations.is_empty() {
        print_outcome(&outcome, arguments.output)?;
        return Ok(ExitCode::SUCCESS);
    }

    let path = arguments
        .history
        .unwrap_or_else(|| PathBuf::from(format!("torture-{seed}.jsonl")));
    std::fs::write(&path, history.to_lines()?)
        .with_context(|| format!("cannot write {}", path.display()))?;
    print_outcome(&outcome, arguments.output)?;

    eprintln!(
        "isthmus-torture: a check failed; to repeat the faults: --seed {seed} --servers {} --rounds {}; to check the history again: --check {}",
        outcome.servers,
        outcome.rounds,
        path.display()
    );
    Ok(ExitCode::from(1))
}

fn check_file(path: &Path, output: Output) -> anyhow::Result<ExitCode> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let report = check(&History::from_lines(&text)?);
    let violations: Vec<String> = report.violations.iter().map(ToString::to_string).collect();

    match output {
        Output::Json => {
            println!(
                "{}",
                serde_json::json!({ "counts": report.counts, "violations": violations })
            );
        }
        Output::Table => print_table(&[], &report.counts, &violations),
    }

    Ok(if violations.is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(1)
    })
}

fn print_outcome(outcome: &Outcome, output: Output) -> anyhow::Result<()> {
    match output {
        Output::Json => println!("{}", serde_json::to_string(outcome)?),
        Output::Table => {
            let mut rows = vec![("rounds".to_owned(), outcome.rounds)];
            for (kind, count) in &outcome.faults {
                let kind = serde_json::to_value(kind)?;
                rows.push((
                    format!("faults: {}", kind.as_str().unwrap_or_default()),
                    *count,
                ));
            }

            rows.push((
                "longest time between writes, ms".to_owned(),
                outcome.longest_write_gap_millis,
            ));
            print_table(&rows, &outcome.counts, &outcome.violations);
        }
    }

    Ok(())
}

fn print_table(rows: &[(String, u64)], counts: &Counts, violations: &[String]) {
    for (name, value) in rows {
        println!("{name:<36}{value:>12}");
    }

    let counts = [
        ("writes proposed", counts.proposed),
        ("writes acknowledged", counts.acknowledged),
        ("watch events", counts.watch_events),
        ("views compared", counts.points),
        ("snapshots sent", counts.snapshots),
        ("violations", violations.len()),
    ];

    for (name, value) in counts {
        println!("{name:<36}{value:>12}");
    }

    for violation in violations {
        println!("{violation}");
    }
}
