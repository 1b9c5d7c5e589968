//! `/plain-text`: clients that sent plaintext to pods with a sidecar within the last hour.

use agent_ir::Ir;
use agent_xds::PlaintextClients;
use serde_json::{Value, json};

/// Each client and port of a pod, with the pod's identity and labels, which select
/// PeerAuthentications.
pub(super) fn render(ir: &Ir, clients: &PlaintextClients) -> Vec<Value> {
    let render =
        |(client, target, ago): (std::net::IpAddr, std::net::SocketAddr, std::time::Duration)| {
            // Invented ones, and those of deleted pods.
            let pod = ir.workloads.peer(target.ip())?;
            Some(json!({
                "client": client,
                "pod": target.ip(),
                "port": target.port(),
                "namespace": pod.id.namespace(),
                "labels": pod.labels,
                "seconds": ago.as_secs(),
            }))
        };

    clients.list().into_iter().filter_map(render).collect()
}
