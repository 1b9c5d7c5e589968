//! The state of a rollout, from a workload and its pods. Pure.

use std::time::Duration;

use serde_json::Value;

use crate::failure::Failure;
use crate::kubernetes::{Pod, Workload, decode_object, kind_of, of_kind};

/// Registries and dependencies can fail for a moment, and a pod of an earlier attempt needs time to
/// recover.
const PATIENCE: Duration = Duration::from_secs(30);
const IMAGE_HINT: &str = "push the image of `make images` to a registry, or load it with `kind load docker-image`; then set image.repository and image.tag";

/// When a rollout is done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Until {
    /// A new pod runs.
    Started,
    /// All pods are new and ready.
    Ready,
    /// And the old pods have ended.
    Replaced,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum State {
    Done,
    /// A StatefulSet does not replace this pod, because it is not ready.
    Outdated(String),
    Waiting(Obstacle),
}

/// What a rollout waits for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Obstacle {
    pub(super) cause: String,
    pub(super) next: Option<&'static str>,
    /// A pod whose log has the cause.
    pub(super) pod_with_log: Option<String>,
    /// How long to wait for it. `None`: until the timeout.
    pub(super) patience: Option<Duration>,
    /// The time that the rollout spends waiting on purpose. It does not count against the timeout.
    pub(super) pauses: Duration,
}

pub(super) fn state(objects: &[Value], until: Until) -> Result<State, Failure> {
    let Some(workload) = objects.iter().find(|object| kind_of(object) != "Pod") else {
        return Ok(waiting("it does not exist"));
    };

    let pods: Vec<Pod> = of_kind(objects, "Pod")?;
    let workload = decode_object(workload)?;

    let mut state = of_workload(&workload, &pods, until);
    if let State::Waiting(obstacle) = &mut state {
        obstacle.pauses = pauses(&workload);
    }
    Ok(state)
}

/// A Deployment replaces one pod at a time, and waits for `minReadySeconds` after each.
fn pauses(workload: &Workload) -> Duration {
    let spec = &workload.spec;
    Duration::from_secs(
        spec.min_ready_seconds
            .saturating_mul(spec.replicas.unwrap_or(1)),
    )
}

fn waiting(cause: &str) -> State {
    State::Waiting(Obstacle {
        cause: cause.to_owned(),
        ..Obstacle::default()
    })
}

fn of_workload(workload: &Workload, pods: &[Pod], until: Until) -> State {
    let kind = workload.kind.as_str();
    let status = &workload.status;
    if kind != "Job" && status.observed_generation < workload.metadata.generation {
        return waiting("its controller has not seen the change");
    }

    let (ending, pods): (Vec<&Pod>, Vec<&Pod>) = pods.iter().partition(|pod| pod.is_terminating());
    let (new, old): (Vec<&Pod>, Vec<&Pod>) =
        pods.into_iter().partition(|pod| is_new(pod, workload));

    if let Some(pod) = old
        .iter()
        .find(|pod| kind == "StatefulSet" && !pod.is_ready())
    {
        return State::Outdated(pod.name().to_owned());
    }

    let (wanted, updated) = match kind {
        // Its status counts a node as updated only after the old pod has drained.
        "DaemonSet" => (
            status.desired_number_scheduled,
            status.current_number_scheduled,
        ),
        _ => (workload.spec.replicas, status.updated_replicas),
    };

    let wanted = wanted.unwrap_or(1);
    let is_updated = kind == "Job" || updated >= wanted.max(status.replicas);
    let is_done = is_updated && new.iter().filter(|pod| pod.is_ready()).count() as u64 >= wanted;

    match until {
        Until::Started if new.iter().any(|pod| pod.container_status().started) => State::Done,
        Until::Replaced if is_done && !ending.is_empty() => waiting("its old pods are ending"),
        _ if is_done => State::Done,
        _ => match (
            new.iter().find(|pod| !pod.is_ready()),
            status.conditions.find("ReplicaFailure", "True"),
        ) {
            (Some(pod), _) => State::Waiting(obstacle(pod)),
            (None, Some(failure)) => State::Waiting(Obstacle {
                cause: failure.message.clone(),
                patience: Some(PATIENCE),
                ..Obstacle::default()
            }),
            (None, None) if workload.spec.min_ready_seconds > 0 && !new.is_empty() => {
                waiting(&format!(
                    "each new pod gets {} s to register at the load balancer",
                    workload.spec.min_ready_seconds
                ))
            }
            (None, None) => waiting("it has too few new pods"),
        },
    }
}

