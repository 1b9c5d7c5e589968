//! `isthmus-lab check`: tests every feature in a temporary lab, one module per step.
//!
//! A step observes the clusterset from outside, as a client, an operator or an attacker would, and
//! reports what it observed. The run ends at the first step that fails.

mod context;
mod step_result;
mod steps;

pub use context::CheckOptions;
pub use step_result::StepResult;

use std::time::Instant;

use futures::future::BoxFuture;

use crate::binaries::Binaries;
use crate::lab::{Lab, Progress};
use crate::layout::Layout;
use crate::plan::LabSpec;
use crate::ports::PortChoice;
use context::CheckContext;

/// Starts a temporary lab, runs all steps in it and removes it. Calls `on_result` after each step.
/// Returns whether all steps passed.
pub async fn run(
    options: &CheckOptions,
    progress: &Progress,
    on_result: impl Fn(&StepResult) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    let envoy = Binaries::envoy().is_ok();
    let spec = LabSpec {
        envoy,
        trust: options.trust,
        ports: PortChoice::Random,
        ..LabSpec::default()
    };

    let started = Instant::now();
    let lab = Lab::up(&spec, Layout::temporary()?, progress).await?;
    let steps = steps::ALL.len();
    progress(&format!(
        "a temporary lab is up after {} ms; running {steps} steps",
        started.elapsed().as_millis()
    ));

    let context = CheckContext::new(lab, options.clone());
    let passed = run_steps(&context, on_result).await;
    context.lab.down().await?;
    passed
}

/// A check step, which returns what it observed.
struct Step {
    name: &'static str,
    run: for<'a> fn(&'a CheckContext) -> BoxFuture<'a, anyhow::Result<String>>,
}

/// Runs steps until one fails. Calls `on_result` after each step. Returns whether all steps passed.
async fn run_steps(
    context: &CheckContext,
    on_result: impl Fn(&StepResult) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    for step in &steps::ALL {
        let result = StepResult::new(step.name, (step.run)(context).await);
        on_result(&result)?;
        if !result.ok {
            return Ok(false);
        }
    }
    Ok(true)
}
