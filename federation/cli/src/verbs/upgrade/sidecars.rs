//! Finds the pods whose sidecar differs from the one that a new pod would get.

use agent_inject::{SIDECAR_LABEL, VERSION_ANNOTATION};

use crate::failure::Failure;
use crate::kubectl::Cluster;
use crate::kubernetes::{ConfigMap, Pod};
use crate::setup::AGENT;
use crate::verbs::version::VERSION;

/// The running pods with an old sidecar, as `context: namespace/name`.
pub(super) async fn outdated(cluster: &Cluster) -> Result<Vec<String>, Failure> {
    let selection = [
        "pods",
        "--all-namespaces",
        "--selector",
        SIDECAR_LABEL,
        "--field-selector=status.phase=Running",
    ];

    // Helm has written this ConfigMap. The settings that the agent publishes change only when a new
    // replica leads.
    let (pods, config) = tokio::try_join!(
        cluster.list::<Pod>(&selection),
        cluster.find::<ConfigMap>("configmap", AGENT)
    )?;
    let images = images(config.unwrap_or_default().file("agent.toml"));

    Ok(pods
        .iter()
        .filter(|pod| is_outdated(pod, &images))
        .map(|pod| format!("{}: {}", cluster.context, pod.key()))
        .collect())
}

/// The images of the containers that the agent adds. The chart writes them as JSON strings.
fn images(agent_toml: &str) -> Vec<String> {
    let settings = agent_toml.lines().filter_map(|line| line.split_once(" = "));
    let images = settings.filter(|(key, _)| ["proxy_image", "capture_image"].contains(key));
    images
        .filter_map(|(_, image)| serde_json::from_str(image).ok())
        .collect()
}

fn is_outdated(pod: &Pod, images: &[String]) -> bool {
    let has_image = |image: &String| pod.spec.init_containers.iter().any(|it| it.image == *image);
    pod.annotation(VERSION_ANNOTATION) != VERSION || !images.iter().all(has_image)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::json::typed;

    #[test]
    fn sidecar_of_another_release_or_image_is_outdated() {
        let is_old = |version: Option<&str>, image: &str| {
            let pod = json!({"metadata": {"annotations": {VERSION_ANNOTATION: version}}, "spec": {"initContainers": [{"image": image}]}});
            is_outdated(
                &typed(&pod),
                &images("[sidecars]\nproxy_image = \"envoy:2\"\nipv6 = false\n"),
            )
        };

        assert_eq!(
            [
                is_old(Some(VERSION), "envoy:2"),
                is_old(Some(VERSION), "envoy:1"),
                is_old(None, "envoy:2")
            ],
            [false, true, true]
        );
    }
}
