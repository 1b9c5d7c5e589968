//! TUN devices, and the commands of iproute2 that configure them.

use std::os::fd::{AsFd, BorrowedFd};
use std::process::Command;

use anyhow::{Context, ensure};
use tun_rs::{DeviceBuilder, SyncDevice};

/// Size of a full packet, in bytes.
pub(crate) const MTU: usize = 1_500;
/// Packets that the kernel keeps while the router waits for a CPU: 0.8 s at 300 Mbit/s.
const QUEUE_PACKETS: usize = 20_000;

/// A non-blocking TUN device. It has no offloads, so the kernel splits large segments and computes
/// their checksums.
pub(crate) struct Device {
    tun: SyncDevice,
    pub(crate) name: String,
}

impl Device {
    pub(crate) fn create() -> anyhow::Result<Self> {
        // The kernel replaces %d with a free number.
        let tun = DeviceBuilder::new()
            .name("isthmus-wan%d")
            .enable(false)
            .build_sync();
        let tun = tun.context("cannot create a TUN device: links with real packets need root")?;
        tun.set_nonblocking(true)?;

        let device = Self {
            name: tun.name()?,
            tun,
        };
        run(&format!(
            "ip link set {} mtu {MTU} txqueuelen {QUEUE_PACKETS} up",
            device.name
        ))?;
        Ok(device)
    }

    /// Sets `net.ipv4.conf.DEVICE.<setting>`.
    pub(crate) fn set_ipv4(&self, setting: &str, value: &str) -> anyhow::Result<()> {
        let path = format!("/proc/sys/net/ipv4/conf/{}/{setting}", self.name);
        std::fs::write(&path, value).with_context(|| format!("cannot write {path}"))
    }

    /// The next packet, if one waits.
    pub(crate) fn receive<'a>(&self, buffer: &'a mut [u8]) -> Option<&'a mut [u8]> {
        let length = self.tun.recv(buffer).ok()?;
        buffer.get_mut(..length)
    }

    /// Passes a packet to the kernel. A packet that the kernel rejects is lost.
    pub(crate) fn send(&self, packet: &[u8]) {
        let _ = self.tun.send(packet);
    }
}

impl AsFd for Device {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.tun.as_fd()
    }
}

/// Checks that this process can create links with real packets.
///
/// # Errors
/// Without root, TUN devices or iproute2, or if the kernel's settings are read-only, as in many
/// containers.
pub fn check_support() -> anyhow::Result<()> {
    Device::create()?.set_ipv4("route_localnet", "1")
}

/// Runs `ip`, `tc` or `nft`. Arguments contain no spaces.
pub(crate) fn run(command: &str) -> anyhow::Result<()> {
    let mut words = command.split_whitespace();
    let program = words.next().unwrap_or_default();
    let output = Command::new(program).args(words).output();

    let package = if program == "nft" {
        "nftables"
    } else {
        "iproute2"
    };

    let output = output.with_context(|| format!("cannot run {program}: install {package}"))?;
    ensure!(
        output.status.success(),
        "`{command}` failed: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}
