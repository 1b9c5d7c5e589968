//! `probe`: the server and the client in the pods of `check --connectivity`.
//!
//! The client sends [`PING`]. The server returns each datagram, and answers on TCP with a line: the
//! identity in the PROXY protocol header.

mod destination;

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures::future::join_all;
use ppp::v2::{Header, Type};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, UdpSocket, lookup_host};
use tokio::time::{Instant, sleep, timeout};

use crate::arguments::ProbeCommand;
use crate::failure::Failure;
use crate::output::write;
use crate::setup::probes::PORT;

/// As long as the fixed part of a PROXY protocol header.
const PING: &[u8; 16] = b"isthmus probe 1\n";
/// A latency is the median of this number of round trips.
const ROUND_TRIPS: usize = 5;
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(300);
/// In the record about TLS: flags, the result of the verification, and the type and length of the
/// common name.
const BEFORE_COMMON_NAME: usize = 8;

/// The result of one test.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The latency in microseconds, if it succeeded.
    pub micros: Option<u32>,
    /// Why it failed.
    pub error: Option<String>,
}

/// The result of `probe connect`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Connection {
    #[serde(flatten)]
    pub(super) attempt: Attempt,
    /// The address in the packets of the socket. Absent if the probe cannot read it.
    pub(super) destination: Option<SocketAddr>,
}

/// The results for one host. Without an address, the other tests do not run.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calls {
    /// The lookup of the name.
    pub dns: Attempt,
    /// A round trip on an open connection.
    pub tcp: Attempt,
    /// A round trip of a datagram.
    pub udp: Attempt,
    /// The SPIFFE ID that the remote gateway has verified; empty without mTLS.
    pub identity: String,
}

pub(super) async fn run(command: ProbeCommand) -> Result<(), Failure> {
    let results = match command {
        ProbeCommand::Serve => return serve(PORT).await.map_err(Failure::from_io),
        ProbeCommand::Call { wait, hosts } => {
            serde_json::json!(
                join_all(
                    hosts
                        .iter()
                        .map(|host| call_until(host, Duration::from_secs(wait)))
                )
                .await
            )
        }
        ProbeCommand::Connect { addresses } => {
            let connect = async |address| {
                let connected = timed(TcpStream::connect(address)).await;
                let destination = connected
                    .as_ref()
                    .ok()
                    .and_then(|(stream, _)| destination::read(stream));

                Connection {
                    attempt: attempt(connected.map(|(_, time)| time)),
                    destination,
                }
            };

            serde_json::json!(join_all(addresses.iter().map(connect)).await)
        }
    };

    write(results.to_string().as_bytes())
}

async fn serve(port: u16) -> io::Result<()> {
    // The first address accepts both families, unless the node has no IPv6.
    let addresses: [SocketAddr; 2] = [
        (Ipv6Addr::UNSPECIFIED, port).into(),
        (Ipv4Addr::UNSPECIFIED, port).into(),
    ];

    serve_on(
        TcpListener::bind(&addresses[..]).await?,
        UdpSocket::bind(&addresses[..]).await?,
    )
    .await
}

async fn serve_on(listener: TcpListener, socket: UdpSocket) -> io::Result<()> {
    let mut connections = tokio::task::JoinSet::new();

    let mut datagram = [0; PING.len()];
    loop {
        tokio::select! {
            Ok((stream, _)) = listener.accept() => drop(connections.spawn(timeout(6 * TIMEOUT, answer(stream)))),
            Ok((_, client)) = socket.recv_from(&mut datagram) => drop(socket.send_to(PING, client).await),
            _ = connections.join_next(), if !connections.is_empty() => {}
            else => return Err(io::Error::other("the sockets of the probe fail")),
        }
    }
}

