//! Finds the pods whose sidecar differs from the one that a new pod would get.

use agent_inject::{SETTINGS_FILE, SIDECAR_LABEL, VERSION_ANNOTATION};
use serde_json::Value;

use crate::failure::Failure;
use crate::json::Fields;
use crate::kubectl::Cluster;
use crate::verbs::version::VERSION;

/// The running pods with an old sidecar, as `context: namespace/name`.
pub(super) async fn outdated(cluster: &Cluster) -> Result<Vec<String>, Failure> {
    let selection =
        ["pods", "--all-namespaces", "--selector", SIDECAR_LABEL, "--field-selector=status.phase=Running"];
    let (pods, mut published) =
        tokio::try_join!(cluster.get(&selection), cluster.get(&["configmap", "isthmus-ca"]))?;
    let published = published.pop().unwrap_or_default();
    let settings: Value =
        serde_json::from_str(published.text(&format!("/data/{SETTINGS_FILE}"))).unwrap_or_default();
    Ok(pods
        .iter()
        .filter(|pod| is_outdated(pod, &settings))
        .map(|pod| format!("{}: {}", cluster.context, pod.key()))
        .collect())
}

fn is_outdated(pod: &Value, settings: &Value) -> bool {
    let has_image = |image: &str| {
        image.is_empty() || pod.list("/spec/initContainers").iter().any(|it| it.text("/image") == image)
    };
    pod.annotation(VERSION_ANNOTATION) != VERSION
        || !has_image(settings.text("/proxy_image"))
        || !has_image(settings.text("/capture_image"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sidecar_of_another_release_or_image_is_outdated() {
        let is_old = |version: Option<&str>, image: &str| {
            let pod = json!({"metadata": {"annotations": {VERSION_ANNOTATION: version}}, "spec": {"initContainers": [{"image": image}]}});
            is_outdated(&pod, &json!({"proxy_image": "envoy:2", "capture_image": null}))
        };
        assert_eq!(
            [is_old(Some(VERSION), "envoy:2"), is_old(Some(VERSION), "envoy:1"), is_old(None, "envoy:2")],
            [false, true, true]
        );
    }
}
