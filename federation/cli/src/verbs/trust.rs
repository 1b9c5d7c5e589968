//! `trust`: shows and manages trust domains.

pub mod assign;
pub mod certificates;
pub mod federate;
pub mod revoke;
pub mod rotate;
pub mod status;

use crate::arguments::{Format, TrustCommand};
use crate::client::Client;
use crate::failure::Failure;
use crate::output::print;

/// Runs a subcommand; shows the status if there is none.
pub async fn run(
    client: &Client,
    command: Option<TrustCommand>,
    output: Format,
) -> Result<(), Failure> {
    match command.unwrap_or(TrustCommand::Status) {
        TrustCommand::Status => print(&status::fetch(client).await?, output),
        TrustCommand::Rotate {
            cluster,
            without,
            detach,
        } => print(
            &rotate::rotate(client, &cluster, &without, detach).await?,
            output,
        ),
        TrustCommand::Abort { cluster } => print(&rotate::abort(client, &cluster).await?, output),
        TrustCommand::Assign {
            cluster,
            trust_domain,
        } => print(
            &assign::assign(client, &cluster, &trust_domain).await?,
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
            print(&federate::federate(client, &options).await?, output)
        }
        TrustCommand::Unfederate { trust_domain } => {
            print(&federate::unfederate(client, &trust_domain).await?, output)
        }
        TrustCommand::Revoke {
            what,
            trust_domain,
            lift,
        } => print(
            &revoke::revoke(client, &what, trust_domain.as_ref(), lift).await?,
            output,
        ),
    }
}
