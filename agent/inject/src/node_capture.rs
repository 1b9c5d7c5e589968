//! Pods whose connections a component on their node redirects, so that they need no privileges.

use serde_json::Value;

use crate::bootstrap::STATUS_PORT;
use crate::options::{Annotations, InvalidAnnotation, PodOptions};
use crate::{ProxyUser, capture, containers, field, texts};

/// The rules that a pod waits for; `None` if it does not wait.
///
/// Envoy's startup probe passes only through these rules, so the other containers of the pod start
/// after them.
///
/// # Errors
/// If an annotation is invalid. The webhook rejects such a pod, but its author can change the
/// annotation later.
pub fn awaited_rules(pod: &Value) -> Option<Result<String, InvalidAnnotation>> {
    let list = |path: &[&str]| {
        field(pod, path)
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
    };

    let named = |name| {
        move |container: &&Value| field(container, &["name"]).is_some_and(|text| text == name)
    };
    let containers = || list(&["spec", "initContainers"]);
    let expects_node = containers().any(|container| named(containers::PROXY)(&container))
        && !containers().any(|container| named(containers::CAPTURE)(&container));

    // The rules would affect the whole node.
    let on_host = field(pod, &["spec", "hostNetwork"]) == Some(&Value::Bool(true));
    let has_ended = field(pod, &["status", "phase"])
        .is_some_and(|phase| phase == "Succeeded" || phase == "Failed");
    let started = list(&["status", "initContainerStatuses"])
        .find(named(containers::PROXY))
        .is_some_and(|status| field(status, &["started"]) == Some(&Value::Bool(true)));

    if !expects_node || on_host || has_ended || started {
        return None;
    }

    let proxy = containers().find(named(containers::PROXY))?;
    Some(rules_for(proxy, &texts(pod, "annotations")))
}

/// Unlike annotations, the user and the probes of the container `proxy` cannot change.
fn rules_for(proxy: &Value, annotations: &Annotations) -> Result<String, InvalidAnnotation> {
    let uid = field(proxy, &["securityContext", "runAsUser"])
        .and_then(|uid| u32::try_from(uid.as_u64()?).ok())
        .filter(|uid| *uid != 0)
        .unwrap_or_else(|| ProxyUser::default().uid);

    // Only a pod that was injected with the client address `pod` has this startup probe. It lacks
    // the host aliases for other addresses, so it keeps its rules when its sandbox restarts.
    let started_port = field(proxy, &["startupProbe", "httpGet", "port"]).and_then(Value::as_u64);
    if started_port == Some(u64::from(STATUS_PORT)) {
        let options = PodOptions::parse_existing(annotations)?;
        return Ok(capture::rules_without_source_chains(&options, uid));
    }

    Ok(capture::rules(&PodOptions::parse(annotations)?, uid))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_pods_that_wait_for_the_node_get_rules() {
        let waits = |containers: &[&str], host_network: bool, status: Value| {
            let containers: Vec<_> = containers
                .iter()
                .map(|name| json!({ "name": name }))
                .collect();
            let spec = json!({ "initContainers": containers, "hostNetwork": host_network });
            awaited_rules(&json!({ "spec": spec, "status": status })).is_some()
        };

        let started = |started| json!({ "initContainerStatuses": [{ "name": "isthmus-proxy", "started": started }] });
        assert!(waits(&["isthmus-proxy", "migrate"], false, Value::Null));
        assert!(waits(&["isthmus-proxy"], false, started(false)));
        assert!(!waits(&["isthmus-proxy"], false, started(true)));
        assert!(!waits(
            &["isthmus-proxy"],
            false,
            json!({ "phase": "Succeeded" })
        ));

        assert!(!waits(
            &["isthmus-capture", "isthmus-proxy"],
            false,
            Value::Null
        ));
        assert!(!waits(&["migrate"], false, Value::Null));
        assert!(!waits(&["isthmus-proxy"], true, Value::Null));
    }

    #[test]
    fn pod_that_was_injected_with_its_own_address_keeps_its_rules() {
        let proxy =
            json!({ "name": "isthmus-proxy", "startupProbe": { "httpGet": { "port": 15_020 } } });
        let annotated = json!({ "isthmus.dev/client-address": "pod" });

        for annotations in [json!({}), annotated] {
            let pod = json!({ "metadata": { "annotations": annotations }, "spec": { "initContainers": [proxy] } });
            let rules = awaited_rules(&pod).unwrap().unwrap();

            assert!(!rules.contains("snat"), "{rules}");
            assert!(
                rules.contains("{ 15020, 15019 } redirect to :15021"),
                "{rules}"
            );
        }
    }
}
