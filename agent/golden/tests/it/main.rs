//! Golden files: from the resources of two clusters to everything that the agent of one derives
//! from them.
//!
//! Each YAML file in `cases` is added to the `base.yaml` files above it. Its snapshot has
//! the outputs that it changes, and then those that differ with Istio's semantics.
//! `INSTA_UPDATE=always` records the snapshots again.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed helper is a failed test"
)]

mod acceptance;
mod agent;
mod diagnostics;
mod difference;
mod generated;
mod incremental;
mod mutated;
mod outputs;
mod render;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use agent_policy::Semantics;
use agent_testkit::resources::parse;
use serde_json::Value;

use self::difference::print_changes;
use self::outputs::{Outputs, outputs};

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/cases");

/// The resources of each file, by a name such as `sidecar/canary`.
static CASES: LazyLock<BTreeMap<String, Vec<Value>>> =
    LazyLock::new(|| read_cases(Path::new(DIRECTORY)));

fn read_cases(directory: &Path) -> BTreeMap<String, Vec<Value>> {
    let mut cases = BTreeMap::new();
    for path in fs::read_dir(directory)
        .unwrap()
        .map(|file| file.unwrap().path())
    {
        if path.is_dir() {
            cases.extend(read_cases(&path));
        } else if let Some(name) = path
            .strip_prefix(DIRECTORY)
            .unwrap()
            .to_str()
            .unwrap()
            .strip_suffix(".yaml")
        {
            cases.insert(name.to_owned(), parse(&fs::read_to_string(&path).unwrap()));
        }
    }

    cases
}

/// The case that another one is added to.
fn base_of(case: &str) -> Option<String> {
    let (directory, _) = case.split_once('/')?;
    let base = format!("{directory}/base");
    Some(if base != case && CASES.contains_key(&base) {
        base
    } else {
        "base".to_owned()
    })
}

/// The resources of a case and of its bases.
fn resources(case: &str) -> Vec<Value> {
    let inherited = base_of(case)
        .map(|base| resources(&base))
        .unwrap_or_default();
    [inherited, CASES[case].clone()].concat()
}

#[tokio::test]
async fn translation_matches_golden_files() {
    let mut all = BTreeMap::new();
    for case in CASES.keys() {
        all.insert(case, outputs(case, Semantics::Isthmus).await);
    }

    for (case, own) in &all {
        let base = base_of(case).map_or_else(Outputs::new, |base| all[&base].clone());
        let mut text = print_changes(&base, own);
        let istio = print_changes(own, &outputs(case, Semantics::Istio).await);
        if !istio.is_empty() {
            text = format!("{text}\n# With Istio's semantics\n{istio}");
        }

        let (directory, name) = case.split_once('/').unwrap_or(("", case));
        let directory = Path::new(DIRECTORY).join(directory);
        insta::with_settings!({ snapshot_path => directory, prepend_module_to_snapshot => false, omit_expression => true }, {
            insta::assert_snapshot!(name, text);
        });
    }
}
