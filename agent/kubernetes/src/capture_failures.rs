//! Finds the nodes on which the self-test of the capture DaemonSet fails. The test is an init
//! container, so their pods stay pending.

use std::collections::BTreeMap;
use std::time::Duration;

use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::Namespace;
use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::{Api, ListParams};
use tokio::sync::watch;

/// Time between two searches.
const INTERVAL: Duration = Duration::from_secs(10);

/// Searches periodically and publishes the causes by node, until the drain.
pub async fn run(
    client: Client,
    namespace: Namespace,
    found: watch::Sender<BTreeMap<String, String>>,
    drain: DrainWatcher,
) {
    let pods = Api::<Pod>::namespaced(client, namespace.as_str());
    let pending = ListParams::default()
        .match_any()
        .labels("app.kubernetes.io/name=isthmus-capture")
        .fields("status.phase=Pending");

    let search = async {
        loop {
            match pods.list(&pending).await {
                Ok(pods) => {
                    send_if_changed(&found, pods.into_iter().filter_map(failure).collect());
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot list the pods of the capture DaemonSet")
                }
            }

            tokio::time::sleep(INTERVAL).await;
        }
    };

    tokio::select! {
        () = search => {}
        () = drain.wait() => {}
    }

    // The next leader reports them.
    found.send_replace(BTreeMap::new());
}

fn failure(pod: Pod) -> Option<(String, String)> {
    let test = pod
        .status?
        .init_container_statuses?
        .into_iter()
        .find(|container| container.name == "self-test")?;

    let last = test
        .state
        .and_then(|state| state.terminated)
        .or_else(|| test.last_state?.terminated)?;
    if last.exit_code == 0 {
        return None;
    }

    let log = last.message.or(last.reason).unwrap_or_default();
    let cause = log.trim().trim_start_matches("isthmus-agent: ");
    Some((
        pod.spec?.node_name?,
        format!("no pod with a sidecar can start: {cause}"),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn self_test_fails_until_a_run_of_the_init_container_succeeds() {
        let ended = |code| json!({"terminated": {"exitCode": code, "message": "isthmus-agent: the cause\n"}});
        let of = |state: Value, last: Value| {
            let test = json!({"name": "self-test", "state": state, "lastState": last});
            let pod =
                json!({"spec": {"nodeName": "a"}, "status": {"initContainerStatuses": [test]}});
            failure(serde_json::from_value(pod).unwrap())
        };

        let failed = Some((
            "a".to_owned(),
            "no pod with a sidecar can start: the cause".to_owned(),
        ));
        assert_eq!(of(json!({"running": {}}), json!({})), None);
        assert_eq!(of(ended(3), json!({})), failed);
        assert_eq!(of(json!({"waiting": {}}), ended(3)), failed);
        assert_eq!(of(ended(0), ended(3)), None);
    }
}
