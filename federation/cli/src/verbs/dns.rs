//! `dns`: explains answers under `clusterset.local`, and manages global hosts and their zone.

mod check;
mod delegation;
mod explain;
mod grant;
pub mod hosts;
mod query;

pub use self::check::check_zone;
pub use self::explain::{DnsExplanation, fetch, report};
use crate::arguments::{ConnectionArgs, DnsCommand, Format};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::print;

/// Runs a subcommand.
pub async fn run(
    connection: &ConnectionArgs,
    command: DnsCommand,
    output: Format,
) -> Result<(), Failure> {
    let connect = || Client::connect(connection);

    match command {
        DnsCommand::Explain {
            name,
            from,
            record_type,
        } => {
            let report = fetch(&connect().await?, &name, &record_type, &from).await?;
            print(&report, output)?;
            report.to_result()
        }
        DnsCommand::Grant { host, grant } => {
            let grants = grant::grants(&grant)?;
            print(&grant::set(&connect().await?, host, grants).await?, output)
        }
        DnsCommand::Revoke { host } => {
            print(&grant::revoke(&connect().await?, host).await?, output)
        }
        DnsCommand::Hosts => print(
            &hosts::report(&connect().await?.catalog(None).await?),
            output,
        ),
        DnsCommand::Delegation {
            zone,
            name_servers,
            contexts,
            system_namespace,
        } => print(
            &delegation::fetch(zone, name_servers, &contexts, &system_namespace).await?,
            output,
        ),
        DnsCommand::Check(arguments) => {
            let report = check::run(connection, &arguments).await;
            print(&report, output)?;
            report.to_result()
        }
    }
}
