//! `trust`: shows and manages trust domains.

pub mod assign;
pub mod certificates;
mod clusterset_ca;
pub mod federate;
pub mod revoke;
pub mod rotate;
pub mod status;

use crate::arguments::{ConnectionArgs, Format, TrustCommand};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::print;

/// Runs a subcommand; shows the status if there is none.
pub async fn run(
    connection: &ConnectionArgs,
    command: Option<TrustCommand>,
    output: Format,
) -> Result<(), Failure> {
    let connect = || Client::connect(connection);

    match command.unwrap_or(TrustCommand::Status) {
        TrustCommand::Status => print(&status::fetch(&connect().await?).await?, output),
        TrustCommand::Rotate {
            cluster,
            without,
            detach,
        } => print(
            &rotate::rotate(&connect().await?, &cluster, &without, detach).await?,
            output,
        ),
        TrustCommand::RotateClusterset(arguments) => print(
            &clusterset_ca::rotate(connection, &arguments).await?,
            output,
        ),
        TrustCommand::Abort { cluster } => {
            print(&rotate::abort(&connect().await?, &cluster).await?, output)
        }
        TrustCommand::Assign {
            cluster,
            trust_domain,
        } => print(
            &assign::assign(&connect().await?, &cluster, &trust_domain).await?,
            output,
        ),
        TrustCommand::Federate {
            trust_domain,
            endpoint,
            endpoint_id,
            bundle,
        } => {
            let options = federate::Options {
                trust_domain: &trust_domain,
                endpoint: &endpoint,
                endpoint_id: endpoint_id.as_ref(),
                bundle: bundle.as_deref(),
            };
            print(
                &federate::federate(&connect().await?, &options).await?,
                output,
            )
        }
        TrustCommand::Unfederate { trust_domain } => print(
            &federate::unfederate(&connect().await?, &trust_domain).await?,
            output,
        ),
        TrustCommand::Revoke {
            what,
            trust_domain,
            lift,
        } => {
            let target = revoke::Target::new(what, trust_domain)?;
            if lift {
                print(&revoke::lift(&connect().await?, &target).await?, output)
            } else {
                revoke::revoke(connection, &target, output).await
            }
        }
    }
}
