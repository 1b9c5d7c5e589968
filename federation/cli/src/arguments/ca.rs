//! Arguments of `ca`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use federation_model::{ClusterId, TrustDomain, UserRole};
use federation_trust::ca::KeyKind;

use super::values::parse_dns_label;
use crate::verbs::ca::{INTERMEDIATE_DAYS, OutputDir, parse_key_kind};

const EXAMPLES: &str = "\
Examples:
  isthmus ca init --clusterset lab --out ./ca
  isthmus ca issue --ca ./ca --clusterset lab --cluster east --out ./east --secret istio-system
  isthmus ca inspect ./east ./ca
  kubectl -n istio-system get secret cacerts -o yaml | isthmus ca inspect -
  isthmus ca bundle ./east --trust-domain east.lab > east.jwks
  isthmus ca verify pod.pem --as east.lab --bundle east.jwks

CA files are read from a directory or a Secret. Supported names: Istio's ca-cert.pem, ca-key.pem, cert-chain.pem and \
root-cert.pem; cert-manager's tls.crt, tls.key and ca.crt; and the files of `isthmus ca init`. Keys may be PKCS#8, SEC1 or PKCS#1.";

const INIT_EXAMPLE: &str = "\
Example:
  isthmus ca init --clusterset lab --out ./ca";

const SERVER_EXAMPLE: &str = "\
Example:
  isthmus ca server --clusterset lab --ca ./offline --out ./server-1 --secret";

const ISSUE_EXAMPLE: &str = "\
Example:
  isthmus ca issue --ca ./ca --clusterset lab --cluster east --out ./east --secret istio-system";

const SIGN_EXAMPLE: &str = "\
Example:
  isthmus ca sign east.csr --ca ./ca --clusterset lab --cluster east > cert-chain.pem";

const ADMIN_EXAMPLE: &str = "\
Example:
  isthmus ca admin --clusterset lab --ca ./ca --name ann --out ./ann";

const INSPECT_EXAMPLES: &str = "\
Examples:
  isthmus ca inspect ./east ./ca
  kubectl -n istio-system get secret cacerts -o yaml | isthmus ca inspect -";

const BUNDLE_EXAMPLE: &str = "\
Example:
  isthmus ca bundle ./east --trust-domain east.lab > east.jwks";

const VERIFY_EXAMPLE: &str = "\
Example:
  isthmus ca verify pod.pem --as east.lab --bundle east.jwks";