async fn answer(mut stream: TcpStream) -> io::Result<()> {
    let mut message = [0; PING.len()];

    let mut identity = Vec::new();
    loop {
        stream.read_exact(&mut message).await?;
        if message == *PING {
            stream.write_all(&[&identity[..], b"\n"].concat()).await?;
            continue;
        }

        let mut rest = vec![
            0;
            message
                .last_chunk()
                .map_or(0, |length| u16::from_be_bytes(*length).into())
        ];

        stream.read_exact(&mut rest).await?;

        let bytes = [&message[..], &rest].concat();
        let header = Header::try_from(bytes.as_slice()).map_err(io::Error::other)?;
        let tls = header
            .tlvs()
            .flatten()
            .find(|record| record.kind == u8::from(Type::SSL));
        identity = tls
            .and_then(|tls| Some(tls.value.get(BEFORE_COMMON_NAME..)?.to_vec()))
            .unwrap_or_default();
    }
}

/// A new export needs some seconds to reach DNS, kube-proxy and the gateways.
async fn call_until(host: &str, wait: Duration) -> Calls {
    let started = Instant::now();
    loop {
        let calls = call(host, PORT).await;
        if (calls.tcp.micros.is_some() && calls.udp.micros.is_some()) || started.elapsed() >= wait {
            return calls;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn call(host: &str, port: u16) -> Calls {
    let lookup = async {
        lookup_host((host, port))
            .await?
            .next()
            .ok_or_else(|| io::Error::other("the name has no address"))
    };

    let (address, lookup_time) = match timed(lookup).await {
        Ok(found) => found,
        Err(error) => {
            return Calls {
                dns: attempt(Err(error)),
                ..Calls::default()
            };
        }
    };

    let mut identity = String::new();
    let tcp = attempt(ping_tcp(address, &mut identity).await);

    // Each lost datagram costs a timeout.
    let udp = if tcp.error.is_none() {
        attempt(ping_udp(address).await)
    } else {
        Attempt::default()
    };

    Calls {
        dns: attempt(Ok(lookup_time)),
        tcp,
        udp,
        identity: identity.trim().to_owned(),
    }
}

async fn ping_tcp(address: SocketAddr, identity: &mut String) -> io::Result<Duration> {
    let mut stream = BufReader::new(timed(TcpStream::connect(address)).await?.0);
    median(async || {
        identity.clear();
        stream.write_all(PING).await?;
        match stream.read_line(identity).await? {
            0 => Err(io::Error::other("the connection was closed")),
            _ => Ok(()),
        }
    })
    .await
}

async fn ping_udp(address: SocketAddr) -> io::Result<Duration> {
    let socket = UdpSocket::bind(if address.is_ipv4() {
        "0.0.0.0:0"
    } else {
        "[::]:0"
    })
    .await?;

    socket.connect(address).await?;
    median(async || {
        socket.send(PING).await?;
        socket.recv(&mut [0; PING.len()]).await.map(drop)
    })
    .await
}

async fn median(mut round_trip: impl AsyncFnMut() -> io::Result<()>) -> io::Result<Duration> {
    let mut times = [Duration::ZERO; ROUND_TRIPS];
    for time in &mut times {
        *time = timed(round_trip()).await?.1;
    }
    times.sort();
    Ok(times[ROUND_TRIPS / 2])
}

async fn timed<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<(T, Duration)> {
    let started = Instant::now();
    let value = timeout(TIMEOUT, work)
        .await
        .map_err(|_| io::Error::other(format!("no answer within {TIMEOUT:?}")))??;
    Ok((value, started.elapsed()))
}

fn attempt(result: io::Result<Duration>) -> Attempt {
    match result {
        Ok(time) => Attempt {
            micros: Some(time.as_micros().try_into().unwrap_or(u32::MAX)),
            error: None,
        },
        Err(error) => Attempt {
            micros: None,
            error: Some(error.to_string()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn probe_without_a_gateway_answers_without_an_identity() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let tcp = listener.local_addr().unwrap();
        let udp = socket.local_addr().unwrap();
        let server = tokio::spawn(serve_on(listener, socket));
        let mut identity = "unset".to_owned();
        ping_tcp(tcp, &mut identity).await.unwrap();
        assert_eq!(identity, "\n");

        ping_udp(udp).await.unwrap();
        server.abort();
    }
}
