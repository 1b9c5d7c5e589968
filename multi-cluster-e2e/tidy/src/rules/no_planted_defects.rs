//! Shipped programs contain no defects planted for tests. The simulation adds its defects from
//! outside, through `federation_raft::dependencies`.

use crate::Problem;
use crate::repository::TextFile;

/// The one place that may replace the state machine.
const SIMULATION: &str = "multi-cluster-e2e/sim/";
/// How a source hooks into the state machine. `concat!` keeps this file from matching.
const HOOK: &str = concat!("impl ApplyHooks", " for");

/// Manifests with Cargo features, and sources outside the simulation that hook into the state
/// machine.
///
/// Cargo builds a workspace with the features of all its crates. A feature that only a test enables
/// would therefore be in the shipped programs as well.
#[must_use]
pub fn problems(files: &[TextFile]) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in files {
        let is_manifest = file.path.ends_with("Cargo.toml");
        if is_manifest && file.text.lines().any(|line| line.trim() == "[features]") {
            let what = "has features, which Cargo enables in every program of the workspace; use a crate of its own";
            problems.push(Problem::new(&file.path, what));
        }

        if file.is_rust_source() && !file.path.starts_with(SIMULATION) && file.text.contains(HOOK) {
            let what = "hooks into the state machine; only the simulation may do that";
            problems.push(Problem::new(&file.path, what));
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_and_hooks_are_found() {
        let manifest = |text| TextFile::sample("federation/raft/Cargo.toml", text);
        assert_eq!(
            problems(&[manifest("[features]\nsimulation = []\n")]).len(),
            1
        );
        assert_eq!(
            problems(&[manifest(
                "[dependencies]\ntokio = { features = [\"rt\"] }\n"
            )]),
            []
        );

        assert_eq!(
            problems(&[TextFile::sample("federation/server/src/app.rs", HOOK)]).len(),
            1
        );
        assert_eq!(
            problems(&[TextFile::sample(
                "multi-cluster-e2e/sim/src/oracle.rs",
                HOOK
            )]),
            []
        );
    }
}
