//! Without federation servers, the agent keeps all imports and restores deleted ones, also after a
//! restart.

use multi_cluster_e2e_kube::Kind;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};

use super::federation::{DEMO, KubeFederation, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn imports_survive_server_loss_and_agent_restart() -> anyhow::Result<()> {
    let federation = KubeFederation::start().await?;
    let east = federation.east();
    let west = federation.west();
    east.create_gateway_pod().await?;
    west.create_service("echo").await?;
    west.export("echo").await?;
    east.wait_import("echo").await?;
    federation.wait_saved(east, "view.lkg", "echo").await?;

    federation.kill_server().await?;
    federation.kill_agent(east).await?;
    east.objects
        .delete(Kind::SERVICE_IMPORT, DEMO, "echo")
        .await?;
    east.wait_deleted(Kind::SERVICE_IMPORT, "echo").await?;
    federation.start_agent(east)?;

    // The garbage collector may have deleted the derived Service, whose successor has another address.
    let is_restored = || async {
        let import = east.objects.get(Kind::SERVICE_IMPORT, DEMO, "echo").await?;
        let address = import.unwrap_or_default()["spec"]["ips"][0].clone();
        let derived = east.derived_service("echo").await?.unwrap_or_default();
        Ok(
            if address.is_string() && address == derived["spec"]["clusterIP"] {
                Condition::Met(())
            } else {
                Condition::NotMet(format!(
                    "the import has {address}, and its Service is {derived}"
                ))
            },
        )
    };
    wait_until("the import to be restored", TIMEOUT, is_restored).await?;
    federation.stop().await
}
