//! Arguments of `token`.

use clap::{Subcommand, ValueEnum};
use federation_model::{ClusterId, TrustDomain};

use super::values::{parse_dns_label, parse_seconds};

const TOKEN_EXAMPLES: &str = "\
Examples:
  isthmus token create --cluster north --ttl 1h > join-token
  isthmus token create --cluster north --format secret | kubectl apply -f -
  isthmus token create --cluster north --trust-domain corp.example > join-token
  isthmus token create --cluster north --replace > join-token
  isthmus token list
  isthmus token revoke 3f9c02";

/// Subcommands of `token`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = TOKEN_EXAMPLES)]
pub enum TokenCommand {
    /// Create a one-time join token for a cluster. It cannot be displayed again.
    #[command(after_help = TOKEN_EXAMPLES)]
    Create {
        /// Cluster that joins with the token.
        #[arg(long)]
        cluster: ClusterId,
        /// Trust domain that the cluster gets when it joins [default: CLUSTER.CLUSTERSET].
        #[arg(long, value_name = "DOMAIN")]
        trust_domain: Option<TrustDomain>,
        /// Let the agent that joins with the token replace the cluster's agent, whose certificates
        /// and CA then become invalid.
        #[arg(long)]
        replace: bool,
        /// Lifetime of the token, for example 90s, 30m, 12h or 7d.
        #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = parse_seconds)]
        ttl: u64,
        /// Output format.
        #[arg(long, value_enum, default_value_t = TokenFormat::Token)]
        format: TokenFormat,
        /// Namespace of the Secret: that of the agent.
        #[arg(long, default_value = "isthmus-system", value_parser = parse_dns_label)]
        namespace: String,
        /// Name of the Secret.
        #[arg(long, default_value = "isthmus-join", value_parser = parse_dns_label)]
        name: String,
    },
    /// List the join tokens that have not expired. Their secrets are not stored.
    #[command(after_help = TOKEN_EXAMPLES)]
    List,
    /// Revoke a join token. A cluster that has joined with it stays connected.
    #[command(after_help = TOKEN_EXAMPLES)]
    Revoke {
        /// Id of the token, or the beginning of it.
        id: String,
    },
}

/// Format of a join token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TokenFormat {
    /// The token only.
    Token,
    /// A Kubernetes Secret with the token under the key `token`, for `kubectl apply -f -`.
    Secret,
}
