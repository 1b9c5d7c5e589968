//! `isthmus-agent capture`: redirects the connections of pods on this node to their sidecars.

use std::collections::BTreeMap;
use std::process::ExitCode;

use agent_kubernetes::connect::{ClientOptions, connect};
use agent_kubernetes::node_pods;
use clap::Args;
use federation_kit::exit::chain;
use federation_kit::signal;
use federation_kit::telemetry::{self, LogArgs};
use tokio::sync::watch;

use super::UNKNOWN;
use crate::node_capture;

#[derive(Debug, Args)]
#[command(
    after_help = "The DaemonSet isthmus-capture runs it if the chart value sidecars.capture is `node`."
)]
pub(super) struct CaptureArgs {
    /// The name of this node
    #[arg(long, value_name = "NAME")]
    node: String,
    /// Only test whether this node can redirect connections
    #[arg(long)]
    self_test: bool,
    #[command(flatten)]
    log: LogArgs,
}

pub(super) async fn run(args: CaptureArgs) -> ExitCode {
    match execute(args).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("isthmus-agent: {}", chain(&*error));
            ExitCode::from(UNKNOWN)
        }
    }
}

async fn execute(
    CaptureArgs {
        node,
        self_test,
        log,
    }: CaptureArgs,
) -> Result<(), Box<dyn std::error::Error>> {
    if self_test {
        return Ok(node_capture::self_test()?);
    }

    telemetry::init(&log)?;
    let stop = signal::shutdown()?;
    let client = connect(&ClientOptions::default()).await?;
    tracing::info!(node, "redirecting the connections of pods with a sidecar");
    let (waiting, pods) = watch::channel(BTreeMap::new());

    tokio::select! {
        () = node_pods::run(client, node, waiting) => {}
        result = node_capture::run(pods) => result?,
        _signal = stop => {}
    }

    Ok(())
}
