//! Arguments of `ca`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use federation_model::{ClusterId, TrustDomain};
use federation_trust::ca::KeyKind;

use super::values::parse_dns_label;
use crate::verbs::ca::{OutputDir, parse_key_kind};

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
        /// Output directory and lifetime.
        #[command(flatten)]
        write: OutputArgs,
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
        /// Lifetime of the certificate in days.
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
    /// Issue an operator's certificate for --identity: OUT/cert.pem, OUT/key.pem and OUT/ca.pem.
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
