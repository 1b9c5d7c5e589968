//! `backend` (hidden): a sample HTTP server.

use std::net::SocketAddr;
use std::process::ExitCode;

use multi_cluster_e2e_lab::backend::{Behavior, Pod, serve};

#[derive(Debug, clap::Args)]
pub(crate) struct Backend {
    #[arg(long)]
    listen: SocketAddr,
    #[arg(long)]
    cluster: String,
    #[arg(long)]
    service: String,
    #[arg(long)]
    pod: String,
    #[command(flatten)]
    behavior: Behavior,
}

/// Serves until SIGTERM.
pub(crate) async fn run(backend: Backend) -> anyhow::Result<ExitCode> {
    let shutdown = federation_kit::signal::shutdown()?;
    let Backend {
        listen,
        cluster,
        service,
        pod,
        behavior,
    } = backend;

    let stop = async {
        shutdown.await;
    };

    serve(
        listen,
        Pod {
            cluster,
            service,
            pod,
        },
        behavior,
        stop,
    )
    .await?;

    Ok(ExitCode::SUCCESS)
}