/// Subcommands of `ca`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum CaCommand {
    /// Create a root CA, the clusterset's CA and the first operator's certificate.
    ///
    /// OUT/root-cert.pem and OUT/root-key.pem: the root CA, which signs the clusters' CAs
    /// (`ca issue`). Store its key offline. OUT/ca.pem and OUT/ca-key.pem: the clusterset's CA, for
    /// the federation servers. OUT/admin/: the operator's certificate, for --identity.
    #[command(after_help = INIT_EXAMPLE)]
    Init {
        /// Name of the clusterset, which is also its trust domain.
        #[arg(long)]
        clusterset: TrustDomain,
        /// Key type: ecdsa-p256, ecdsa-p384, rsa-3072 or rsa-4096.
        #[arg(long, default_value_t, value_parser = parse_key_kind)]
        key: KeyKind,
        /// Create only the clusterset's CA, whose key stays offline. Each server then needs an
        /// intermediate CA from `ca server`.
        #[arg(long)]
        offline: bool,
        /// Output directory and lifetime.
        #[command(flatten)]
        write: OutputArgs,
    },
    /// Issue the intermediate CA of a federation server, from the CA of `ca init --offline`.
    ///
    /// OUT/ca.pem, OUT/ca-key.pem and OUT/issuer.pem are `ca.cert`, `ca.key` and `ca.issuer` in the
    /// server's configuration. A running server reads the new files by itself.
    #[command(after_help = SERVER_EXAMPLE)]
    Server {
        /// Name of the clusterset.
        #[arg(long)]
        clusterset: TrustDomain,
        /// Output directory of `ca init --offline`, or the directory of `install --offline-root`.
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// Also write OUT/secret.yaml: the Secret isthmus-clusterset-ca for this namespace.
        #[arg(long, value_name = "NAMESPACE", num_args = 0..=1, default_missing_value = "isthmus-system", value_parser = parse_dns_label)]
        secret: Option<String>,
        /// Output directory; created if missing.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Lifetime of the certificate in days.
        #[arg(long, default_value_t = INTERMEDIATE_DAYS, value_parser = clap::value_parser!(u64).range(1..=3_650))]
        days: u64,
        /// Overwrite existing files.
        #[arg(long)]
        force: bool,
    },
    /// Issue a cluster's CA from a shared root CA, in the format of Istio's cacerts.
    ///
    /// The CA can only sign leaf certificates of its own trust domain. Give OUT/cert-chain.pem and
    /// OUT/ca-key.pem to the cluster's agent (`ca` in its configuration), or the Secret to istiod.
    #[command(after_help = ISSUE_EXAMPLE)]
    Issue {
        /// Directory or Secret with the signing CA's certificate and key.
        #[arg(long, value_name = "DIR|FILE")]
        ca: PathBuf,
        /// Cluster and trust domain of the new CA.
        #[command(flatten)]
        owner: CaOwnerArgs,
        /// Key type: ecdsa-p256, ecdsa-p384, rsa-3072 or rsa-4096.
        #[arg(long, default_value_t, value_parser = parse_key_kind)]
        key: KeyKind,
        /// Let the CA sign any host name. Default: name constraints allow only names under svc and
        /// cluster.local, besides SPIFFE IDs.
        #[arg(long)]
        no_name_constraints: bool,
        /// Also write OUT/secret.yaml: the Secret cacerts for this namespace.
        #[arg(long, value_name = "NAMESPACE", num_args = 0..=1, default_missing_value = "istio-system", value_parser = parse_dns_label)]
        secret: Option<String>,
        /// Output directory and lifetime.
        #[command(flatten)]
        write: OutputArgs,
    },
    /// Sign the certificate request of a cluster's CA and print the certificate chain up to the
    /// root.
    ///
    /// The CA's key stays in the cluster. The agent creates such requests itself and passes them to
    /// the command in `ca.upstream` of its configuration.
    #[command(after_help = SIGN_EXAMPLE)]
    Sign {
        /// Certificate request, PEM; - reads standard input. Only its public key is used.
        #[arg(value_name = "FILE", default_value = "-")]
        request: PathBuf,
        /// Directory or Secret with the signing CA's certificate and key.
        #[arg(long, value_name = "DIR|FILE")]
        ca: PathBuf,
        /// Cluster and trust domain of the new CA.
        #[command(flatten)]
        owner: CaOwnerArgs,
        /// Let the CA sign any host name. Default: name constraints allow only names under svc and
        /// cluster.local, besides SPIFFE IDs.
        #[arg(long)]
        no_name_constraints: bool,
        /// Lifetime of the certificate in days.
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
    /// Issue an operator's certificate for --identity: OUT/cert.pem, OUT/key.pem and OUT/ca.pem.
    ///
    /// It is for emergencies, and for clustersets without Kubernetes. Otherwise, use `isthmus login`.
    #[command(after_help = ADMIN_EXAMPLE)]
    Admin {
        /// Name of the clusterset.
        #[arg(long)]
        clusterset: TrustDomain,
        /// Output directory of `ca init`.
        #[arg(long, value_name = "DIR")]
        ca: PathBuf,
        /// Name of the operator, as shown in the audit log.
        #[arg(long, default_value = "operator")]
        name: String,
        /// Role: viewer, operator or admin.
        #[arg(long, default_value = "admin")]
        role: UserRole,
        /// The only clusters that the role operator may drain. Default: all clusters.
        #[arg(long, value_name = "CLUSTER,...", value_delimiter = ',')]
        clusters: Vec<ClusterId>,
        /// Output directory; created if missing.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        /// Lifetime of the certificate in days.
        #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u64).range(1..=3_650))]
        days: u64,
        /// Overwrite existing files.
        #[arg(long)]
        force: bool,
    },
    /// Show certificates with their names, expiry dates and problems. Fails if there are problems.
    #[command(after_help = INSPECT_EXAMPLES)]
    Inspect {
        /// PEM files, directories or Secret manifests; - reads standard input.
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<PathBuf>,
    },
    /// Print the trust bundle of a trust domain: the CA certificates that may sign for it.
    #[command(after_help = BUNDLE_EXAMPLE)]
    Bundle {
        /// JWK set, PEM file of CA certificates, or directory with a cluster's CA.
        #[arg(value_name = "FILE|DIR")]
        from: PathBuf,
        /// Trust domain of the bundle.
        #[arg(long)]
        trust_domain: TrustDomain,
        /// Output format.
        #[arg(long, value_enum, default_value_t = BundleFormat::Jwks)]
        to: BundleFormat,
        /// Value of spiffe_sequence; increase it with every change.
        #[arg(long)]
        sequence: Option<u64>,
        /// Value of spiffe_refresh_hint: how often to check for a new bundle, in seconds.
        #[arg(long, value_name = "SECONDS")]
        refresh_hint: Option<u32>,
    },
    /// Verify a certificate chain against a trust domain's bundle, as servers, agents and gateways
    /// do.
    #[command(after_help = VERIFY_EXAMPLE)]
    Verify {
        /// Certificate chain, PEM, leaf certificate first.
        chain: PathBuf,
        /// Trust domain of the bundle.
        #[arg(long = "as", value_name = "TRUST-DOMAIN")]
        trust_domain: TrustDomain,
        /// Bundle of the trust domain, as for `ca bundle`.
        #[arg(long, value_name = "FILE|DIR")]
        bundle: PathBuf,
    },
}

/// The cluster that a CA signs for.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct CaOwnerArgs {
    /// Cluster that the CA signs for.
    #[arg(long)]
    pub cluster: ClusterId,
    /// Name of the clusterset.
    #[arg(long)]
    pub clusterset: TrustDomain,
    /// Trust domain of the cluster, for example cluster.local for a default Istio [default:
    /// CLUSTER.CLUSTERSET].
    #[arg(long)]
    pub trust_domain: Option<TrustDomain>,
}

/// Where a CA is written, and its lifetime.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct OutputArgs {
    /// Output directory; created if missing.
    #[arg(long, value_name = "DIR")]
    pub out: PathBuf,
    /// Lifetime of the certificate in days.
    #[arg(long, default_value_t = 3650, value_parser = clap::value_parser!(u64).range(1..=36_500))]
    pub days: u64,
    /// Overwrite existing files. An overwritten CA key cannot be recovered.
    #[arg(long)]
    pub force: bool,
}

impl OutputArgs {
    /// The output directory with its overwrite mode.
    pub fn dir(&self) -> OutputDir<'_> {
        OutputDir {
            path: &self.out,
            overwrite: self.force,
        }
    }
}

/// Format of a trust bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum BundleFormat {
    /// SPIFFE JWK set.
    Jwks,
    /// PEM certificates.
    Pem,
}
