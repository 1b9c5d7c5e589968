//! `up`: starts a lab in the foreground, or in a background process.

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;

use anyhow::{Context, anyhow, bail};
use clap::ValueEnum;
use federation_model::ClusterId;
use multi_cluster_e2e_lab::control::{self, ControlServer};
use multi_cluster_e2e_lab::lab::{Lab, Progress};
use multi_cluster_e2e_lab::layout::{Keep, Layout};
use multi_cluster_e2e_lab::overview;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::state::LabState;
use multi_cluster_e2e_lab::topology::Trust;
use multi_cluster_e2e_lab::wan::{LinkMode, WanSpec, check_nat_support};

use super::supervise::READY;
use super::{Output, print, progress};

/// The lab's directory without `--dir`.
pub(crate) const DEFAULT_DIR: &str = ".lab";

#[derive(Debug, clap::Args)]
pub(crate) struct Up {
    /// Run the lab in the background, and return when it is up.
    #[arg(long)]
    detach: bool,
    /// Output format of the overview that is printed when the lab is up.
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    output: Output,
    #[command(flatten)]
    options: LabOptions,
}

/// What the lab consists of.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct LabOptions {
    /// Directory of the lab; its YAML and logs are kept when the lab ends. Without this option, the
    /// lab uses .lab and removes it at the end.
    #[arg(long, value_name = "DIR", env = "ISTHMUS_LAB_DIR")]
    dir: Option<PathBuf>,
    /// Number of federation servers: 1, 3, 5 or 7.
    #[arg(long, value_name = "N", default_value_t = 3)]
    servers: usize,
    /// Names of the clusters. The example commands call from the first cluster to the second.
    #[arg(long, value_name = "A,B,C", value_delimiter = ',', default_values = ["east", "west", "south"])]
    clusters: Vec<ClusterId>,
    /// Run an Envoy in each cluster.
    #[arg(long)]
    envoy: bool,
    /// Whether each cluster creates its own CA, or all CAs are issued by one root.
    #[arg(long, value_enum, default_value_t)]
    trust: Trust,
    /// Simulate network links between clusters, or between a cluster and `servers`: round-trip
    /// time, and optionally jitter, packet loss and bandwidth, as in
    /// east-west=80ms,+10ms,1%,20mbit,east-south=30ms. Other links have no delay.
    /// `isthmus-lab link` changes links while the lab runs. With real packets, servers have links
    /// too: server-1-server-2, server-3-servers (to all others), or servers-servers (all).
    #[arg(long, value_name = "A-B=DELAY,LOSS%")]
    wan: Vec<WanSpec>,
    /// How the links are simulated [default: packets if possible, otherwise proxy]
    #[arg(long, value_enum, value_name = "MODE", requires = "wan")]
    links: Option<LinkMode>,
    /// Clusters without an inbound address. With root and nft, they are behind real NAT.
    #[arg(long, value_name = "CLUSTER", value_delimiter = ',')]
    nat: Vec<ClusterId>,
    /// Clusters that relay for all others.
    #[arg(long, value_name = "CLUSTER", value_delimiter = ',')]
    relay: Vec<ClusterId>,
    /// Listen on random ports of a private loopback address, so that several labs can start at the
    /// same time.
    #[arg(long)]
    random_ports: bool,
}

impl LabOptions {
    fn dir(&self) -> PathBuf {
        self.dir
            .clone()
            .unwrap_or_else(|| PathBuf::from(DEFAULT_DIR))
    }

    fn to_arguments(&self) -> Vec<String> {
        let clusters: Vec<&str> = self.clusters.iter().map(ClusterId::as_str).collect();
        let mut arguments = vec![
            "--servers".into(),
            self.servers.to_string(),
            "--clusters".into(),
            clusters.join(","),
        ];

        if self.envoy {
            arguments.push("--envoy".to_owned());
        }

        if self.random_ports {
            arguments.push("--random-ports".to_owned());
        }

        if self.trust == Trust::Shared {
            arguments.extend(["--trust".to_owned(), "shared".to_owned()]);
        }

        arguments.extend(
            self.wan
                .iter()
                .flat_map(|wan| ["--wan".to_owned(), wan.to_string()]),
        );

        if let Some(mode) = self.links.and_then(|mode| mode.to_possible_value()) {
            arguments.extend(["--links".to_owned(), mode.get_name().to_owned()]);
        }

        for (option, ids) in [("--nat", &self.nat), ("--relay", &self.relay)] {
            arguments.extend(ids.iter().map(|id| format!("{option}={id}")));
        }

        arguments
    }

