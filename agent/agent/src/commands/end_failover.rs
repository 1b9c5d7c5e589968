//! `isthmus-agent end-failover`: the hook of `helm uninstall` for the Services that have failed over.

use std::process::ExitCode;

use agent_kubernetes::connect::{ClientOptions, connect};
use agent_kubernetes::failover_slices;

use super::PROBLEMS;

pub(super) async fn run() -> ExitCode {
    match remove_slices().await {
        Ok(count) => {
            println!("removed {count} EndpointSlices with east-west gateways");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("isthmus-agent: {error:#}");
            ExitCode::from(PROBLEMS)
        }
    }
}

async fn remove_slices() -> anyhow::Result<usize> {
    let options = ClientOptions {
        kubeconfig: None,
        context: None,
    };
    Ok(failover_slices::remove(&connect(&options).await?).await?)
}
