//! A ztunnel in each of the two pods, with a fake CA and a configuration file instead of istiod.

use std::path::Path;

use serde_json::json;
use tokio::process::Command;

use super::fake_pod::FakePod;
use crate::program::Program;

/// The server's port behind the ztunnels.
pub(super) const PORT: u16 = 9_001;
/// That port and the one for HBONE, which the node proxies leave alone.
pub(super) const EXCLUDED_PORTS: &str = "9001,15008";

pub(super) fn start(
    binary: &Path,
    directory: &Path,
    pods @ [client, _]: [&FakePod; 2],
) -> anyhow::Result<Vec<Program>> {
    let workloads = pods.map(|FakePod { uid, address, .. }| {
        json!({"uid": uid, "name": uid, "namespace": "demo", "serviceAccount": "default", "workloadIps": [address], "protocol": "HBONE", "services": {}})
    });
    let config = directory.join("ztunnel.json");
    std::fs::write(&config, json!({"workloads": workloads}).to_string())?;

    let rules = format!(
        "table ip ztunnel {{ chain outbound {{ type nat hook output priority -99; tcp dport {PORT} redirect to :15001; }}; }}"
    );
    client.network()?.nft(&rules).map_err(anyhow::Error::msg)?;

    // Neither proxy writes an access log or keeps the source address.
    let settings = [
        ("FAKE_CA", "true"),
        ("XDS_ADDRESS", ""),
        ("PROXY_MODE", "dedicated"),
        ("ZTUNNEL_WORKER_THREADS", "2"),
        ("ENABLE_ORIG_SRC", "false"),
        ("RUST_LOG", "warn"),
    ];

    let start = |pod: &FakePod| {
        let mut command = Command::new(binary);
        command
            .envs(settings)
            .env("LOCAL_XDS_PATH", &config)
            .env("PROXY_WORKLOAD_INFO", format!("demo/{}/default", pod.uid));
        Ok(pod.network()?.enter(|| Program::start(&mut command))?)
    };
    pods.into_iter().map(start).collect()
}
