//! Finds a killed sidecar in the status of a pod.
//!
//! The kernel closes the sockets of a killed Envoy in order, so the applications take a cut transfer
//! for a complete one. Only the status of the container shows that.

use agent_inject::PROXY_CONTAINER;
use federation_model::UnixMillis;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::Deserialize;

/// The status of a container.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    name: String,
    state: State,
    last_state: State,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct State {
    running: Option<Run>,
    terminated: Option<Run>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Run {
    exit_code: i32,
    started_at: Option<Time>,
    finished_at: Option<Time>,
}

/// When the sidecar last failed, if a running application is older. After a restart of the node,
/// all applications are younger.
pub(super) fn sidecar_killed_at(init: &[Status], others: &[Status]) -> Option<UnixMillis> {
    let mut all = init.iter().chain(others);
    let Status {
        state, last_state, ..
    } = all.find(|it| it.name == PROXY_CONTAINER)?;

    let run = state
        .terminated
        .as_ref()
        .or(last_state.terminated.as_ref())?;
    if run.exit_code == 0 {
        return None;
    }

    let end = run.finished_at.as_ref()?;
    let applications = others.iter().filter(|it| it.name != PROXY_CONTAINER);
    let mut starts = applications.filter_map(|it| it.state.running.as_ref()?.started_at.as_ref());
    if !starts.any(|start| start < end) {
        return None;
    }
    end.0.as_millisecond().try_into().ok().map(UnixMillis)
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn sidecar_counts_as_killed_if_its_application_has_outlived_it() {
        for (exit_code, application_start, expected) in [
            (137, "1970-01-01T00:00:01Z", Some(UnixMillis(5_000))),
            (0, "1970-01-01T00:00:01Z", None),
            (137, "1970-01-01T00:00:09Z", None),
        ] {
            let end = json!({"exitCode": exit_code, "finishedAt": "1970-01-01T00:00:05Z"});
            let sidecar = json!({"name": PROXY_CONTAINER, "lastState": {"terminated": end}});
            let running = json!({"running": {"startedAt": application_start}});
            let application = json!({"name": "app", "state": running});

            let killed_at = sidecar_killed_at(
                &[from_value(sidecar).unwrap()],
                &[from_value(application).unwrap()],
            );
            assert_eq!(killed_at, expected, "{exit_code} {application_start}");
        }
    }
}
