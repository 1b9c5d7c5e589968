//! Sends one DNS query to one server, and returns the response as it is. A resolver library would
//! hide flags and retry elsewhere.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use agent_dns::wire::{MAX_UDP_BYTES, Transport};
use federation_model::GlobalHost;
use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

/// Timeout of one attempt.
const TIMEOUT: Duration = Duration::from_secs(2);
const ATTEMPTS: usize = 3;

/// A server, and how to ask it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Server {
    pub(super) address: SocketAddr,
    pub(super) transport: Transport,
    pub(super) asks_recursion: bool,
}

impl Server {
    /// Repeats the query after a timeout, and over TCP after a truncated response.
    pub(super) async fn ask(mut self, name: &Name, kind: RecordType) -> io::Result<Message> {
        let mut query = Message::new(rand::random(), MessageType::Query, OpCode::Query);
        query.metadata.recursion_desired = self.asks_recursion;
        query.add_query(Query::query(name.clone(), kind));
        query
            .edns
            .insert(Edns::new())
            .set_max_payload(MAX_UDP_BYTES);

        for _ in 0..ATTEMPTS {
            let Ok(response) = timeout(TIMEOUT, self.exchange(&query)).await else {
                continue;
            };
            let response = response?;
            if !response.truncation || self.transport == Transport::Tcp {
                return Ok(response);
            }
            self.transport = Transport::Tcp;
        }

        Err(io::ErrorKind::TimedOut.into())
    }

    async fn exchange(self, query: &Message) -> io::Result<Message> {
        let packet = query.to_vec().map_err(io::Error::other)?;

        let mut received = Vec::with_capacity(u16::MAX.into());
        if self.transport == Transport::Udp {
            let any: IpAddr = if self.address.is_ipv4() {
                Ipv4Addr::UNSPECIFIED.into()
            } else {
                Ipv6Addr::UNSPECIFIED.into()
            };

            let socket = UdpSocket::bind((any, 0)).await?;
            socket.connect(self.address).await?;
            socket.send(&packet).await?;
            socket.recv_buf(&mut received).await?;
        } else {
            let mut stream = TcpStream::connect(self.address).await?;
            let length = u16::try_from(packet.len()).map_err(io::Error::other)?;
            stream
                .write_all(&[&length.to_be_bytes(), packet.as_slice()].concat())
                .await?;
            received.resize(stream.read_u16().await?.into(), 0);
            stream.read_exact(&mut received).await?;
        }

        match Message::from_vec(&received) {
            Ok(response)
                if response.id == query.id && response.message_type == MessageType::Response =>
            {
                Ok(response)
            }
            _ => Err(io::Error::other("invalid DNS response")),
        }
    }
}

/// The absolute name of a host.
pub(super) fn to_name(host: &GlobalHost) -> Name {
    agent_dns::record::name(&format!("{host}."))
}

/// A name as operators write it: in lower case, without the final dot.
pub(super) fn to_text(name: &Name) -> String {
    if name.is_root() {
        return ".".to_owned();
    }
    name.to_lowercase()
        .to_ascii()
        .trim_end_matches('.')
        .to_owned()
}

/// The targets of the NS records of `zone`.
pub(super) fn name_servers_in(records: &[Record], zone: &Name) -> BTreeSet<Name> {
    let target = |record: &Record| match &record.data {
        RData::NS(target) if record.name == *zone => Some(target.0.clone()),
        _ => None,
    };
    records.iter().filter_map(target).collect()
}

/// The mnemonic of the response code, for example `SERVFAIL`.
pub(super) fn code_of(response: &Message) -> String {
    format!("{:?}", response.response_code).to_uppercase()
}
