//! `isthmus-node join` and `isthmus-node leave`. Both can be repeated after an interruption.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use agent_api::gateway::CalledRequest;
use agent_data_plane::machine::Token;
use agent_inject::ambient::rules;
use clap::Parser;
use east_west_gateway_data_path::agent::AgentEndpoint;
use federation_kit::exit::{Exit, Failure, OrExit, chain};
use federation_kit::files::{create_private_dir, read_bounded, update, write_atomic};
use rand::distr::{Alphanumeric, SampleString};
use tokio::time::{Instant, sleep, timeout};

use super::{CA, CREDENTIAL, DIRECTORY, MachineConfig, RULES, consent, hosts, own_network};
use crate::agent::Client;
use crate::wait::has_rules;

const BINARY: &str = "/usr/local/bin/isthmus-node";
const CONFIG: &str = "/etc/isthmus-node.toml";
const UNIT: &str = "/etc/systemd/system/isthmus-node.service";
const MAX_TOKEN_BYTES: u64 = 1 << 20;
/// How long each step is retried. The agent can learn of a new WorkloadEntry later than the
/// machine.
const RETRY_TIME: Duration = Duration::from_secs(15);
const RETRY_DELAY: Duration = Duration::from_millis(300);

#[derive(Parser)]
#[command(name = "isthmus-node")]
enum Arguments {
    /// Add this virtual machine to the mesh, and start the systemd unit isthmus-node. Needs root
    /// and nft.
    #[command(after_help = "Example:\n  sudo ./isthmus-node join token.json")]
    Join {
        /// File with the output of `isthmus machine token`.
        token: PathBuf,
        /// Allow this `exec` probe of the WorkloadGroup to run as root, as a JSON array. Without
        /// it, join shows the command and asks.
        #[arg(long, value_name = "COMMAND")]
        allow_probe_command: Option<String>,
    },
    /// Remove the unit, the rules, the names and the credential. The ports of the machine then have
    /// no mTLS and no policies.
    Leave,
}

pub(crate) fn run() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(output) => {
            let _closed = output.print();
            return if output.use_stderr() {
                Exit::Usage
            } else {
                Exit::Success
            }
            .into();
        }
    };

    let result = match arguments {
        Arguments::Join {
            token,
            allow_probe_command,
        } => tokio::runtime::Runtime::new()
            .or_exit(Exit::Internal)
            .and_then(|runtime| runtime.block_on(join(&token, allow_probe_command.as_deref()))),
        Arguments::Leave => leave(),
    };

    result
        .inspect_err(|failure| eprintln!("isthmus-node: {failure}"))
        .map_or_else(|failure| failure.exit(), |()| Exit::Success)
        .into()
}

