//! Pods for tests.

use agent_kubernetes::system_pods::{Component, SystemPod};

/// The name starts with the component and the node: "agent-a" or "gateway-b-2".
pub(super) fn ready_pod(name: &str) -> SystemPod {
    let component = if name.starts_with("agent") {
        Component::Replica
    } else {
        Component::Gateway
    };

    SystemPod {
        name: name.to_owned(),
        component,
        is_ready: true,
        admin: None,
        node: name.split('-').nth(1).unwrap().to_owned(),
        uses_pod_network: true,
        is_terminating: false,
        created_at: None,
        template: None,
        report: None,
    }
}
