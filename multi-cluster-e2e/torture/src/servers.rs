//! Server processes on loopback that reach each other through proxies.

mod config;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use federation_client::AdminClient;
use federation_model::TrustDomain;
use multi_cluster_e2e_lab::admin;
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::ca::{self, write_secret};
use multi_cluster_e2e_lab::layout::{Layout, create_private_dir, remove_all};
use multi_cluster_e2e_lab::loopback::LoopbackBlock;
use multi_cluster_e2e_lab::observe::Observer;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::process::reaper::Reaper;
use multi_cluster_e2e_lab::process::{ProcessSpec, Status, Supervisor, log_tail};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use tokio::process::Command;

use crate::network::{Network, Peer, ServerPids, all_clients};

/// How long a server may take to become ready, and an `isthmus` command to end.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Log lines that an error message includes.
const LOG_LINES: usize = 20;
/// The name of the clusterset.
const CLUSTERSET: &str = "torture";

#[derive(Debug, Clone, Copy)]
pub struct ServerAddresses {
    /// The address for clients.
    pub api: ProxiedAddress,
    /// The address for other servers.
    pub raft: ProxiedAddress,
    /// The admin HTTP address.
    pub http: SocketAddr,
}

/// An address and the proxy in front of it.
#[derive(Debug, Clone, Copy)]
pub struct ProxiedAddress {
    /// The address on which the server listens.
    pub real: SocketAddr,
    /// The address of the proxy, to which the others connect.
    pub proxy: SocketAddr,
}

/// The servers of one federation.
#[derive(Debug)]
pub struct Servers {
    // Drop order: the processes before their directory.
    supervisor: Supervisor,
    layout: Layout,
    program: PathBuf,
    /// The path of `isthmus`.
    cli: PathBuf,
    observer: Observer,
    network: Network,
    pids: ServerPids,
    block: LoopbackBlock,
    ports: Ports,
    clusterset: TrustDomain,
    addresses: BTreeMap<u64, ServerAddresses>,
}

impl Servers {
    /// Creates the directory, the CA and the reaper, but no server yet.
    ///
    /// # Errors
    /// If a program is missing or a file cannot be written.
    pub fn prepare(network: Network) -> anyhow::Result<Self> {
        let binaries = Binaries::locate()?;
        let program = binaries.program("isthmus-server")?;
        let cli = binaries.program("isthmus")?;
        let supervisor = Supervisor::new(Reaper::start(&binaries.program("isthmus-lab")?)?);

        let layout = Layout::temporary()?;
        for path in layout.removed_at_end() {
            supervisor.remove_on_death(path);
        }

        let clusterset: TrustDomain = CLUSTERSET.parse()?;
        create_private_dir(&layout.root().join("logs"))?;
        ca::create(&layout, &clusterset)?;

        Ok(Self {
            supervisor,
            layout,
            program,
            cli,
            observer: Observer::new()?,
            network,
            pids: ServerPids::default(),
            block: LoopbackBlock::reserve_one()?,
            ports: Ports::new(PortChoice::Random),
            clusterset,
            addresses: BTreeMap::new(),
        })
    }

    /// Starts a new federation with the servers 1 to `count`, and waits until they are ready.
    ///
    /// # Errors
    /// If a server does not become ready.
    pub async fn bootstrap(&mut self, count: u64) -> anyhow::Result<()> {
        for id in 1..=count {
            self.assign_addresses(id)?;
        }

        let members = self.members();
        for id in 1..=count {
            self.launch(id, &members, false)?;
        }

        for id in 1..=count {
            self.wait_ready(id).await?;
        }

        Ok(())
    }

    /// Adds a server as an operator would: starts it without data, and waits until it is a voter.
    ///
    /// # Errors
    /// If it does not start or the `isthmus` command fails.
    pub async fn add(&mut self, id: u64) -> anyhow::Result<()> {
        self.assign_addresses(id)?;
        self.launch(id, &self.members(), true)?;
        let ServerAddresses { api, raft, http } = self.addresses_of(id)?;

        // A server is not ready before it is a member, but it is live.
        let poll = || async {
            Ok(Condition::from_result(
                self.observer.get(http, "/livez").await,
            ))
        };

        wait_until(&format!("server {id} to be live"), READY_TIMEOUT, poll).await?;
        let number = id.to_string();
        let api = api.proxy.to_string();
        let raft = raft.proxy.to_string();

        // The CLI must give up first, because it reports the cause.
        let timeout = format!("{}s", READY_TIMEOUT.as_secs() - 10);

        self.run_isthmus(&[
            "members",
            "add",
            &number,
            "--api",
            &api,
            "--raft",
            &raft,
            "--promote",
            "--timeout",
            &timeout,
        ])
        .await?;

        self.wait_ready(id).await
    }

