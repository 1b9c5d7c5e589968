//! `isthmus-agent coredns`: forwards names under `clusterset.local` from the cluster's DNS to the
//! agent.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use agent_kubernetes::Client;
use agent_kubernetes::connect::{ClientOptions, connect};
use agent_kubernetes::coredns::{self, Listen, RestartPolicy};
use anyhow::{Context as _, bail, ensure};
use clap::{Args, Subcommand, ValueEnum};
use federation_model::ServiceId;

use super::PROBLEMS;
use crate::config::Config;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  isthmus-agent coredns print --dns-address 10.96.0.53
  isthmus-agent coredns print --dns-address 10.43.0.53 --backend rke2
  isthmus-agent coredns apply --config agent.toml
  isthmus-agent coredns apply --dns-service isthmus-system/isthmus-dns --restart
  isthmus-agent coredns remove --kubeconfig ~/.kube/config --context kind-east")]
pub(super) struct CoreDnsArgs {
    #[command(subcommand)]
    action: Action,
    /// The agent's configuration file, for the connection to the API server and the agent's
    /// namespace
    #[arg(long, value_name = "FILE", global = true)]
    config: Option<PathBuf>,
    /// The Service of the agent's DNS server [default: isthmus-dns in the configured namespace]
    #[arg(long, value_name = "NAMESPACE/NAME", global = true)]
    dns_service: Option<ServiceId>,
    /// The address of that Service, instead of its name
    #[arg(long, value_name = "IP", global = true, conflicts_with = "dns_service")]
    dns_address: Option<IpAddr>,
    /// Kubeconfig, if there is no configuration file [default: the service account of the pod]
    #[arg(long, value_name = "FILE", global = true, conflicts_with = "config")]
    kubeconfig: Option<PathBuf>,
    /// Context of the kubeconfig
    #[arg(long, value_name = "NAME", global = true, requires = "kubeconfig")]
    context: Option<String>,
    /// Restart the CoreDNS pods instead of waiting up to two minutes for a reload
    #[arg(long, global = true)]
    restart: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Print the stub zone, to add it by hand
    Print {
        /// Where the zone goes
        #[arg(long, value_enum, default_value_t = Backend::Corefile)]
        backend: Backend,
        /// The addresses of the plugin `bind`, if the other server blocks have it
        #[arg(long, value_name = "IP,...", value_delimiter = ',')]
        bind: Vec<String>,
    },
    /// Add the stub zone to CoreDNS, kube-dns or the DNS operator of OpenShift; the rest does not
    /// change
    Apply,
    /// Remove the stub zone
    Remove,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Backend {
    /// A server block for the Corefile
    Corefile,
    /// A patch for the ConfigMap coredns-custom (AKS, k3s)
    CorednsCustom,
    /// An entry for stubDomains of kube-dns (GKE)
    KubeDns,
    /// An entry for the DNS operator of OpenShift
    Openshift,
    /// A HelmChartConfig for RKE2
    Rke2,
    /// The values of the EKS add-on; reads the current Corefile from standard input
    Eks,
}

pub(super) async fn run(args: &CoreDnsArgs) -> ExitCode {
    match execute(args).await {
        Ok(output) => {
            print!("{output}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("isthmus-agent: {error:#}");
            ExitCode::from(PROBLEMS)
        }
    }
}

async fn execute(args: &CoreDnsArgs) -> anyhow::Result<String> {
    let restart = if args.restart {
        RestartPolicy::Always
    } else {
        RestartPolicy::IfNeeded
    };

    Ok(match &args.action {
        Action::Print { backend, bind } => {
            let dns = dns_address(args).await?;
            let listen = Listen {
                port: 53,
                bind: bind.join(" "),
            };

            match backend {
                Backend::Corefile => coredns::stub_zone(dns, &listen),
                Backend::CorednsCustom => coredns::custom_patch(dns, &listen),
                Backend::KubeDns => coredns::kube_dns_entry(dns),
                Backend::Openshift => coredns::openshift_server(dns),
                Backend::Rke2 => coredns::rke2_config(dns, &listen),
                Backend::Eks => coredns::eks_values(dns, &read_corefile()?)?,
            }
        }
        Action::Apply => {
            let dns = dns_address(args).await?;
            format!(
                "{}\n",
                coredns::apply(&client(args).await?, dns, restart).await?
            )
        }
        Action::Remove => remove(&client(args).await?, restart).await?,
    })
}

/// Removes the stub zone, and returns the output of the command.
pub(super) async fn remove(client: &Client, restart: RestartPolicy) -> anyhow::Result<String> {
    Ok(match coredns::remove(client, restart).await {
        // The block can belong to another product, so it must not stop an uninstallation.
        Err(remains @ coredns::CoreDnsError::Remains { .. }) => format!("warning: {remains}\n"),
        result => format!("{}\n", result?),
    })
}

/// An empty input is an error: values with only the stub zone would stop all other names from
/// resolving.
fn read_corefile() -> anyhow::Result<String> {
    let corefile =
        std::io::read_to_string(std::io::stdin()).context("cannot read standard input")?;
    ensure!(
        !corefile.trim().is_empty(),
        "standard input is empty; pass the output of `kubectl -n kube-system get configmap coredns -o \
         jsonpath={{.data.Corefile}}`, and run `kubectl exec` with -i"
    );
    Ok(corefile)
}

async fn client(args: &CoreDnsArgs) -> anyhow::Result<Client> {
    let options = match &args.config {
        Some(file) => {
            let config = Config::load(file)?;
            let kubernetes = config
                .kubernetes()
                .context("the configuration has no table [source.kubernetes]")?;
            ClientOptions {
                kubeconfig: kubernetes.kubeconfig.clone(),
                context: kubernetes.context.clone(),
            }
        }
        None => ClientOptions {
            kubeconfig: args.kubeconfig.clone(),
            context: args.context.clone(),
        },
    };

    Ok(connect(&options).await?)
}

async fn dns_address(args: &CoreDnsArgs) -> anyhow::Result<IpAddr> {
    if let Some(address) = args.dns_address {
        return Ok(address);
    }

    let service = match (&args.dns_service, &args.config) {
        (Some(service), _) => service.clone(),
        (None, Some(file)) => {
            let config = Config::load(file)?;
            let kubernetes = config
                .kubernetes()
                .context("the configuration has no table [source.kubernetes]")?;
            kubernetes.dns_service.clone()
        }
        (None, None) => {
            bail!("give --config FILE, --dns-service NAMESPACE/NAME or --dns-address IP")
        }
    };

    Ok(coredns::service_address(&client(args).await?, &service).await?)
}
