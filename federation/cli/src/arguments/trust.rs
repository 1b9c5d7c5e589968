//! Arguments of `trust` and `clusters`.

use std::path::PathBuf;

use clap::Subcommand;
use federation_model::{ClusterId, EndpointUrl, Revoked, SpiffeId, TrustDomain};

use super::ClustersArgs;
use super::values::parse_seconds;

const TRUST_EXAMPLES: &str = "\
Examples:
  isthmus trust status
  isthmus trust rotate east
  isthmus trust revoke spiffe://east.lab/ns/demo/sa/echo
  isthmus trust federate partner.example --endpoint https://spiffe.partner.example/bundle";

const ROTATE_EXAMPLES: &str = "\
The rotation takes several steps. Each step waits until the agents, gateways and proxies of all clusters have applied the \
previous one, so no request fails. An agent with a self-made CA creates the next one itself. An agent whose CA comes from \
files uses the files' current content, and also starts a rotation when they change.

Examples:
  isthmus trust rotate east
  isthmus trust rotate east --detach && isthmus trust status
  isthmus trust rotate east --without south      # do not wait for south, which is gone";

const ROTATE_CLUSTERSET_EXAMPLES: &str = "\
It needs only a kubeconfig for each cluster, and restarts each server three times. Traffic between services is not affected. The \
new CA is saved in --home. Earlier logins, join tokens, operator certificates and recovery keys become invalid. After an \
interruption, repeat the command.

Examples:
  isthmus trust rotate-clusterset
  isthmus trust rotate-clusterset --offline-root /media/usb/isthmus
  isthmus trust rotate-clusterset --context east --context west --without south";

const ABORT_EXAMPLE: &str = "\
Example:
  isthmus trust abort east";

const ASSIGN_EXAMPLE: &str = "\
The servers reject an agent that changes its trust domain without this command. The present trust domain stays valid until \
the agent registers with the new one. The cluster then gets all access that policies and trustDomainAliases give to that name.

Example:
  isthmus trust assign west corp.example";

const FEDERATE_EXAMPLES: &str = "\
The servers refresh the bundle at the interval that it asks for and distribute it to all clusters. Workloads can then \
authenticate peers of that trust domain. This gives those peers no access to exports, which are granted to clusters only.

Examples:
  isthmus trust federate partner.example --endpoint https://spiffe.partner.example/bundle
  isthmus trust federate partner.example --endpoint https://10.0.0.9:8443 \\
      --endpoint-id spiffe://partner.example/spire/server --bundle partner.jwks";

const UNFEDERATE_EXAMPLE: &str = "\
Example:
  isthmus trust unfederate partner.example";

const REVOKE_EXAMPLES: &str = "\
Examples:
  isthmus trust revoke spiffe://east.lab/ns/demo/sa/echo
  isthmus trust revoke 4f:0a:33:91 --trust-domain east.lab
  isthmus trust revoke spiffe://lab/isthmus/admin/ann        # an administrator
  isthmus trust revoke 5c:71:09:e2 --trust-domain lab        # the intermediate CA of a server
  isthmus trust revoke spiffe://east.lab/ns/demo/sa/echo --lift

A serial number from the CA of a cluster also rotates that CA. The serial number of an agent also
revokes that agent.

Exit code 1 after the result: a reachable cluster can still have such connections.";

const CLUSTERS_EXAMPLES: &str = "\
Examples:
  isthmus clusters
  isthmus clusters list -o json
  isthmus clusters remove south";

const REMOVE_EXAMPLE: &str = "\
Example:
  isthmus clusters remove south";