    /// Removes a server as an operator would, and stops it.
    ///
    /// # Errors
    /// If the `isthmus` command fails.
    pub async fn remove(&mut self, id: u64) -> anyhow::Result<()> {
        self.run_isthmus(&["members", "remove", &id.to_string()])
            .await?;
        self.stop(id).await?;
        self.addresses.remove(&id);
        Ok(())
    }

    /// Kills all servers, and starts a new federation from a backup, with new servers at new
    /// addresses.
    ///
    /// # Errors
    /// If the backup is refused or a server does not become ready.
    pub async fn restore(&mut self, backup: &Path, ids: &[u64]) -> anyhow::Result<()> {
        for id in self.ids() {
            self.kill(id).await?;
        }

        self.addresses.clear();
        for id in ids {
            self.assign_addresses(*id)?;
        }

        let members = self.members();

        for id in ids {
            let data = self.data(*id);
            let args = [
                "snapshot",
                "restore",
                &backup.display().to_string(),
                "--data-dir",
                &data.display().to_string(),
            ];

            self.run_isthmus(&args).await?;
            self.launch(*id, &members, false)?;
        }

        for id in ids {
            self.wait_ready(*id).await?;
        }

        Ok(())
    }

    fn data(&self, id: u64) -> PathBuf {
        self.layout.server(id).join("data")
    }

    /// Runs `isthmus` as an operator, and returns its standard output.
    ///
    /// # Errors
    /// If it fails or does not end in time. The error contains its output.
    pub async fn run_isthmus(&self, args: &[&str]) -> anyhow::Result<String> {
        let servers: Vec<String> = self.addresses().into_values().collect();
        let run = Command::new(&self.cli)
            .args(args)
            .env("ISTHMUS_SERVERS", servers.join(","))
            .env("ISTHMUS_IDENTITY", self.layout.admin())
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output();

        let args = args.join(" ");
        let output = tokio::time::timeout(READY_TIMEOUT, run)
            .await
            .with_context(|| format!("`isthmus {args}` timed out"))?;
        let output = output.with_context(|| format!("cannot run {}", self.cli.display()))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();

        if !output.status.success() {
            bail!(
                "`isthmus {args}` failed with {}: {}{}",
                output.status,
                text(&output.stdout),
                text(&output.stderr)
            );
        }

        Ok(text(&output.stdout))
    }

    fn assign_addresses(&mut self, id: u64) -> anyhow::Result<()> {
        let mut pick = || self.ports.pick(self.block.daemon_address(), 0);
        let api = pick()?;
        let raft = pick()?;
        let http = pick()?;
        let any = (Ipv4Addr::LOCALHOST, 0).into();

        let proxied = |real, lookup| {
            let proxy = self
                .network
                .start_proxy(any, Peer::Server(id), real, lookup)?;
            anyhow::Ok(ProxiedAddress { real, proxy })
        };

        let addresses = ServerAddresses {
            api: proxied(api, all_clients())?,
            raft: proxied(raft, self.pids.server_lookup())?,
            http,
        };

        self.addresses.insert(id, addresses);
        Ok(())
    }

    fn members(&self) -> Vec<(u64, ServerAddresses)> {
        self.addresses
            .iter()
            .map(|(id, addresses)| (*id, *addresses))
            .collect()
    }

    fn launch(
        &self,
        id: u64,
        members: &[(u64, ServerAddresses)],
        join: bool,
    ) -> anyhow::Result<()> {
        let addresses = self.addresses_of(id)?;
        let dir = self.layout.server(id);
        create_private_dir(&dir)?;

        let config = config::render(&config::Options {
            id,
            clusterset: &self.clusterset,
            data: self.data(id),
            ca: self.layout.ca(),
            addresses,
            members,
            join,
        })?;

        let path = dir.join("server.toml");
        write_secret(&path, &config)?;

        let name = name(id);
        let pid = self.supervisor.launch(ProcessSpec {
            log: self.layout.log(&name),
            name,
            program: self.program.clone(),
            args: vec![OsString::from("--config"), path.into()],
        })?;

        self.pids.set(id, pid);
        Ok(())
    }

