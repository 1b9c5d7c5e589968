//! Lists the TCP connections that the processes of a network namespace have accepted.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};

use super::Network;

const TABLES: [&str; 2] = ["/proc/thread-self/net/tcp", "/proc/thread-self/net/tcp6"];
const LISTENING: &str = "0A";
/// The states in which a connection can still carry data in one direction: `ESTABLISHED`,
/// `FIN_WAIT1`, `FIN_WAIT2` and `CLOSE_WAIT`.
const OPEN: [&str; 4] = ["01", "04", "05", "08"];

/// An open connection to a port on which a socket listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AcceptedConnection {
    pub client: SocketAddr,
    pub server: SocketAddr,
}

impl Network {
    /// The accepted connections.
    ///
    /// # Errors
    /// Without the capability `SYS_ADMIN`.
    pub fn accepted_connections(&self) -> io::Result<Vec<AcceptedConnection>> {
        let mut rows = String::new();
        for path in TABLES {
            match self.enter(|| fs::read_to_string(path)) {
                Ok(table) => rows.push_str(&table),
                // The kernel has no IPv6.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(accepted(&rows))
    }
}

fn accepted(rows: &str) -> Vec<AcceptedConnection> {
    let mut listening = BTreeSet::new();
    let mut open = Vec::new();
    for (connection, state) in rows.lines().filter_map(parse_row) {
        if state == LISTENING {
            listening.insert(connection.server.port());
        } else if OPEN.contains(&state) {
            open.push(connection);
        }
    }

    open.retain(|connection| listening.contains(&connection.server.port()));
    open
}

/// The ends of a socket as if it were a server's, and its state. `None` for the heading.
fn parse_row(row: &str) -> Option<(AcceptedConnection, &str)> {
    let mut columns = row.split_ascii_whitespace().skip(1);
    let server = parse_address(columns.next()?)?;
    let client = parse_address(columns.next()?)?;
    Some((AcceptedConnection { client, server }, columns.next()?))
}

/// The kernel prints words of 32 bits in the byte order of the machine.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;

    let mut octets = Vec::new();
    for word in words.as_bytes().chunks(8) {
        let word = u32::from_str_radix(str::from_utf8(word).ok()?, 16).ok()?;
        octets.extend(word.to_ne_bytes());
    }

    let address = match <[u8; 4]>::try_from(octets) {
        Ok(ipv4) => IpAddr::from(ipv4),
        Err(octets) => IpAddr::from(<[u8; 16]>::try_from(octets).ok()?),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(SocketAddr::new(address.to_canonical(), port))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_the_side_of_the_server_is_listed() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let stream = TcpStream::connect(server).unwrap();
        let client = stream.local_addr().unwrap();
        let _accepted = listener.accept().unwrap();

        let mut all = accepted(&fs::read_to_string(TABLES[0]).unwrap());
        all.retain(|it| it.client == server || it.server == server);
        all.dedup();
        assert_eq!(all, [AcceptedConnection { client, server }]);
    }
}
