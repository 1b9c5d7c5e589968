//! The properties hold for many seeds, runs are repeatable, and planted defects are found.

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use clap::ValueEnum;
use multi_cluster_e2e_sim::defects::Defect;
use multi_cluster_e2e_sim::invariants::Property;
use multi_cluster_e2e_sim::plan::Plan;
use multi_cluster_e2e_sim::run::Report;

/// Seeds that must hold: a short form of `make sim`, which runs 1,000 with an optimized program.
/// Here a seed takes 4 CPU seconds.
const SEEDS: u64 = 40;
/// Seeds within which each planted defect must be found.
const DEFECT_SEEDS: u64 = 200;

fn simulate(arguments: &[&str]) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_isthmus-sim"))
        .args(arguments)
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

fn run(seed: u64, defect: Option<Defect>) -> Option<Report> {
    let seed = seed.to_string();
    let defect = defect.map(Defect::name);
    let mut arguments = vec!["--json", "--seed", &seed];
    arguments.extend(defect.iter().flat_map(|name| ["--defect", name]));
    let (_, output) = simulate(&arguments);
    serde_json::from_str(&output).ok()
}

#[test]
fn all_properties_hold_for_every_seed() {
    let mut distances = (0..SEEDS).filter_map(|seed| Plan::of(seed).distance);
    assert!(
        distances.any(|distance| distance.round_trip.as_millis() == 400 && distance.lost == 30)
    );
    let (passed, output) = simulate(&["--seeds", &SEEDS.to_string()]);
    assert!(passed, "{output}");
    assert!(output.contains("all properties held"), "{output}");
}

/// In these runs, the two remaining servers are distant, and their logs differ.
#[test]
fn servers_elect_a_leader_after_one_has_lost_its_disk() {
    for seed in ["82", "290"] {
        let (passed, output) = simulate(&["--seed", seed]);
        assert!(passed, "{output}");
    }
}

#[test]
fn runs_of_a_seed_are_identical() {
    let mut traces = Vec::new();
    for seed in 0..4 {
        let first = run(seed, None).unwrap();
        let second = run(seed, None).unwrap();
        assert!(first.events > 100, "seed {seed}: {} events", first.events);
        assert_eq!(
            (first.trace, first.events),
            (second.trace, second.events),
            "seed {seed}"
        );

        traces.push(first.trace);
    }

    traces.sort_unstable();
    traces.dedup();
    assert_eq!(traces.len(), 4, "some seeds have identical runs");
}

/// The properties that a defect can violate. openraft panics when a log is shorter than it was, so
/// lost entries can also appear as [`Property::NoFailure`].
fn violated_by(defect: Defect) -> &'static [Property] {
    match defect {
        Defect::LeaderAcknowledgesEarly
        | Defect::FollowerAcknowledgesEarly
        | Defect::LostDataTakesPart => &[
            Property::OneLog,
            Property::Acknowledged,
            Property::NoFailure,
        ],
        Defect::VoteNotWritten => &[
            Property::OneLog,
            Property::Acknowledged,
            Property::Restarts,
            Property::NoFailure,
        ],
        Defect::NoFencing => &[Property::Fencing],
        Defect::VipGivenAgain => &[Property::Vips, Property::Catalog],
        Defect::ChangeForgotten => &[Property::Views],
        Defect::NoScope => &[Property::Scope],
    }
}

/// A seed that finds the defect, where the search starts. If a change of the servers alters the
/// runs, a later seed finds it.
const fn first_seed(defect: Defect) -> u64 {
    match defect {
        Defect::LeaderAcknowledgesEarly => 4,
        Defect::VoteNotWritten => 6,
        Defect::LostDataTakesPart => 2,
        Defect::NoFencing | Defect::VipGivenAgain => 3,
        _ => 0,
    }
}

fn find(defect: Defect) {
    let first = first_seed(defect);
    let found = (first..first + DEFECT_SEEDS).find_map(|seed| {
        let violation = run(seed, Some(defect))?.violation?;
        if violated_by(defect).contains(&violation.property) {
            Some((seed, violation))
        } else {
            None
        }
    });

    let (seed, violation) =
        found.unwrap_or_else(|| panic!("{DEFECT_SEEDS} seeds did not find {defect:?}"));
    println!("{}: seed {seed}, {violation}", defect.name());
}

#[test]
fn simulation_finds_every_planted_defect() {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(defect) = Defect::value_variants().get(next.fetch_add(1, Ordering::Relaxed))
        {
            find(*defect);
        }
    };

    std::thread::scope(|scope| {
        scope.spawn(work);
        work();
    });
}
