//! `dig`: queries the DNS server of one cluster.

use std::fmt::Write;
use std::process::ExitCode;

use multi_cluster_e2e_lab::client::dns;
use multi_cluster_e2e_lab::state::LabState;

use super::{LabDir, Output, print};

#[derive(Debug, clap::Args)]
pub(crate) struct Dig {
    /// The cluster whose DNS server to query.
    cluster: String,
    /// The DNS name, such as echo.demo.svc.clusterset.local.
    name: String,
    /// The record type: A, AAAA or SRV.
    #[arg(value_name = "TYPE", default_value = "A")]
    record_type: String,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    output: Output,
    #[command(flatten)]
    lab: LabDir,
}

/// Runs the command. Exit code 1 unless the status is NOERROR.
pub(crate) async fn run(dig: &Dig) -> anyhow::Result<ExitCode> {
    let state = LabState::read(&dig.lab.dir)?;
    let server = state.topology.cluster(&dig.cluster)?.dns;
    let answer = dns::query(server, &dig.name, &dig.record_type).await?;

    match dig.output {
        Output::Json => print(&serde_json::to_string(&answer)?)?,
        Output::Table => {
            let mut text = format!(";; {} from {server} in {} us", answer.status, answer.micros);
            for record in &answer.records {
                write!(
                    text,
                    "\n{}\t{}\tIN\t{}\t{}",
                    record.name, record.ttl, record.kind, record.data
                )?;
            }

            print(&text)?;
        }
    }

    Ok(if answer.status == "NOERROR" {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(1)
    })
}
