//! Without federation servers, the agent keeps all imports and restores deleted ones, also after a
//! restart.

use multi_cluster_e2e_kube::Kind;
use serde_json::Value;

use super::federation::{DEMO, KubeFederation, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn imports_survive_server_loss_and_agent_restart() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    east.create_gateway_pod().await?;
    west.create_service("echo").await?;
    west.export("echo").await?;
    let import = east.wait_import("echo").await?;
    federation.wait_saved(east, "view.lkg", "echo").await?;

    federation.kill_server().await?;
    federation.kill_agent(east).await?;
    east.objects
        .delete(Kind::SERVICE_IMPORT, DEMO, "echo")
        .await?;
    east.wait_deleted(Kind::SERVICE_IMPORT, "echo").await?;
    federation.start_agent(east)?;
    let restored = |found: Option<&Value>| {
        found
            .filter(|i| i["spec"]["ips"] == import["spec"]["ips"])
            .map(|_| ())
    };
    east.objects
        .wait_until(Kind::SERVICE_IMPORT, (DEMO, "echo"), TIMEOUT, restored)
        .await?;
    federation.stop().await
}