    fn choose_link_mode(&self, progress: &Progress) -> LinkMode {
        if self.wan.is_empty() && self.nat.is_empty() {
            return LinkMode::Proxy;
        }

        let mode = self.links.unwrap_or_else(LinkMode::detect);
        progress(match mode {
            LinkMode::Proxy if self.wan.is_empty() => return mode,
            LinkMode::Proxy => {
                "simulating links with TCP proxies; real packets and links between servers need root"
            }
            LinkMode::Packets | LinkMode::Emulator => "simulating links with real packets",
        });
        mode
    }

    fn choose_real_nat(&self, links: LinkMode, progress: &Progress) -> bool {
        if self.nat.is_empty() {
            return false;
        }

        let support = match links {
            LinkMode::Proxy => Err(anyhow!("it needs links with real packets, and so root")),
            LinkMode::Packets | LinkMode::Emulator => check_nat_support(),
        };

        let names = self
            .nat
            .iter()
            .map(ClusterId::as_str)
            .collect::<Vec<_>>()
            .join(", ");

        progress(&match &support {
            Ok(()) => format!("putting {names} behind real NAT"),
            Err(error) => {
                format!(
                    "configuring {names} without an inbound address, but without real NAT: {error:#}"
                )
            }
        });
        support.is_ok()
    }
}

/// Runs the command.
pub(crate) async fn run(up: Up) -> anyhow::Result<ExitCode> {
    let dir = up.options.dir();
    if control::is_running(&dir).await {
        let dir = dir.display();
        bail!(
            "a lab already runs in {dir}: stop it with `isthmus-lab down --dir {dir}`, or choose another --dir"
        );
    }

    if up.detach {
        return detach(&up);
    }

    run_lab(&up.options, &progress, |state| {
        print_overview(state, up.output)
    })
    .await
}

/// Starts a lab, calls `on_ready`, and keeps the lab running until a signal or `isthmus-lab down`.
pub(crate) async fn run_lab(
    options: &LabOptions,
    progress: &Progress,
    on_ready: impl FnOnce(&LabState) -> anyhow::Result<()>,
) -> anyhow::Result<ExitCode> {
    let shutdown = federation_kit::signal::shutdown()?;
    tokio::pin!(shutdown);

    let keep = if options.dir.is_some() {
        Keep::Yes
    } else {
        Keep::No
    };

    let layout = Layout::create(&options.dir(), keep)?;
    let links = options.choose_link_mode(progress);

    let spec = LabSpec {
        servers: options.servers,
        clusters: options.clusters.clone(),
        envoy: options.envoy,
        trust: options.trust,
        wan: WanSpec::join(options.wan.clone()),
        links,
        nat: options.nat.clone(),
        real_nat: options.choose_real_nat(links, progress),
        relays: options.relay.clone(),
        ports: if options.random_ports {
            PortChoice::Random
        } else {
            PortChoice::Defaults
        },
        ..LabSpec::default()
    };

    let lab: Arc<Lab> = tokio::select! {
        lab = Lab::up(&spec, layout.clone(), progress) => lab?,
        _ = &mut shutdown => {
            // The reaper stops the processes that already run, because its pipe closes when this
            // process exits.
            progress("interrupted; stopping all processes");
            return Ok(ExitCode::from(130));
        }
    };

    let control = ControlServer::bind(&layout.control_socket())?;
    on_ready(&lab.state())?;

    let down_request = tokio::select! {
        request = control.run(&lab) => Some(request),
        _ = &mut shutdown => None,
    };
    progress("stopping all processes");
    lab.down().await?;

    if let Some(request) = down_request {
        request.confirm().await;
    }

    progress("the lab has ended");
    Ok(ExitCode::SUCCESS)
}

fn print_overview(state: &LabState, output: Output) -> anyhow::Result<()> {
    match output {
        Output::Json => print(&serde_json::to_string(state)?),
        Output::Table => print(&overview::text(state, &overview::this_program())),
    }
}

/// Starts `supervise` in the background and prints its progress until the lab is up.
fn detach(up: &Up) -> anyhow::Result<ExitCode> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("supervise").args(up.options.to_arguments());
    if let Some(dir) = &up.options.dir {
        command.arg("--dir").arg(dir);
    }

    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        // Not inherited: a program that reads our standard error to its end would wait for the
        // whole life of the lab.
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .context("cannot start the background process of the lab")?;

    let output = child
        .stdout
        .take()
        .context("the background process has no output pipe")?;

    for line in BufReader::new(output).lines() {
        let line = line?;
        if line == READY {
            print_overview(&LabState::read(&up.options.dir())?, up.output)?;
            return Ok(ExitCode::SUCCESS);
        }
        progress(&line);
    }

    bail!("the lab did not start; the last message above says why")
}