    /// The numbers of all servers.
    pub fn ids(&self) -> Vec<u64> {
        self.addresses.keys().copied().collect()
    }

    /// The addresses of a server.
    ///
    /// # Errors
    /// If there is no such server.
    pub fn addresses_of(&self, id: u64) -> anyhow::Result<ServerAddresses> {
        self.addresses
            .get(&id)
            .copied()
            .with_context(|| format!("there is no server {id}"))
    }

    /// The name of the clusterset.
    pub fn clusterset(&self) -> &TrustDomain {
        &self.clusterset
    }

    /// The client addresses, by server number.
    pub fn addresses(&self) -> BTreeMap<u64, String> {
        self.addresses
            .iter()
            .map(|(id, addresses)| (*id, addresses.api.proxy.to_string()))
            .collect()
    }

    /// Creates an operator's client for the servers at these addresses.
    ///
    /// # Errors
    /// If the operator's certificate cannot be read.
    pub fn operator(&self, servers: &[SocketAddr]) -> anyhow::Result<AdminClient> {
        admin::connect(&self.layout.admin(), servers)
    }

    /// Kills a server (SIGKILL).
    ///
    /// # Errors
    /// If there is no such server.
    pub async fn kill(&self, id: u64) -> anyhow::Result<()> {
        self.supervisor.stop(&name(id), true).await
    }

    /// Stops a server (SIGTERM).
    ///
    /// # Errors
    /// If there is no such server.
    pub async fn stop(&self, id: u64) -> anyhow::Result<()> {
        self.supervisor.stop(&name(id), false).await
    }

    /// Starts a stopped server again. Does nothing if it runs.
    ///
    /// # Errors
    /// If it cannot be started, or has exited unexpectedly.
    pub fn start(&self, id: u64) -> anyhow::Result<()> {
        match self.supervisor.status(&name(id))? {
            Status::Running { .. } => Ok(()),
            Status::Stopped => {
                self.pids.set(id, self.supervisor.start(&name(id))?);
                Ok(())
            }
            Status::Exited { how } => bail!(
                "server {id} exited unexpectedly ({how})\n{}",
                self.log_tail(id)
            ),
        }
    }

    /// Freezes a server (SIGSTOP).
    ///
    /// # Errors
    /// If there is no such server.
    pub async fn pause(&self, id: u64) -> anyhow::Result<()> {
        self.supervisor.pause(&name(id)).await
    }

    /// Continues a frozen server (SIGCONT).
    ///
    /// # Errors
    /// If there is no such server.
    pub async fn resume(&self, id: u64) -> anyhow::Result<()> {
        self.supervisor.resume(&name(id)).await
    }

    /// Waits until a server is ready.
    ///
    /// # Errors
    /// If it exits or takes too long. The error contains the end of its log.
    pub async fn wait_ready(&self, id: u64) -> anyhow::Result<()> {
        let http = self.addresses_of(id)?.http;
        let poll = || async {
            if let Status::Exited { how } = self.supervisor.status(&name(id))? {
                bail!("it exited unexpectedly ({how})");
            }
            Ok(Condition::from_result(self.observer.ready(http).await))
        };

        let waited = wait_until(&format!("server {id} to be ready"), READY_TIMEOUT, poll).await;
        waited.map(drop).map_err(|error| {
            error.context(format!(
                "last log lines of server {id}:\n{}",
                self.log_tail(id)
            ))
        })
    }

    /// The last log lines of a server.
    pub fn log_tail(&self, id: u64) -> String {
        log_tail(&self.layout.log(&name(id)), LOG_LINES)
    }

    /// The directory of all files, which exists as long as the federation.
    pub fn directory(&self) -> &Path {
        self.layout.root()
    }

    /// Stops all servers and removes their files.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub async fn down(&self) -> anyhow::Result<()> {
        for id in self.ids() {
            self.resume(id).await?;
        }

        self.supervisor.stop_all().await;
        for path in self.layout.removed_at_end() {
            remove_all(&path)?;
        }

        self.supervisor.dismiss_reaper().await;
        Ok(())
    }
}

fn name(id: u64) -> String {
    format!("server-{id}")
}
