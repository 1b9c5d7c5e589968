//! The commands, one file each: server calls and the resulting report.

mod allow;
pub mod analyze;
pub mod audit;
pub mod authz;
pub mod ca;
pub mod check;
pub mod clusters;
pub mod completions;
pub mod connectivity;
pub mod dashboard;
pub mod dns;
pub mod drain;
pub mod drains;
pub mod explain;
pub mod explain_gateway;
pub mod explain_pod;
pub mod explain_request;
mod gather;
mod gitops;
pub mod incidents;
pub mod inject;
mod install;
mod join;
pub mod latency;
mod login;
mod machine;
pub mod members;
pub mod migrate;
mod network_policies;
pub mod plain_text;
mod probe;
mod promote;
pub mod proxy;
mod recover;
pub mod rehearse;
pub mod risks;
pub mod services;
pub mod simulate;
pub mod snapshot;
pub mod status;
pub mod token;
pub mod top;
pub mod traffic;
pub mod transfers;
pub mod trust;
mod uninstall;
mod upgrade;
pub mod version;
pub mod without_servers;

use std::time::Duration;

use crate::arguments::{
    Arguments, ClustersCommand, FailoverCommand, Format, MachineCommand, SnapshotCommand,
    TokenCommand, TokenFormat, Verb,
};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{note, print, write};