/// Subcommands of `trust`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = TRUST_EXAMPLES)]
pub enum TrustCommand {
    /// Show all trust domains, their CA certificates and expiry dates, and any problems (default).
    #[command(after_help = TRUST_EXAMPLES)]
    Status,
    /// Replace a cluster's CA without interrupting traffic.
    #[command(after_help = ROTATE_EXAMPLES)]
    Rotate {
        /// Cluster whose CA is replaced.
        cluster: ClusterId,
        /// Disconnected clusters not to wait for; also applies to a rotation in progress.
        #[arg(long, value_name = "CLUSTER,...", value_delimiter = ',')]
        without: Vec<ClusterId>,
        /// Return immediately instead of waiting for the rotation to finish.
        #[arg(long)]
        detach: bool,
    },
    /// Replace the clusterset CA, which authenticates servers, agents and users; or move its key offline.
    #[command(after_help = ROTATE_CLUSTERSET_EXAMPLES)]
    RotateClusterset(RotateClustersetArgs),
    /// Abort a rotation and keep the previous CA.
    #[command(after_help = ABORT_EXAMPLE)]
    Abort {
        /// Cluster whose rotation is aborted.
        cluster: ClusterId,
    },
    /// Allow a cluster to change to another trust domain.
    #[command(after_help = ASSIGN_EXAMPLE)]
    Assign {
        /// Cluster that gets the trust domain.
        cluster: ClusterId,
        /// Name of the trust domain.
        trust_domain: TrustDomain,
    },
    /// Federate with a trust domain outside the clusterset, for example a SPIRE server's (SPIFFE
    /// Federation).
    #[command(after_help = FEDERATE_EXAMPLES)]
    Federate {
        /// Name of the trust domain.
        trust_domain: TrustDomain,
        /// URL of its bundle endpoint.
        #[arg(long, value_name = "URL")]
        endpoint: EndpointUrl,
        /// SPIFFE ID of the endpoint (profile https_spiffe) [default: authenticate it by Web PKI,
        /// profile https_web].
        #[arg(long, value_name = "SPIFFE-ID")]
        endpoint_id: Option<SpiffeId>,
        /// Initial bundle, used to authenticate the endpoint: a JWK set or PEM file.
        #[arg(long, value_name = "FILE")]
        bundle: Option<PathBuf>,
    },
    /// Stop federating with a trust domain. Its certificates are no longer trusted.
    #[command(after_help = UNFEDERATE_EXAMPLE)]
    Unfederate {
        /// Name of the trust domain.
        trust_domain: TrustDomain,
    },
    /// Revoke an identity or a certificate: connections that use it are closed and new ones
    /// rejected.
    #[command(after_help = REVOKE_EXAMPLES)]
    Revoke {
        /// SPIFFE ID (covers all its current and future certificates) or serial number of one
        /// certificate.
        #[arg(value_name = "SPIFFE-ID|SERIAL", value_parser = parse_revoked)]
        what: Revoked,
        /// Trust domain whose CA issued the certificate with this serial number.
        #[arg(long, value_name = "DOMAIN")]
        trust_domain: Option<TrustDomain>,
        /// Undo an earlier revocation.
        #[arg(long)]
        lift: bool,
    },
}

/// Arguments of `trust rotate-clusterset`.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct RotateClustersetArgs {
    /// The clusters.
    #[command(flatten)]
    pub clusters: ClustersArgs,
    /// Keep the key of the new CA only in this directory, as `install --offline-root` does.
    #[arg(long, value_name = "DIR")]
    pub offline_root: Option<PathBuf>,
    /// Clusters not to wait for. A cluster that misses a step needs a new token with --replace.
    #[arg(long, value_name = "CLUSTER,...", value_delimiter = ',')]
    pub without: Vec<ClusterId>,
    /// Maximum time to wait for each server and agent.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_seconds)]
    pub timeout: u64,
}

/// Subcommands of `clusters`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = CLUSTERS_EXAMPLES)]
pub enum ClustersCommand {
    /// List all clusters (default).
    #[command(after_help = CLUSTERS_EXAMPLES)]
    List,
    /// Limit the exports of a cluster, fix its region, or let its users log in.
    ///
    /// Options that are not given keep their values. By default, a cluster exports from all
    /// namespaces, chooses its region, and grants no role.
    Allow(super::AllowArgs),
    /// Remove a cluster, connected or not.
    ///
    /// Its exports are withdrawn, its certificates are no longer trusted and its connections are
    /// closed. It can join again with a new token, and then has its drains and grants.
    #[command(after_help = REMOVE_EXAMPLE)]
    Remove {
        /// Cluster to remove.
        cluster: ClusterId,
        /// Remove it even if it is connected, and the clients in a cluster lose their last target
        /// for a service.
        #[arg(long)]
        force: bool,
    },
}

fn parse_revoked(text: &str) -> Result<Revoked, String> {
    if text.contains("://") {
        return text
            .parse()
            .map(Revoked::Identity)
            .map_err(|error| format!("{error}"));
    }

    text.parse()
        .map(Revoked::Certificate)
        .map_err(|error| format!("neither a SPIFFE ID nor a serial number: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revoke_takes_a_spiffe_id_or_a_serial_number() {
        assert!(matches!(
            parse_revoked("spiffe://east.lab/a"),
            Ok(Revoked::Identity(_))
        ));
        assert!(matches!(
            parse_revoked("4f:0a"),
            Ok(Revoked::Certificate(_))
        ));

        for invalid in ["spiffe://east.lab", "https://east.lab/a", "east.lab/a", ""] {
            assert!(parse_revoked(invalid).is_err(), "{invalid}");
        }
    }
}
