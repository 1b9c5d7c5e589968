//! What a node proxy needs of a pod or a machine: a process with its own network namespace, in a
//! control group with the pod's UID. The control group is a fake, because only root can create one.
//! The tests on pods have real control groups.

use std::fs;
use std::io::{self, Write};
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use federation_kit::netns::Network;
use federation_model::testing::parse;
use federation_testkit::namespace::shell;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use tempfile::NamedTempFile;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

use super::kill;

/// The address of the bridge that connects all hosts.
pub const NODE: &str = "10.0.0.254";
/// Each host has a server on these ports.
const PORTS: [u16; 3] = [22, 5_432, 8_080];
/// Makes a server reset the connection.
pub const RESET: &[u8] = b"reset";
/// A server sends it after its client has closed its side.
pub const LAST_WORD: &[u8] = b"bye";

pub struct Host {
    pub network: Network,
    /// The number of connections that have reached its servers.
    pub accepted: Arc<AtomicUsize>,
    process: Child,
    /// What `/proc/PID/cgroup` shows for the process.
    cgroup_file: NamedTempFile,
}

impl Host {
    pub async fn start(uid: &str, address: &str) -> Self {
        let process = Command::new("unshare")
            .args(["--net", "sleep", "infinity"])
            .spawn()
            .unwrap();
        let pid = process.id();
        let has_namespace =
            async || fs::read_to_string(format!("/proc/{pid}/comm")).unwrap() == "sleep\n";
        eventually(DEADLINE, has_namespace).await.unwrap();

        let mut cgroup_file = NamedTempFile::new().unwrap();
        writeln!(cgroup_file, "0::/kubepods/pod{uid}").unwrap();

        let host = Self {
            network: Network::at(format!("/proc/{pid}/ns/net").into()).unwrap(),
            accepted: Arc::default(),
            process,
            cgroup_file,
        };
        host.enter_control_group();

        shell(&format!(
            "ip link add name to-{pid} up master pods type veth peer eth0 netns {pid}"
        ));
        host.shell(&format!(
            "ip link set lo up; ip link set eth0 up; ip address add {address}/24 dev eth0"
        ));
        host.shell(&format!("ip route add default via {NODE}"));
        for port in PORTS {
            host.listen(&format!("{address}:{port}"));
        }
        host
    }

    /// Ends the only process of the pod, and leaves its network namespace.
    pub fn end_container(&mut self) {
        kill(&mut self.process);
    }

    pub fn start_container(&mut self) {
        self.process = self
            .network
            .enter(|| Command::new("sleep").arg("infinity").spawn())
            .unwrap();
        self.enter_control_group();
    }

    /// Starts a server that echoes.
    pub fn listen(&self, address: &str) {
        let socket = self.network.enter(TcpSocket::new_v4).unwrap();
        socket.bind(parse(address)).unwrap();

        let listener = socket.listen(128).unwrap();
        let accepted = Arc::clone(&self.accepted);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                accepted.fetch_add(1, Ordering::SeqCst);
                tokio::spawn(echo(stream));
            }
        });
    }

    fn enter_control_group(&self) {
        let file = self.cgroup_file.path().display();
        shell(&format!(
            "mount --bind {file} /proc/{}/cgroup",
            self.process.id()
        ));
    }

    pub fn shell(&self, script: &str) -> String {
        self.network.enter(|| Ok(shell(script))).unwrap()
    }

    /// A connection on which the server has answered.
    pub async fn connect(&self, address: &str) -> Option<TcpStream> {
        let socket = self.network.enter(TcpSocket::new_v4).unwrap();
        let mut stream = within_deadline(socket.connect(parse(address))).await.ok()?;
        if is_open(&mut stream).await {
            Some(stream)
        } else {
            None
        }
    }

    pub async fn reaches(&self, address: &str) -> bool {
        self.connect(address).await.is_some()
    }

    pub async fn wait_until_it_reaches(&self, address: &str) -> TcpStream {
        eventually(DEADLINE, async || self.connect(address).await)
            .await
            .expect(address)
    }

    pub async fn wait_until_refused(&self, address: &str) {
        eventually(DEADLINE, async || !self.reaches(address).await)
            .await
            .expect(address);
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        kill(&mut self.process);
    }
}

async fn echo(mut stream: TcpStream) -> io::Result<()> {
    let mut buffer = vec![0; 16_384];
    loop {
        let length = stream.read(&mut buffer).await?;
        match &buffer[..length] {
            [] => return stream.write_all(LAST_WORD).await,
            RESET => return stream.set_zero_linger(),
            data => stream.write_all(data).await?,
        }
    }
}

pub async fn is_open(stream: &mut TcpStream) -> bool {
    stream.write_u8(b'?').await.is_ok()
        && within_deadline(stream.read_u8()).await.ok() == Some(b'?')
}

pub async fn wait_until_closed(stream: &mut TcpStream) {
    eventually(DEADLINE, async || !is_open(stream).await)
        .await
        .unwrap();
}
