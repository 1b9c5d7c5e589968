//! Arguments of `authz`.

use std::net::IpAddr;

use clap::Subcommand;
use federation_model::ServiceId;

use super::values::parse_service;
use super::{KubectlArgs, RequestArgs};

const CHECK_EXAMPLES: &str = "\
Examples:
  isthmus authz check --from web/frontend --to payments.shop --port 80 --path /pay --method POST
  isthmus authz check --from west/web/frontend --to payments.shop    # a client of the cluster west
  isthmus authz check --from none --to payments.shop                 # a client without mTLS
  isthmus authz check --from west/none --to payments.shop            # the same, under the clusterset name from west
  isthmus authz check --from none --address 203.0.113.7 --to istio-ingressgateway.isthmus-system

Exit code 1: some pods of the service deny the request.";

const MATRIX_EXAMPLES: &str = "\
Examples:
  isthmus authz matrix
  isthmus authz matrix --from west/web/frontend --from none -o json";

const PLAIN_TEXT_EXAMPLES: &str = "\
Examples:
  isthmus authz plain-text
  isthmus analyze strict.yaml --live    # only those that these PeerAuthentications would deny";

/// Authorization commands.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = MATRIX_EXAMPLES)]
pub enum AuthzCommand {
    /// Show whether a client is authorized for a service, which rule decides, and where.
    ///
    /// Asks the agent of the destination cluster, with kubectl. The agent of the client's cluster
    /// says whether the client has a proxy, without which it has the identity of its gateway.
    #[command(after_help = CHECK_EXAMPLES)]
    Check {
        /// The client: [CLUSTER/]NAMESPACE/SERVICE-ACCOUNT, a SPIFFE id, none, or CLUSTER/none for
        /// a pod without a sidecar that uses the clusterset name.
        #[arg(long, value_name = "CLIENT")]
        from: String,
        /// The IP address of the client, for rules with ipBlocks.
        #[arg(long, value_name = "IP")]
        address: Option<IpAddr>,
        /// The client sends another protocol than HTTP.
        #[arg(long)]
        tcp: bool,
        /// The destination service: payments.shop or shop/payments.
        #[arg(long, value_name = "SERVICE", value_parser = parse_service)]
        to: ServiceId,
        /// Port of the service. Default: all.
        #[arg(long, value_name = "PORT")]
        port: Option<u16>,
        /// A request of the client. Without it, the result is for all requests.
        #[command(flatten)]
        request: RequestArgs,
        /// The destination cluster.
        #[command(flatten)]
        cluster: KubectlArgs,
    },
    /// Show the authorized clients of each service of a cluster.
    #[command(after_help = MATRIX_EXAMPLES)]
    Matrix {
        /// A client, as in `authz check`. Can be repeated. Default: those of the cluster with a
        /// proxy, none, and the clients without a proxy of each other cluster.
        #[arg(long, value_name = "CLIENT")]
        from: Vec<String>,
        /// The destination cluster.
        #[command(flatten)]
        cluster: KubectlArgs,
    },
    /// Show which clients sent plaintext to pods with a sidecar within the last hour.
    ///
    /// They would be denied if a PeerAuthentication required mTLS.
    #[command(after_help = PLAIN_TEXT_EXAMPLES)]
    PlainText {
        /// The destination cluster.
        #[command(flatten)]
        cluster: KubectlArgs,
    },
}
