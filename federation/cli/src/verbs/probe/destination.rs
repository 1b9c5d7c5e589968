//! The address to which the kernel has connected a socket.
//!
//! A socket load balancer replaces the address in `connect`, and Cilium hides that from
//! `getpeername`. The socket table of the kernel has the address in the packets, which a proxy sees
//! as the original destination. The DNAT of kube-proxy does not change it.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;

use tokio::net::TcpStream;

/// `None` without Linux's `/proc`.
pub(super) fn read(stream: &TcpStream) -> Option<SocketAddr> {
    let inode = std::fs::metadata(format!("/proc/self/fd/{}", stream.as_raw_fd()))
        .ok()?
        .ino()
        .to_string();

    let table = if stream.local_addr().ok()?.is_ipv4() {
        "/proc/net/tcp"
    } else {
        "/proc/net/tcp6"
    };

    let table = std::fs::read_to_string(table).ok()?;
    let row = table
        .lines()
        .find(|row| row.split_whitespace().nth(9) == Some(&inode))?;
    parse(row.split_whitespace().nth(2)?)
}

/// The kernel prints each four bytes of an address as a number in the byte order of the CPU.
fn parse(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..address.len()).step_by(8) {
        bytes.extend(
            u32::from_str_radix(address.get(start..start + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        );
    }

    let address = match <[u8; 4]>::try_from(bytes) {
        Ok(v4) => IpAddr::from(v4),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };

    Some(SocketAddr::new(
        address,
        u16::from_str_radix(port, 16).ok()?,
    ))
}

#[cfg(all(test, target_os = "linux", target_endian = "little"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn destination_comes_from_the_socket_table() {
        let listener = tokio::net::TcpListener::bind("127.0.0.2:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(
            read(&TcpStream::connect(address).await.unwrap()),
            Some(address)
        );

        assert_eq!(
            parse("000000FD000000000000000007000000:3AA4"),
            "[fd00::7]:15012".parse().ok()
        );
        assert_eq!(
            ["", "1:1", "0100007F", "0100007F0100007F:1"].map(parse),
            [None; 4]
        );
    }
}
