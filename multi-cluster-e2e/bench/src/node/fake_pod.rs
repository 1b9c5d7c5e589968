//! What a node proxy needs of a pod: a process with its own network namespace, in a control group
//! with the pod's UID.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Context, ensure};
use federation_kit::netns::Network;
use tokio::net::TcpSocket;

use super::NODE;
use crate::gateway::load::Echo;

/// Without TIME_WAIT, new connections do not use up the ports.
const NO_TIME_WAIT: &str = "echo 0 >/proc/sys/net/ipv4/tcp_max_tw_buckets";

pub(super) struct FakePod {
    pub(super) uid: String,
    pub(super) address: Ipv4Addr,
    pub(super) process: Child,
    group: PathBuf,
}

pub(super) fn shell(script: &str) -> anyhow::Result<()> {
    ensure!(
        Command::new("sh").args(["-ec", script]).status()?.success(),
        "failed: {script}"
    );
    Ok(())
}

/// Creates the network of the node.
pub(super) fn create_bridge() -> anyhow::Result<()> {
    shell(&format!(
        "ip link set lo up; ip link add pods up type bridge; ip address add {NODE}/24 dev pods; {NO_TIME_WAIT}"
    ))
}

impl FakePod {
    pub(super) async fn start(address: Ipv4Addr) -> anyhow::Result<Self> {
        let mut roots = ["/sys/fs/cgroup", "/sys/fs/cgroup/pids"]
            .map(Path::new)
            .into_iter();
        let uid = format!("isthmus-bench-{:08x}", address.to_bits());
        let group = roots
            .find(|root| root.join("cgroup.procs").exists())
            .context("no control groups")?
            .join(format!("pod{uid}"));
        fs::create_dir_all(&group)?;

        let process = Command::new("unshare")
            .args([
                "--net",
                "sh",
                "-ec",
                "ip link set lo up; exec sleep infinity",
            ])
            .spawn()?;

        let mut pod = Self {
            uid,
            address,
            process,
            group,
        };

        while fs::read_to_string(format!("/proc/{}/comm", pod.process.id()))? != "sleep\n" {
            ensure!(
                pod.process.try_wait()?.is_none(),
                "cannot create a network namespace"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }

        fs::write(pod.group.join("cgroup.procs"), pod.process.id().to_string())?;
        Ok(pod)
    }

    pub(super) fn network(&self) -> std::io::Result<Network> {
        Network::at(format!("/proc/{}/ns/net", self.process.id()).into())
    }

    /// Connects the pod to the bridge of the node.
    pub(super) fn attach(&self) -> anyhow::Result<()> {
        let pid = self.process.id();
        shell(&format!(
            "ip link add name to-{pid} up master pods type veth peer eth0 netns {pid}"
        ))?;

        let script = format!(
            "ip address add {}/24 dev eth0; ip link set eth0 up; ip route add default via {NODE}; {NO_TIME_WAIT}",
            self.address
        );
        shell(&format!("nsenter --net --target {pid} sh -ec '{script}'"))
    }

    pub(super) fn echo(&self, port: u16) -> anyhow::Result<Echo> {
        let socket = self.network()?.enter(TcpSocket::new_v4)?;
        socket.bind((self.address, port).into())?;
        Echo::serve(socket.listen(1_024)?)
    }
}

impl Drop for FakePod {
    fn drop(&mut self) {
        let _ended = self
            .process
            .kill()
            .and_then(|()| self.process.wait())
            .and_then(|_| fs::remove_dir(&self.group));
    }
}
