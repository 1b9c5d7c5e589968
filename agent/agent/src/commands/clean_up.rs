//! `isthmus-agent clean-up`: the hook of `helm uninstall`. It removes what would disturb the
//! cluster without the agents and gateways.

use std::process::ExitCode;

use agent_kubernetes::connect::{ClientOptions, connect};
use agent_kubernetes::coredns::RestartPolicy;
use agent_kubernetes::uninstall;
use clap::Args;

use super::{PROBLEMS, coredns};

#[derive(Debug, Args)]
pub(super) struct CleanUpArgs {
    /// Also remove the east-west gateways from the Services that have failed over
    #[arg(long)]
    failover_endpoints: bool,
    /// Leave the cluster's DNS as it is
    #[arg(long, conflicts_with = "restart_coredns")]
    keep_dns: bool,
    /// Restart the CoreDNS pods instead of waiting up to two minutes for a reload
    #[arg(long)]
    restart_coredns: bool,
}

pub(super) async fn run(args: &CleanUpArgs) -> ExitCode {
    match clean_up(args).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("isthmus-agent: {error:#}");
            ExitCode::from(PROBLEMS)
        }
    }
}

async fn clean_up(args: &CleanUpArgs) -> anyhow::Result<()> {
    let options = ClientOptions {
        kubeconfig: None,
        context: None,
    };
    let client = connect(&options).await?;

    // `helm template` prints hooks too, and `kubectl apply` starts them with the installation.
    if uninstall::is_agent_installed(&client).await? {
        println!("the agent is installed, so nothing was removed");
        return Ok(());
    }

    if args.failover_endpoints {
        let count = uninstall::remove_failover_slices(&client).await?;
        println!("removed {count} EndpointSlices with east-west gateways");
    }

    if args.keep_dns {
        return Ok(());
    }

    let restart = if args.restart_coredns {
        RestartPolicy::Always
    } else {
        RestartPolicy::IfNeeded
    };
    print!("{}", coredns::remove(&client, restart).await?);
    Ok(())
}
