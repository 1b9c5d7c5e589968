//! `isthmus-lab check` passes with a shared root. `make lab-check` runs it with separate CAs.

use multi_cluster_e2e_lab::check::{CheckOptions, StepResult, run};
use multi_cluster_e2e_lab::topology::Trust;

#[tokio::test(flavor = "multi_thread")]
async fn lab_check_passes_with_a_shared_root() -> anyhow::Result<()> {
    let print = |result: &StepResult| {
        println!("{result}");
        Ok(())
    };

    let passed = run(
        &CheckOptions {
            require_envoy: true,
            trust: Trust::Shared,
        },
        &|line| println!("{line}"),
        print,
    )
    .await?;

    assert!(passed, "the last step above failed");

    Ok(())
}
