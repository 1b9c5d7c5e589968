//! A Squid on loopback that requires Basic authentication, and opens tunnels only to loopback
//! addresses.

use std::fs::Permissions;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::loopback::LoopbackBlock;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::process::reaper::Reaper;
use multi_cluster_e2e_lab::process::{ProcessSpec, Supervisor, log_tail};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::TIMEOUT;
use tempfile::TempDir;
use tokio::net::TcpStream;

const NAME: &str = "squid";
/// Percent-encoded, both in a URL and in the requests of Squid to its helper.
pub(super) const PASSWORD: &str = "open%20sesame";

/// It has its own supervisor, because a lab needs it to start.
pub(super) struct Squid {
    address: SocketAddr,
    supervisor: Supervisor,
    dir: TempDir,
    _block: LoopbackBlock,
}

/// The bytes in all tunnels to one address, as the client of the proxy counts them.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    pub(super) sent: usize,
    pub(super) received: usize,
}

impl Squid {
    /// `None` if Squid is not installed. With `only_port`, it denies tunnels to other ports, as its
    /// default rule does for 443.
    pub(super) async fn start(only_port: Option<u16>) -> anyhow::Result<Option<Self>> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let dirs = std::env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]);
        let Some(program) = dirs.map(|dir| dir.join(NAME)).find(|file| file.is_file()) else {
            federation_testkit::skip("it needs Squid: run `make network-tools`");
            return Ok(None);
        };

        let block = LoopbackBlock::reserve_one()?;
        let address = Ports::new(PortChoice::Random).pick(block.daemon_address(), 0)?;
        let dir = tempfile::tempdir()?;
        let root = dir.path().display();
        let file = dir.path().join("squid.conf");

        let helper = format!(
            r#"while read -r it; do [ "$it" = 'west {PASSWORD}' ] && echo OK || echo ERR; done"#
        );
        std::fs::write(dir.path().join("auth.sh"), helper)?;
        std::fs::write(dir.path().join("access.log"), "")?;

        // If root starts Squid, it changes to another user.
        for (name, mode) in [(".", 0o755), ("auth.sh", 0o644), ("access.log", 0o666)] {
            std::fs::set_permissions(dir.path().join(name), Permissions::from_mode(mode))?;
        }

        let ports = only_port.map_or_else(|| "1-65535".to_owned(), |port| port.to_string());
        let config = format!(
            "http_port {address}
auth_param basic program /bin/sh {root}/auth.sh
acl users proxy_auth REQUIRED
acl loopback dst -n 127.0.0.0/8
acl SSL_ports port {ports}
http_access deny CONNECT !SSL_ports
http_access allow CONNECT loopback users
http_access deny all
logformat tunnels %ru %>Hs %>st %<st
access_log stdio:{root}/access.log tunnels
cache_log /dev/null
pid_filename none
cache_mem 0
pinger_enable off
visible_hostname squid
dns_nameservers 127.0.0.1
udp_incoming_address 127.0.0.1
shutdown_lifetime 0 seconds
"
        );

        std::fs::write(&file, config)?;

        // The service name keeps its shared memory apart from other instances.
        let service = format!("isthmus{}x{}", block.octet(), address.port());
        let args = vec![
            "-N".into(),
            "-d1".into(),
            "-n".into(),
            service.into(),
            "-f".into(),
            file.into(),
        ];

        let supervisor =
            Supervisor::new(Reaper::start(&Binaries::locate()?.program("isthmus-lab")?)?);
        let log = dir.path().join("output.log");

        supervisor.launch(ProcessSpec {
            name: NAME.to_owned(),
            program,
            args,
            log: log.clone(),
        })?;

        let listens = || async {
            let connected = TcpStream::connect(address).await.is_ok();
            Ok(if connected {
                Condition::Met(())
            } else {
                Condition::NotMet(log_tail(&log, 10))
            })
        };

        wait_until("Squid to listen", TIMEOUT, listens).await?;
        Ok(Some(Self {
            address,
            supervisor,
            dir,
            _block: block,
        }))
    }

    pub(super) fn url(&self, password: &str) -> String {
        format!("http://west:{password}@{}/", self.address)
    }

    /// Ends all tunnels, and Squid logs them.
    pub(super) async fn stop(&self) -> anyhow::Result<()> {
        self.supervisor.stop(NAME, false).await
    }

    pub(super) fn start_again(&self) -> anyhow::Result<()> {
        self.supervisor.start(NAME).map(drop)
    }

    /// Adds up the tunnels to `target` in the access log.
    pub(super) fn traffic_to(&self, target: SocketAddr) -> anyhow::Result<Traffic> {
        let log = std::fs::read_to_string(self.dir.path().join("access.log"))?;
        let prefix = format!("{target} 200 ");
        let mut traffic = Traffic::default();

        for (sent, received) in log
            .lines()
            .filter_map(|line| line.strip_prefix(&prefix)?.split_once(' '))
        {
            traffic.sent += sent.parse::<usize>()?;
            traffic.received += received.parse::<usize>()?;
        }

        Ok(traffic)
    }
}
