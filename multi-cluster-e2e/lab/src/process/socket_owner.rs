//! Finds the process that opened a TCP connection: first the inode of its socket, then the process
//! that has it open.

use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::path::{Path, PathBuf};

use socket2::{Domain, Protocol, Socket, Type};

/// `AF_NETLINK` and `NETLINK_SOCK_DIAG` (`linux/netlink.h`).
const NETLINK: (i32, i32) = (16, 4);

/// The owner of the client's socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SocketOwner<K> {
    /// One of the given processes.
    Process(K),
    /// Another process on this machine.
    OtherProcess,
    /// The client has closed the connection.
    Closed,
}

/// Finds which of `processes` (key and pid) opened the connection from `from` to `to`. IPv4 only.
pub fn socket_owner<K>(
    from: SocketAddr,
    to: SocketAddr,
    processes: impl IntoIterator<Item = (K, u32)>,
) -> SocketOwner<K> {
    let (SocketAddr::V4(from), SocketAddr::V4(to)) = (from, to) else {
        return SocketOwner::OtherProcess;
    };

    // Without sock_diag(7), read the table as text, which takes milliseconds.
    let inode = inode_from_kernel(from, to).unwrap_or_else(|_| {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap_or_default();
        inode_from_table(&table, from, to)
    });
    let Some(inode) = inode else {
        return SocketOwner::Closed;
    };

    let wanted = PathBuf::from(format!("socket:[{inode}]"));
    let owner = processes
        .into_iter()
        .find(|(_, pid)| has_open(*pid, &wanted));
    owner.map_or(SocketOwner::OtherProcess, |(key, _)| {
        SocketOwner::Process(key)
    })
}

fn has_open(pid: u32, wanted: &Path) -> bool {
    let Ok(open) = std::fs::read_dir(format!("/proc/{pid}/fd")) else {
        return false;
    };
    open.flatten()
        .any(|file| std::fs::read_link(file.path()).is_ok_and(|target| target == wanted))
}

/// Asks the kernel for the inode of a socket (sock_diag(7)). `None` if there is no such socket.
fn inode_from_kernel(from: SocketAddrV4, to: SocketAddrV4) -> io::Result<Option<u64>> {
    let mut socket = Socket::new(
        Domain::from(NETLINK.0),
        Type::RAW,
        Some(Protocol::from(NETLINK.1)),
    )?;

    // The kernel answers before `send` returns.
    socket.set_nonblocking(true)?;
    socket.send(&diag_request(from, to))?;
    let mut answer = [0; 512];
    let length = socket.read(&mut answer)?;
    parse_diag_response(answer.get(..length).unwrap_or_default())
}

/// Encodes `nlmsghdr` and `inet_diag_req_v2`, with both addresses as the client's socket sees them.
fn diag_request(from: SocketAddrV4, to: SocketAddrV4) -> Vec<u8> {
    const LENGTH: u32 = 72;
    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const REQUEST: u16 = 1;
    const ANY: [u8; 4] = [0xff; 4];

    let mut bytes = LENGTH.to_ne_bytes().to_vec();
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(REQUEST.to_ne_bytes());

    // Sequence number and port id, which are unused here; then AF_INET, IPPROTO_TCP, no extensions,
    // padding, and any state.
    bytes.extend([0; 8]);
    bytes.extend([2, 6, 0, 0]);
    bytes.extend(ANY);
    bytes.extend(from.port().to_be_bytes());
    bytes.extend(to.port().to_be_bytes());

    for address in [from, to] {
        bytes.extend(address.ip().octets());
        bytes.extend([0; 12]);
    }

    // Any interface, any cookie.
    bytes.extend([0; 4]);
    bytes.extend([ANY, ANY].concat());
    bytes
}

/// Reads the inode at the end of `inet_diag_msg`, or the error code of `nlmsgerr`.
fn parse_diag_response(bytes: &[u8]) -> io::Result<Option<u64>> {
    const ERROR: u16 = 2;
    const NOT_FOUND: i32 = 2;

    let invalid = || io::Error::new(io::ErrorKind::InvalidData, "unexpected netlink response");

    let kind = bytes
        .get(4..)
        .and_then(<[u8]>::first_chunk)
        .map(|kind| u16::from_ne_bytes(*kind));
    if kind == Some(ERROR) {
        let code = bytes
            .get(16..)
            .and_then(<[u8]>::first_chunk)
            .map(|code| -i32::from_ne_bytes(*code));
        return match code.ok_or_else(invalid)? {
            NOT_FOUND => Ok(None),
            code => Err(io::Error::from_raw_os_error(code)),
        };
    }

    let inode = bytes
        .get(84..)
        .and_then(<[u8]>::first_chunk)
        .map(|inode| u32::from_ne_bytes(*inode));

    // The socket of a closed connection has inode 0.
    Ok(Some(u64::from(inode.ok_or_else(invalid)?)).filter(|inode| *inode > 0))
}

/// Finds the inode in the text of `/proc/net/tcp` (field 10). Both addresses must match, because
/// the kernel reuses a local port for connections to different addresses.
fn inode_from_table(table: &str, from: SocketAddrV4, to: SocketAddrV4) -> Option<u64> {
    table.lines().skip(1).find_map(|line| {
        let mut fields = line.split_whitespace().skip(1);
        let ends = (
            parse_address(fields.next()?)?,
            parse_address(fields.next()?)?,
        );
        (ends == (from, to)).then(|| fields.nth(6)?.parse().ok())?
    })
}

/// Parses `0100007F:1F90` as 127.0.0.1:8080: the address in native byte order, the port in
/// big-endian hex.
fn parse_address(text: &str) -> Option<SocketAddrV4> {
    let (address, port) = text.split_once(':')?;
    let address = Ipv4Addr::from(u32::from_str_radix(address, 16).ok()?.to_ne_bytes());
    Some(SocketAddrV4::new(
        address,
        u16::from_str_radix(port, 16).ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn table_lookup_needs_both_addresses() {
        // The first line is a closed connection (state 06, TIME_WAIT) from the same port to another
        // address.
        let table = "\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:1F90 0100007F:C351 06 00000000:00000000 03:000010AA 00000000     0        0 0 3 0
   1: 0100007F:1F90 0100007F:C350 01 00000000:00000000 00:00000000 00000000     0        0 4242 1 0 20 4 30 10 -1
";

        let at = |port| SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
        assert_eq!(inode_from_table(table, at(8080), at(50_000)), Some(4242));
        assert_eq!(inode_from_table(table, at(8080), at(50_002)), None);
        assert_eq!(inode_from_table(table, at(8081), at(50_000)), None);
        assert_eq!(inode_from_table("", at(8080), at(50_000)), None);
    }

    #[test]
    fn finds_its_own_process_by_its_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let from = stream.local_addr().unwrap();
        let to = stream.peer_addr().unwrap();
        assert_eq!(
            socket_owner(from, to, [("other", 1)]),
            SocketOwner::OtherProcess
        );

        assert_eq!(
            socket_owner(from, to, [("other", 1), ("self", std::process::id())]),
            SocketOwner::Process("self")
        );

        // Kernel and table agree, where the kernel supports sock_diag(7).
        let (SocketAddr::V4(from), SocketAddr::V4(to)) = (from, to) else {
            panic!("not IPv4")
        };

        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        if let Ok(inode) = inode_from_kernel(from, to) {
            assert_eq!(inode, inode_from_table(&table, from, to));
        }

        let unused = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1);
        assert_eq!(
            socket_owner(unused.into(), to.into(), [("self", std::process::id())]),
            SocketOwner::Closed
        );
    }
}
