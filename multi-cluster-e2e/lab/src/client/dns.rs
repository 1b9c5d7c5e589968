//! Queries one DNS server (RFC 1035): over UDP, and over TCP if the answer is truncated.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// Timeout of one attempt. Another attempt follows, since UDP may lose a datagram.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(500);
/// Number of attempts.
const ATTEMPTS: usize = 4;

/// The answer to a query.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DnsAnswer {
    /// The response code: `NOERROR`, `NXDOMAIN` and so on.
    pub status: String,
    /// The records of the answer section.
    pub records: Vec<DnsRecord>,
    /// The duration of the query, in microseconds.
    pub micros: u128,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct DnsRecord {
    /// The owner name.
    pub name: String,
    /// The time to live, in seconds.
    pub ttl: u32,
    /// The record type: `A`, `SRV` and so on.
    pub kind: String,
    /// The data in presentation format.
    pub data: String,
    /// The address of an A or AAAA record.
    #[serde(skip)]
    pub address: Option<IpAddr>,
}

impl DnsAnswer {
    /// Whether the name does not exist.
    pub fn is_nxdomain(&self) -> bool {
        self.status == "NXDOMAIN"
    }

    /// The addresses of all A and AAAA records.
    pub fn addresses(&self) -> Vec<IpAddr> {
        self.records
            .iter()
            .filter_map(|record| record.address)
            .collect()
    }

    /// One line for messages: the data of the records, or the response code if there are none.
    pub fn brief(&self) -> String {
        if self.records.is_empty() {
            return format!("{} without records", self.status);
        }
        self.records
            .iter()
            .map(|r| r.data.as_str())
            .collect::<Vec<_>>()
            .join(", ")
    }
}

/// Queries `server` for the records of type `kind` at `name`. The name is absolute, with or without
/// a final dot.
pub async fn query(server: SocketAddr, name: &str, kind: &str) -> anyhow::Result<DnsAnswer> {
    let kind: RecordType = kind
        .to_ascii_uppercase()
        .parse()
        .with_context(|| format!("{kind:?} is not a DNS record type: use A, AAAA or SRV"))?;
    let mut name = Name::from_ascii(name).with_context(|| format!("{name:?} is not a DNS name"))?;
    name.set_fqdn(true);
    let mut query = Message::new(rand::random(), MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name, kind));
    let bytes = query.to_vec().context("cannot encode the DNS query")?;

    let started = Instant::now();
    for _ in 0..ATTEMPTS {
        let Ok(answer) =
            tokio::time::timeout(ATTEMPT_TIMEOUT, over_udp(server, &bytes, query.metadata.id))
                .await
        else {
            continue;
        };

        let mut answer = answer?;
        if answer.metadata.truncation {
            answer = tokio::time::timeout(ATTEMPT_TIMEOUT, over_tcp(server, &bytes))
                .await
                .with_context(|| format!("the DNS server {server} does not answer over TCP"))??;
        }

        return Ok(to_dns_answer(&answer, started.elapsed()));
    }
    bail!("the DNS server {server} does not answer over UDP")
}

async fn over_udp(server: SocketAddr, query: &[u8], id: u16) -> anyhow::Result<Message> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;

    let mut buffer = vec![0; 4096];
    loop {
        let length = socket
            .recv(&mut buffer)
            .await
            .with_context(|| format!("no DNS server listens on {server}"))?;
        let answer = Message::from_vec(buffer.get(..length).unwrap_or_default())
            .context("the answer is not a DNS message")?;

        // Skips answers to earlier attempts.
        if answer.metadata.id == id {
            return Ok(answer);
        }
    }
}

async fn over_tcp(server: SocketAddr, query: &[u8]) -> anyhow::Result<Message> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_u16(u16::try_from(query.len())?).await?;
    stream.write_all(query).await?;

    let mut answer = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut answer).await?;
    ensure!(
        answer.len() > 2 && answer.get(..2) == query.get(..2),
        "the answer belongs to another query"
    );
    Message::from_vec(&answer).context("the answer is not a DNS message")
}

fn to_dns_answer(answer: &Message, took: Duration) -> DnsAnswer {
    let records = answer.answers.iter().map(|record| DnsRecord {
        name: record.name.to_string(),
        ttl: record.ttl,
        kind: record.record_type().to_string(),
        data: record.data.to_string(),
        address: match &record.data {
            RData::A(a) => Some(a.0.into()),
            RData::AAAA(aaaa) => Some(aaaa.0.into()),
            _ => None,
        },
    });

    DnsAnswer {
        status: status(answer.metadata.response_code),
        records: records.collect(),
        micros: took.as_micros(),
    }
}

/// The response codes as `dig` prints them.
fn status(code: ResponseCode) -> String {
    match code {
        ResponseCode::NoError => "NOERROR".to_owned(),
        ResponseCode::NXDomain => "NXDOMAIN".to_owned(),
        ResponseCode::ServFail => "SERVFAIL".to_owned(),
        ResponseCode::Refused => "REFUSED".to_owned(),
        ResponseCode::FormErr => "FORMERR".to_owned(),
        ResponseCode::NotImp => "NOTIMP".to_owned(),
        other => format!("{other:?}").to_uppercase(),
    }
}
