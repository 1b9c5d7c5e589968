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
mod limits;
mod mutated;
mod outputs;
mod render;
mod source;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use agent_policy::Semantics;
use agent_testkit::resources::parse;
use futures::{StreamExt, stream};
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

/// The text of a case's snapshot. `bases` has the outputs of all bases.
async fn snapshot(case: &str, bases: Arc<BTreeMap<String, Outputs>>) -> String {
    let own = outputs(case, Semantics::Isthmus).await;
    let text = match base_of(case) {
        Some(base) => print_changes(&bases[&base], &own),
        None => print_changes(&Outputs::new(), &own),
    };

    let istio = print_changes(&own, &outputs(case, Semantics::Istio).await);
    if istio.is_empty() {
        return text;
    }
    format!("{text}\n# With Istio's semantics\n{istio}")
}

/// `make check` waits for this test, so it uses all cores.
#[tokio::test(flavor = "multi_thread")]
async fn translation_matches_golden_files() {
    let mut bases = BTreeMap::new();
    for base in BTreeSet::from_iter(CASES.keys().filter_map(|case| base_of(case))) {
        let outputs = outputs(&base, Semantics::Isthmus).await;
        bases.insert(base, outputs);
    }
    let bases = Arc::new(bases);

    // Each running case has open sockets.
    let mut snapshots = stream::iter(CASES.keys())
        .map(|case| tokio::spawn(snapshot(case, Arc::clone(&bases))))
        .buffered(16);

    for case in CASES.keys() {
        let text = snapshots.next().await.unwrap().unwrap();
        let (directory, name) = case.split_once('/').unwrap_or(("", case));
        let directory = Path::new(DIRECTORY).join(directory);
        insta::with_settings!({ snapshot_path => directory, prepend_module_to_snapshot => false, omit_expression => true }, {
            insta::assert_snapshot!(name, text);
        });
    }
}