async fn join(file: &Path, allowed_command: Option<&str>) -> Result<(), Failure> {
    let text = read_bounded(file, MAX_TOKEN_BYTES).or_exit(Exit::Usage)?;
    let token = serde_json::from_str(String::from_utf8_lossy(&text).trim_start_matches('\u{feff}'))
        .ok()
        .filter(|token: &Token| !token.gateways.is_empty());
    let Token {
        machine,
        secret,
        gateways,
        ca,
        probe,
    } = token
        .ok_or("the file is not the output of `isthmus machine token`")
        .or_exit(Exit::Usage)?;
    if let Some(exec) = probe.as_ref().and_then(|probe| probe.exec.as_ref()) {
        let config = fs::read_to_string(CONFIG).unwrap_or_default();
        consent::require(&exec.command, allowed_command, &config, consent::ask)
            .or_exit(Exit::Usage)?;
    }
    nft("list tables")?;
    systemctl(&["daemon-reload"])?;

    let start = format!("{machine}/{secret}/");
    if !fs::read_to_string(CREDENTIAL).is_ok_and(|known| known.starts_with(&start)) {
        if Path::new(UNIT).exists() {
            return Err(Failure::new(
                Exit::Usage,
                "this machine has joined with another token; first run: isthmus-node leave",
            ));
        }

        create_private_dir(Path::new(DIRECTORY)).or_exit(Exit::Io)?;
        write(CA, &ca)?;
        write(RULES, "")?;
        write(
            CREDENTIAL,
            &(start + &Alphanumeric.sample_string(&mut rand::rng(), 32)),
        )?;
    }
    eprintln!("connecting to {}", gateways.join(", "));
    let config = MachineConfig { gateways, probe };
    authenticate(&config.agents()).await?;

    eprintln!("starting the unit isthmus-node");
    let host = toml::Value::try_from(config).or_exit(Exit::Internal)?;
    write(CONFIG, &toml::toml! { http_listen = "127.0.0.1:15020" max_connections = 20_000 access_log = false client_address = "original" host.machine = host }.to_string())?;
    write_atomic(
        Path::new(BINARY),
        &fs::read("/proc/self/exe").or_exit(Exit::Io)?,
        0o755,
    )
    .or_exit(Exit::Io)?;
    update(Path::new(UNIT), include_str!("isthmus-node.service"), 0o644).or_exit(Exit::Io)?;
    systemctl(&["enable", "isthmus-node"])?;
    systemctl(&["restart", "isthmus-node"])?;
    let started = Instant::now();
    while !has_rules() {
        if started.elapsed() > RETRY_TIME {
            return Err(Failure::new(
                Exit::Unavailable,
                "the node proxy has written no rules; see: journalctl -u isthmus-node",
            ));
        }
        sleep(RETRY_DELAY).await;
    }
    eprintln!("{machine} has joined");
    Ok(())
}

/// Any call uses up the token, so this sends empty statistics.
async fn authenticate(agents: &[AgentEndpoint]) -> Result<(), Failure> {
    let started = Instant::now();

    let mut problem = String::new();
    for agent in agents.iter().cycle() {
        if started.elapsed() >= RETRY_TIME {
            break;
        }

        let mut client = Client::new(agent.open(None).await.or_exit(Exit::Usage)?.channel);
        let result = timeout(RETRY_TIME / 3, client.called(CalledRequest::default())).await;

        problem =
            match result.unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("no response"))) {
                Ok(_) => return Ok(()),
                Err(status) if status.code() == tonic::Code::Unauthenticated => {
                    format!(
                        "{}; it works once, so delete the WorkloadEntry and create a new token",
                        status.message()
                    )
                }
                Err(status) => format!(
                    "cannot reach the agent; is the chart value ambient.machines true? {}",
                    chain(&status)
                ),
            };

        sleep(RETRY_DELAY).await;
    }

    Err(Failure::new(Exit::Unavailable, problem))
}

fn leave() -> Result<(), Failure> {
    if Path::new(UNIT).exists() {
        systemctl(&["disable", "--now", "isthmus-node"])?;
    }

    nft(&rules::remove())?;
    hosts::update(&[].into()).or_exit(Exit::Io)?;

    for path in [UNIT, CONFIG, DIRECTORY]
        .map(Path::new)
        .into_iter()
        .filter(|path| path.exists())
    {
        if path.is_dir() {
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        }
        .or_exit(Exit::Io)?;
    }

    eprintln!("this machine has left; delete its WorkloadEntry if it still exists");
    systemctl(&["daemon-reload"])
}

fn write(path: &str, text: &str) -> Result<(), Failure> {
    update(Path::new(path), text, 0o600).or_exit(Exit::Io)
}

fn nft(input: &str) -> Result<(), Failure> {
    own_network()
        .or_exit(Exit::Io)?
        .nft(input)
        .map_err(|error| format!("root and the package nftables are required: {error}"))
        .or_exit(Exit::Unavailable)
}

fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    let has_succeeded = Command::new("systemctl")
        .arg("--quiet")
        .args(arguments)
        .status()
        .is_ok_and(|status| status.success());
    if has_succeeded {
        return Ok(());
    }

    Err(format!(
        "`systemctl {}` failed; systemd is required",
        arguments.join(" ")
    ))
    .or_exit(Exit::Unavailable)
}
