//! An invalid manifest changes nothing, and the agent reports its file, line and field.

use std::time::Instant;

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::check::context::{CHANGE_TIMEOUT, CheckContext, EAST, WEST};
use crate::topology::SERVICE_PORT;
use crate::wait::{Condition, wait_until};

pub(in crate::check) async fn run(context: &CheckContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    let manifest = lab.sample_manifest(WEST, "echo")?;
    let file_name = manifest.file_name();
    let invalid = manifest
        .to_yaml()
        .replacen(&format!("port: {SERVICE_PORT}"), "port: eighty", 1);
    let line = invalid
        .lines()
        .position(|line| line.contains("eighty"))
        .context("the manifest has no port")?
        + 1;
    let started = Instant::now();
    lab.save_manifest_text(WEST, &file_name, &invalid)?;

    let agent = lab.cluster(WEST)?.agent_http;
    let poll = || async {
        let status = lab.observer().status(agent).await?;
        let problems = status
            .pointer("/source/problems")
            .and_then(Value::as_array)
            .cloned()
            .unwrap_or_default();

        let error = problems
            .into_iter()
            .find(|problem| problem.get("severity") != Some(&Value::from("warning")));
        Ok(error.map_or_else(|| Condition::NotMet("no error".to_owned()), Condition::Met))
    };
    let what = format!("the agent of {WEST} to report the invalid port");
    let (problem, _) = wait_until(&what, CHANGE_TIMEOUT, poll).await?;
    let reported_after = started.elapsed();
    let text = |key: &str| {
        problem
            .get(key)
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned()
    };
    let file = text("file");
    let field = text("field");
    let message = text("message");
    let reported_line = problem.get("line").and_then(Value::as_u64);
    ensure!(
        file.ends_with(&file_name),
        "the error is in {file_name}, but the agent reports it in {file}"
    );
    ensure!(
        reported_line == Some(line as u64),
        "the error is in line {line}, but the agent reports line {reported_line:?}: {message}"
    );
    ensure!(
        field.contains("port"),
        "the error is in spec.ports[0].port, but the agent reports the field {field:?}: {message}"
    );

    let cluster = context
        .answered_by("echo")
        .await
        .context("the last valid manifest is no longer served")?;
    ensure!(
        cluster == WEST,
        "echo was answered by {cluster} instead of {WEST}"
    );
    lab.save_manifest(WEST, &manifest)?;
    let poll = || async {
        let status = lab.observer().status(agent).await?;
        let ok = status.pointer("/source/ok").and_then(Value::as_bool);
        Ok(if ok == Some(true) {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("source.ok is {ok:?}"))
        })
    };
    wait_until(
        &format!("the agent of {WEST} to accept the corrected file"),
        CHANGE_TIMEOUT,
        poll,
    )
    .await?;
    Ok(format!(
        "an invalid port in {file_name} was reported after {} ms: \"{file_name}:{line}: {field}: {message}\"; echo still \
         answered {EAST}, and the agent accepted the corrected file",
        reported_after.as_millis()
    ))
}
