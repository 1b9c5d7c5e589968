//! Finds the user whose process has opened a TCP connection from the same machine, in the socket
//! tables of Linux.

use std::fmt::Write;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind};
use std::net::{IpAddr, SocketAddr};

const ROOT: u32 = 0;
/// The kernel can skip a row while other sockets close.
const ATTEMPTS: usize = 3;

/// Whether the connection from `client` to `server` belongs to root or to the user of this process.
/// It blocks while it reads the tables.
pub(super) fn is_trusted(client: SocketAddr, server: SocketAddr) -> io::Result<bool> {
    for _ in 0..ATTEMPTS {
        if let Some(owner) = find_owner(client, server)? {
            return Ok(owner == ROOT || owner == own_user()?);
        }
    }
    Ok(false)
}

/// A client can use an IPv6 socket for IPv4 addresses, whatever the socket of the server is.
fn find_owner(client: SocketAddr, server: SocketAddr) -> io::Result<Option<u32>> {
    let canonical = |address: SocketAddr| (address.ip().to_canonical(), address.port());
    let mapped = |address: SocketAddr| match address.ip() {
        IpAddr::V4(ip) => (ip.to_ipv6_mapped().into(), address.port()),
        ip => (ip, address.port()),
    };

    let ends = [client, server];
    for (path, ends) in [
        ("/proc/self/net/tcp", ends.map(canonical)),
        ("/proc/self/net/tcp6", ends.map(mapped)),
    ] {
        let table = match File::open(path) {
            Ok(table) => BufReader::new(table),
            // The kernel has no IPv6.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };

        let [local, remote] = ends.map(|(ip, port)| format_address(ip, port));
        for row in table.lines() {
            if let Some(owner) = owner_in_row(&row?, &local, &remote) {
                return Ok(Some(owner));
            }
        }
    }
    Ok(None)
}

/// As the kernel prints it: words of 32 bits in the byte order of the machine.
fn format_address(ip: IpAddr, port: u16) -> String {
    let octets = match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };

    let mut text = String::new();
    for word in octets.as_chunks::<4>().0 {
        let _ = write!(text, "{:08X}", u32::from_ne_bytes(*word));
    }
    format!("{text}:{port:04X}")
}

fn owner_in_row(row: &str, local: &str, remote: &str) -> Option<u32> {
    let mut columns = row.split_ascii_whitespace().skip(1);
    if columns.next()? != local || columns.next()? != remote {
        return None;
    }

    let user = columns.nth(4)?;
    // A socket that its process has closed has no inode, and seems to belong to root.
    if columns.nth(1)? == "0" {
        return None;
    }
    user.parse().ok()
}

/// The effective user id.
fn own_user() -> io::Result<u32> {
    let status = fs::read_to_string("/proc/self/status")?;
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    ids.and_then(|ids| ids.split_ascii_whitespace().nth(1)?.parse().ok())
        .ok_or_else(|| io::Error::other("/proc/self/status has no user id"))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn owner_is_found_for_each_family_until_the_client_closes() {
        let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
        for (listen, connect) in [
            ("127.0.0.1", "127.0.0.1"),
            ("127.0.0.1", "::ffff:127.0.0.1"),
            ("::ffff:127.0.0.1", "127.0.0.1"),
            ("::1", "::1"),
        ] {
            if !has_ipv6 && [listen, connect] != ["127.0.0.1"; 2] {
                continue;
            }

            let listener = TcpListener::bind((listen, 0)).unwrap();
            let port = listener.local_addr().unwrap().port();
            let stream = TcpStream::connect((connect, port)).unwrap();
            let (accepted, client) = listener.accept().unwrap();
            let server = accepted.local_addr().unwrap();

            assert!(is_trusted(client, server).unwrap(), "{connect} to {listen}");
            drop(stream);
            assert!(
                !is_trusted(client, server).unwrap(),
                "{connect} to {listen}"
            );
        }
    }

    #[test]
    fn row_names_the_owner_of_the_socket_of_the_client() {
        let row = "7: 0100007F:D431 0100007F:1CEA 01 00000000:00000000 00:00000000 00000000 65534 0 913 1";
        let (client, server) = ("0100007F:D431", "0100007F:1CEA");

        assert_eq!(owner_in_row(row, client, server), Some(65534));
        assert_eq!(owner_in_row(row, server, client), None);
    }
}
