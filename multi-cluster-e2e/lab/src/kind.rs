//! `isthmus-lab kind-check`: runs the tests of `multi-cluster-e2e/pods` that need only the sample
//! application, in a running kind lab.

use std::path::Path;

use anyhow::{Context, ensure};
use tokio::process::Command;

use crate::check::StepResult;

/// The name of each step, and its tests.
const STEPS: [(&str, &str); 15] = [
    ("dns", "sample/test_imports.py::test_dns_resolves_imports"),
    (
        "cross-cluster",
        "sample/test_imports.py::test_pod_without_a_proxy_reaches_another_cluster",
    ),
    (
        "datagrams",
        "sample/test_imports.py::test_udp_reaches_another_cluster",
    ),
    (
        "objects",
        "sample/test_imports.py::test_export_creates_an_import_in_each_cluster",
    ),
    (
        "local-first",
        "sample/test_imports.py::test_requests_fail_over_and_return",
    ),
    (
        "refused-alike",
        "sample/test_imports.py::test_service_is_unreachable_outside_of_its_scope",
    ),
    (
        "strangers",
        "sample/test_imports.py::test_gateway_rejects_untrusted_clients",
    ),
    ("sidecars", "sample/test_sidecars.py"),
    (
        "unexport",
        "sample/test_imports.py::test_deleted_export_is_unreachable",
    ),
    (
        "agent-rollout",
        "sample/test_imports.py::test_agent_rollout_fails_no_request_and_no_admission",
    ),
    (
        "server-killed",
        "disruption/test_crashes.py::test_export_arrives_although_a_server_is_killed",
    ),
    (
        "servers-gone",
        "disruption/test_crashes.py::test_imports_outlast_crashes_without_servers",
    ),
    (
        "agent-restarted",
        "disruption/test_crashes.py::test_killed_agents_fail_no_request",
    ),
    (
        "gateway-restarted",
        "disruption/test_crashes.py::test_killed_gateways_fail_no_retried_request",
    ),
    (
        "nothing-left",
        "disruption/test_crashes.py::test_imports_outlast_crashes_without_any_control_plane",
    ),
];

/// Runs all steps until one fails, or only one step. `state` is the directory `.kind` of a
/// checkout. Calls `on_result` after each step. Returns whether all steps passed.
///
/// # Errors
/// If there is no such lab or step, or `on_result` fails.
pub async fn run(
    state: &Path,
    only: Option<&str>,
    on_result: impl Fn(&StepResult) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    ensure!(
        state.join("clusters").exists(),
        "there is no kind lab in {}: run deploy/kind/up.sh first",
        state.display()
    );

    let steps: Vec<_> = STEPS
        .iter()
        .filter(|(name, _)| only.is_none_or(|only| *name == only))
        .collect();

    ensure!(
        !steps.is_empty(),
        "there is no step {}",
        only.unwrap_or_default()
    );

    for (name, tests) in steps {
        let result = StepResult::new(name, run_tests(state, tests).await);
        on_result(&result)?;
        if !result.ok {
            return Ok(false);
        }
    }

    Ok(true)
}

async fn run_tests(state: &Path, tests: &str) -> anyhow::Result<String> {
    let script = state.join("../multi-cluster-e2e/pods/run.sh");
    let output = Command::new(&script)
        .args(["--quiet", tests])
        .kill_on_drop(true)
        .output()
        .await;

    let output = output.with_context(|| format!("cannot run {}", script.display()))?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
    );
    Ok(format!("{tests} passed"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_names_an_existing_test() {
        let pods = Path::new(env!("CARGO_MANIFEST_DIR")).join("../pods");
        for (step, tests) in STEPS {
            let (file, function) = tests.split_once("::").unwrap_or((tests, "test_"));
            let source = std::fs::read_to_string(pods.join(file)).unwrap();
            assert!(source.contains(&format!("def {function}")), "{step}");
        }
    }
}