/// The hash of a Deployment's template is only in its ReplicaSet. The image and the configuration
/// decide whether a pod can start.
fn is_new(pod: &Pod, workload: &Workload) -> bool {
    let template = &workload.spec.template;

    match workload.kind.as_str() {
        "StatefulSet" => pod.label("controller-revision-hash") == workload.status.update_revision,
        "DaemonSet" => {
            pod.label("pod-template-generation")
                == workload.annotation("deprecated.daemonset.template.generation")
        }
        // Admission webhooks can replace the registry.
        _ => {
            let image = |of: &Pod| of.container().image.rsplit('/').next().map(str::to_owned);
            image(pod) == image(template)
                && pod.annotation("isthmus.dev/config") == template.annotation("isthmus.dev/config")
        }
    }
}

fn obstacle(pod: &Pod) -> Obstacle {
    let container = pod.container_status();
    let reason = container.state.waiting.reason.as_str();
    let message = container.state.waiting.message.as_str();

    let missing_image = |patience| Obstacle {
        cause: format!(
            "its node cannot get the image {} ({reason})",
            pod.container().image
        ),
        next: Some(IMAGE_HINT),
        patience: Some(patience),
        ..Obstacle::default()
    };

    let in_log = |cause: &str, patience| Obstacle {
        cause: cause.to_owned(),
        pod_with_log: Some(pod.name().to_owned()),
        patience,
        ..Obstacle::default()
    };

    match (pod.status.conditions.find("PodScheduled", "False"), reason) {
        (Some(condition), _) => Obstacle {
            cause: condition.message.clone(),
            next: Some(
                "add a node or a volume, or change the values resources, nodeSelector, tolerations or server.storage",
            ),
            ..Obstacle::default()
        },
        (_, "ErrImageNeverPull" | "InvalidImageName") => missing_image(Duration::ZERO),
        (_, "ErrImagePull" | "ImagePullBackOff") => missing_image(PATIENCE),
        (_, "CreateContainerConfigError") => Obstacle {
            cause: message.to_owned(),
            patience: Some(PATIENCE),
            ..Obstacle::default()
        },
        _ if container.restart_count > 1 && !container.started => {
            in_log("its container exits", Some(PATIENCE))
        }
        _ if container.state.running.is_some() => in_log("its readiness probe fails", None),
        _ => Obstacle {
            cause: "its container has not started".to_owned(),
            ..Obstacle::default()
        },
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::json::merged;

    fn deployment(updated: u64, replicas: u64) -> Value {
        let template = json!({"spec": {"containers": [{"image": "isthmus:2"}]}});
        json!({"kind": "Deployment", "spec": {"replicas": 1, "template": template}, "status": {"updatedReplicas": updated, "replicas": replicas}})
    }

    fn pod(image: &str, status: &Value) -> Value {
        json!({"kind": "Pod", "metadata": {"name": "a"}, "spec": {"containers": [{"image": image}]}, "status": status})
    }

    fn cause(objects: &[Value], until: Until) -> String {
        match state(objects, until).unwrap() {
            State::Waiting(obstacle) => format!("{} {:?}", obstacle.cause, obstacle.patience),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn rollout_is_done_when_only_new_ready_pods_remain() {
        let ready = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        let new = pod("mirror/isthmus:2", &ready);
        let old = pod("isthmus:1", &ready);
        assert_eq!(
            cause(&[deployment(1, 2), new.clone(), old.clone()], Until::Ready),
            "it has too few new pods None"
        );

        let ending = [
            deployment(1, 1),
            new,
            merged([&old, &json!({"metadata": {"deletionTimestamp": "now"}})]),
        ];

        assert_eq!(
            [Until::Ready, Until::Replaced].map(|until| cause(&ending, until)),
            ["Done", "its old pods are ending None"]
        );
    }

    #[test]
    fn only_new_pods_end_the_wait_early() {
        let failing =
            json!({"containerStatuses": [{"state": {"waiting": {"reason": "ErrImageNeverPull"}}}]});
        assert!(
            cause(
                &[deployment(1, 1), pod("isthmus:2", &failing)],
                Until::Ready
            )
            .ends_with("isthmus:2 (ErrImageNeverPull) Some(0ns)")
        );

        assert!(
            cause(
                &[deployment(1, 2), pod("isthmus:1", &failing)],
                Until::Ready
            )
            .ends_with("None")
        );

        let set = json!({"kind": "StatefulSet", "status": {"updateRevision": "2"}});
        assert_eq!(
            state(&[set, pod("isthmus:1", &failing)], Until::Ready).unwrap(),
            State::Outdated("a".to_owned())
        );
    }
}
