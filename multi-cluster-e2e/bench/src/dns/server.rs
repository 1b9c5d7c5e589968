//! The DNS servers.

use std::fmt::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_dns::{DnsOptions, DnsServer, SharedTable};
use agent_ir::dns::{DnsKind, DnsPort, DnsService, DnsTable};
use anyhow::Context;
use federation_model::export::Protocol;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use prometheus_client::registry::Registry;
use tokio::process::Command;

use super::load;
use crate::kubernetes::services::NAMESPACE;
use crate::program::{Program, unused_address};

/// How long a server may need to start.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running server.
#[derive(Debug, Clone)]
pub(super) struct Server {
    pub(super) name: &'static str,
    pub(super) address: SocketAddr,
    /// A file with one query for each service.
    pub(super) queries: PathBuf,
    pub(super) process: Arc<Program>,
}

impl Server {
    /// Starts the server of the agent in a process of its own.
    pub(super) async fn isthmus(directory: &Path, services: usize) -> anyhow::Result<Self> {
        let address = unused_address().await?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["dns-server", &address.to_string(), &services.to_string()]);

        let process = Program::start(&mut command)?;
        Self::new(
            "isthmus",
            address,
            process,
            directory,
            "clusterset.local",
            services,
        )
        .await
    }

    /// The same with unbound. `None` if it is not installed.
    pub(super) async fn unbound(directory: &Path, services: usize) -> anyhow::Result<Option<Self>> {
        let address = unused_address().await?;
        let mut config = format!(
            "server:\n directory: \"{}\"\n username: \"\"\n chroot: \"\"\n pidfile: \"\"\n do-daemonize: no\n interface: {}@{}\n \
             local-zone: \"clusterset.local.\" static\n",
            directory.display(),
            address.ip(),
            address.port()
        );

        for number in 0..services {
            let name = name(number, "clusterset.local");
            let vip = vip(number);
            writeln!(config, " local-data: \"{name}. 5 A {vip}\"")?;
        }

        let file = directory.join("unbound.conf");
        std::fs::write(&file, config)?;

        let Some(process) =
            Program::start_peer(Command::new("unbound").arg("-d").arg("-c").arg(file))?
        else {
            return Ok(None);
        };

        Self::new(
            "unbound",
            address,
            process,
            directory,
            "clusterset.local",
            services,
        )
        .await
        .map(Some)
    }

    /// Waits until a server answers.
    pub(super) async fn new(
        name: &'static str,
        address: SocketAddr,
        process: Program,
        directory: &Path,
        zone: &str,
        services: usize,
    ) -> anyhow::Result<Self> {
        let queries = directory.join(format!("{name}.queries"));
        let lines: String = (0..services)
            .map(|number| format!("{} A\n", self::name(number, zone)))
            .collect();
        std::fs::write(&queries, lines)?;

        let server = Self {
            name,
            address,
            queries,
            process: Arc::new(process),
        };

        let answers = || async {
            Ok(match load::run(&server, Duration::from_secs(1)).await {
                Ok(_) => Condition::Met(()),
                Err(error) => Condition::NotMet(format!("{error:#}")),
            })
        };

        wait_until(&format!("answers of {name}"), START_TIMEOUT, answers).await?;
        Ok(server)
    }
}

fn name(number: usize, zone: &str) -> String {
    format!("s{number}.{NAMESPACE}.svc.{zone}")
}

/// An address in 240.0.0.0/8.
fn vip(number: usize) -> Ipv4Addr {
    Ipv4Addr::from(0xf000_0000 + u32::try_from(number).unwrap_or_default())
}

/// Runs the DNS server of the agent with generated services.
///
/// # Errors
/// If the address cannot be bound.
pub async fn serve(address: SocketAddr, services: usize) -> anyhow::Result<()> {
    let service = |number| {
        let port = DnsPort {
            name: Some("http".parse()?),
            protocol: Protocol::Tcp,
            port: 80,
        };

        let service = DnsService {
            kind: DnsKind::Vip(vec![vip(number).into()]),
            ports: vec![port],
        };
        anyhow::Ok((format!("{NAMESPACE}/s{number}").parse()?, Arc::new(service)))
    };

    let table = SharedTable::not_loaded();
    table.set(DnsTable {
        services: (0..services).map(service).collect::<anyhow::Result<_>>()?,
    });

    let options = DnsOptions::new(address, Vec::new());
    let server = DnsServer::bind(&options, table, &mut Registry::default()).await?;
    server
        .run(std::future::pending())
        .await
        .context("the DNS server failed")
}
