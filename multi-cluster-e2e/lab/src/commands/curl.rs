//! `curl`: sends an HTTP request as a pod of a cluster would.

use std::process::ExitCode;

use multi_cluster_e2e_lab::client::http;
use multi_cluster_e2e_lab::state::LabState;

use super::{LabDir, Output, print, progress};

#[derive(Debug, clap::Args)]
pub(crate) struct Curl {
    /// The cluster to call from.
    cluster: String,
    /// The URL: http://<service>.<namespace>.svc.clusterset.local:<port>/...
    url: String,
    /// Send the request through the cluster's Envoy instead of its egress gateway.
    #[arg(long)]
    envoy: bool,
    /// Output format: `table` prints only the body, `json` also status and headers.
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    output: Output,
    #[command(flatten)]
    lab: LabDir,
}

/// Runs the command. Exit code 1 unless the response status is 2xx.
pub(crate) async fn run(curl: &Curl) -> anyhow::Result<ExitCode> {
    let state = LabState::read(&curl.lab.dir)?;
    let cluster = state.topology.cluster(&curl.cluster)?;
    let response = if curl.envoy {
        http::get_through_envoy(cluster, &curl.url).await?
    } else {
        http::get(cluster, &curl.url).await?
    };

    match curl.output {
        Output::Json => print(&serde_json::to_string(&response)?)?,
        Output::Table => {
            let whole = response.micros / 1000;
            let tenths = response.micros % 1000 / 100;
            progress(&format!(
                "HTTP {} from {} in {whole}.{tenths} ms",
                response.status, response.dialed
            ));
            print(&response.body)?;
        }
    }

    Ok(if (200..300).contains(&response.status) {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(1)
    })
}