/// Runs one command.
pub async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Arguments {
        connection,
        output,
        verb,
    } = arguments;
    let connect = || Client::connect(&connection);

    match verb {
        Verb::Status => without_servers::status(&connection, output).await,
        Verb::Recover(arguments) => recover::run(&connection, &arguments, output).await,
        Verb::Gitops(command) => gitops::run(&connection, command, output).await,
        Verb::Promote(arguments) => promote::run(&connection, &arguments).await?.finish(output),
        Verb::Install(arguments) => install::run(&connection, &arguments, output).await,
        Verb::Join(arguments) => join::run(&connection, &arguments, output).await,
        Verb::Upgrade(arguments) => upgrade::run(&connection, &arguments, output).await,
        Verb::Uninstall(arguments) => {
            print(&uninstall::run(&connection, &arguments).await?, output)
        }
        Verb::Gather(arguments) => print(&gather::run(&connection, &arguments).await?, output),
        Verb::Login(arguments) => print(&login::login(&connection, &arguments).await?, output),
        Verb::Logout => print(&login::logout(&connection)?, output),
        Verb::Probe(command) => probe::run(command).await,
        Verb::Check {
            wait,
            critical_only,
            connectivity,
            skipped,
            clusters,
        } => {
            let options = check::Options {
                wait: wait.map(Duration::from_secs),
                critical_only,
            };

            let client = connect().await?;
            let mut check = check::check(&client, options).await?;
            if !critical_only {
                let risks = check::verify_secrets(&connection, &client).await;
                check.recovery_risks.extend(risks);
            }
            if connectivity {
                check.add_results(
                    connectivity::check(&connection, &clusters, &skipped, options.wait).await?,
                );
            }

            print(&check, output)?;
            check.to_result()
        }
        Verb::Traffic { service, from } => print(
            &traffic::fetch(&connect().await?, service.as_ref(), from.as_ref()).await?,
            output,
        ),
        Verb::Latency => {
            without_servers::list(&connection, output, latency::fetch, latency::report).await
        }
        Verb::Top(arguments) => top::run(&connect().await?, &arguments, output).await,
        Verb::Incidents(period) => Box::pin(incidents::run(&connection, period, output)).await,
        Verb::Transfers(arguments) => {
            Box::pin(transfers::run(&connection, arguments, output)).await
        }
        Verb::Dashboard(arguments) => dashboard::run(&connection, &arguments, output).await,
        Verb::Clusters {
            command: None | Some(ClustersCommand::List),
        } => without_servers::list(&connection, output, clusters::fetch, clusters::report).await,
        Verb::Clusters {
            command: Some(ClustersCommand::Remove { cluster, force }),
        } => print(
            &clusters::removal::remove_and_forget(&connection, &cluster, force).await?,
            output,
        ),
        Verb::Clusters {
            command: Some(ClustersCommand::Allow(arguments)),
        } => print(&allow::run(&connect().await?, &arguments).await?, output),
        Verb::Services { all } => {
            let fetch = async |client: &Client| services::fetch(client, all).await;
            without_servers::list(&connection, output, fetch, |catalog| {
                services::listed(catalog, all)
            })
            .await
        }
        Verb::Explain(arguments) => explain::run(&connection, arguments, output).await,
        Verb::Dns(command) => dns::run(&connection, command, output).await,
        Verb::Drain(arguments) => drain::drain(&connection, &arguments, output).await,
        Verb::Undrain(arguments) => drain::undrain(&connection, &arguments, output).await,
        Verb::Drains => {
            without_servers::list(&connection, output, drains::fetch, drains::report).await
        }
        Verb::Failover(FailoverCommand::Simulate { scenario, service }) => {
            let simulation =
                simulate::fetch(&connect().await?, &scenario, service.as_ref()).await?;
            print(&simulation, output)?;
            simulation.to_result()
        }
        Verb::Failover(FailoverCommand::Rehearse(arguments)) => {
            let rehearsal = rehearse::rehearse(&connect().await?, &arguments).await?;
            print(&rehearsal, output)?;
            rehearsal.to_result()
        }
        Verb::Members { command } => members::run(&connect().await?, command, output).await,
        Verb::Audit {
            after,
            follow: true,
            ..
        } => audit::follow(&connect().await?, after, output).await,
        Verb::Audit {
            after,
            last,
            follow: false,
        } => print(&audit::fetch(&connect().await?, after, last).await?, output),
        Verb::Snapshot(SnapshotCommand::Save { file }) => {
            print(&snapshot::save(&connect().await?, &file).await?, output)
        }
        Verb::Snapshot(SnapshotCommand::Inspect { file }) => {
            print(&snapshot::inspect(&file)?, output)
        }
        Verb::Snapshot(SnapshotCommand::Restore { file, data_dir }) => {
            print(&snapshot::restore(&file, &data_dir)?, output)
        }
        Verb::Trust { command } => trust::run(&connection, command, output).await,
        Verb::Ca(command) => ca::run(command, output),
        Verb::Token(TokenCommand::Create {
            cluster,
            trust_domain,
            replace,
            ttl,
            format,
            namespace,
            name,
        }) => {
            let options = federation_client::TokenOptions {
                ttl_seconds: ttl,
                trust_domain,
                replace,
            };

            let created = token::create(&connect().await?, &cluster, &options).await?;
            note(created.note().trim_end());

            match (format, output) {
                (TokenFormat::Token, _) => print(&created, output),
                (TokenFormat::Secret, Format::Table) => {
                    write(created.secret(&namespace, &name).as_bytes())
                }
                (TokenFormat::Secret, Format::Json) => {
                    print(&created.secret_object(&namespace, &name), output)
                }
            }
        }
        Verb::Token(TokenCommand::List) => print(&token::list(&connect().await?).await?, output),
        Verb::Token(TokenCommand::Revoke { id }) => {
            print(&token::revoke(&connect().await?, &id).await?, output)
        }
        Verb::Analyze(arguments) => analyze::run(&arguments, output).await,
        Verb::Migrate(arguments) => migrate::run(&arguments, output).await,
        Verb::Authz(command) => authz::run(&connection, command, output).await,
        Verb::Inject(arguments) => inject::run(&arguments, output).await,
        Verb::NetworkPolicies(arguments) => {
            network_policies::run(&connection, &arguments, output).await
        }
        Verb::Proxy(command) => proxy::run(command, output).await,
        Verb::Machine(MachineCommand::Token(arguments)) => {
            machine::token(&connection, &arguments).await
        }
        Verb::Version => print(&version::fetch(&connection).await, output),
        Verb::Completions { shell } => completions::run(shell),
    }
}
