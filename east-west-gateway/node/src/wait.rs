//! `isthmus-node wait`, the init container of ambient pods.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::process::ExitCode;
use std::time::Duration;

use agent_inject::ambient::rules::MARKER;

const INTERVAL: Duration = Duration::from_millis(50);

#[allow(
    clippy::disallowed_methods,
    reason = "this command has no async runtime"
)]
pub(crate) fn run() -> ExitCode {
    eprintln!(
        "waiting for the node proxy; if this lasts, see the pod isthmus-node of this node, by default in kube-system"
    );
    while !has_rules() {
        std::thread::sleep(INTERVAL);
    }
    ExitCode::SUCCESS
}

/// Whether the network namespace of this process has the rules.
pub(crate) fn has_rules() -> bool {
    probe().is_err_and(|error| error.kind() == io::ErrorKind::HostUnreachable)
}

fn probe() -> io::Result<usize> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_read_timeout(Some(INTERVAL))?;
    socket.connect(MARKER)?;
    socket.send(&[0])?;
    socket.recv(&mut [0])
}
