//! What the gateways send in reverse sessions and callbacks.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use east_west_gateway_route::RefusalReason;
use east_west_gateway_route::client_hello::MAX_WIRE;
use east_west_gateway_route::prefix::{
    PROXIED, ReverseHeader, parse_proxied, parse_reverse_header,
};
use federation_model::endpoint_list::stable_hash;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::codec::{Framed, LengthDelimitedCodec};

use crate::listen::hello::read_prefix;

/// The server name of a reverse session.
pub(super) const SERVER_NAME: &str = "reverse.isthmus.internal";
/// Interval of the pings in a session.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(1);

/// A ClientHello with what was read after it, and the other fields.
const MAX_MESSAGE: usize = 4 * MAX_WIRE;

/// One of the gateways behind an address. It is a hash, so a client cannot name an address that the
/// gateway does not know.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReplicaId(pub(super) u64);

impl ReplicaId {
    pub(super) fn of(internal_address: SocketAddr) -> Self {
        Self(stable_hash(&[&internal_address.to_string()]))
    }
}

/// Names a client that waits for its callback. It is random, and valid once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Ticket(pub(super) u128);

/// The fields of a [`ReverseHeader`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header {
    /// For a session, an unknown replica stands for any.
    pub(super) replica: ReplicaId,
    /// `None` for a session.
    pub(super) ticket: Option<Ticket>,
}

impl Header {
    pub(super) fn encode(self) -> Vec<u8> {
        ReverseHeader {
            replica: self.replica.0,
            ticket: self.ticket.map_or(0, |ticket| ticket.0),
        }
        .encode()
    }

    /// Removes the header from the first `bytes` of a connection, and reads the rest of it. `None`
    /// if they are something else.
    pub(crate) async fn read(
        stream: &mut (impl AsyncRead + Unpin),
        bytes: &mut Vec<u8>,
    ) -> Result<Option<Self>, RefusalReason> {
        let header = read_prefix(stream, bytes, parse_reverse_header).await?;
        Ok(header.map(|ReverseHeader { replica, ticket }| Self {
            replica: ReplicaId(replica),
            ticket: (ticket != 0).then_some(Ticket(ticket)),
        }))
    }
}

/// The first bytes of a connection, which say whether it goes through an HTTP proxy.
pub(super) fn with_proxied(is_proxied: bool, first: &[u8]) -> Vec<u8> {
    [if is_proxied { PROXIED } else { &[] }, first].concat()
}

/// The reverse of [`with_proxied`].
pub(crate) async fn read_proxied(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: &mut Vec<u8>,
) -> Result<bool, RefusalReason> {
    read_prefix(stream, bytes, |bytes| Ok(parse_proxied(bytes))).await
}

/// A message of the forwarding gateway: the response to a ping, or a client. A ping is any message
/// in the other direction.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Notice {
    /// In a response: the replica that sends it.
    #[prost(fixed64, tag = "1")]
    pub(super) replica: u64,
    /// In a response: all replicas of its cluster.
    #[prost(fixed64, repeated, tag = "2")]
    pub(super) replicas: Vec<u64>,
    /// For a client: the 16 bytes of its ticket.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) ticket: Bytes,
    /// For a client: its first bytes, with the whole ClientHello.
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) hello: Bytes,
}

impl Notice {
    pub(super) fn client(ticket: Ticket, hello: Bytes) -> Self {
        Self {
            ticket: ticket.0.to_be_bytes().to_vec().into(),
            hello,
            ..Self::default()
        }
    }

    pub(super) fn client_ticket(&self) -> Option<Ticket> {
        Some(Ticket(u128::from_be_bytes(
            self.ticket.as_ref().try_into().ok()?,
        )))
    }
}

/// Each message follows its length in four bytes.
pub(super) fn framed<S: AsyncRead + AsyncWrite>(stream: S) -> Framed<S, LengthDelimitedCodec> {
    let codec = LengthDelimitedCodec::builder()
        .max_frame_length(MAX_MESSAGE)
        .new_codec();
    Framed::with_capacity(stream, codec, 256)
}

#[cfg(test)]
mod tests {
    use federation_testkit::fixtures;
    use futures::SinkExt;
    use prost::Message;

    use super::*;

    #[tokio::test]
    async fn session_and_callback_are_those_of_the_previous_release() {
        let replica = ReplicaId::of("10.0.0.1:15443".parse().unwrap());
        let ticket = Ticket(9);
        let mut bytes = SERVER_NAME.as_bytes().to_vec();
        for (ticket, is_proxied) in [(None, false), (Some(ticket), true)] {
            let header = Header { replica, ticket }.encode();
            bytes.extend(with_proxied(is_proxied, &header));
        }

        let response = Notice {
            replica: replica.0,
            replicas: vec![replica.0, 7],
            ..Notice::default()
        };
        let mut session = framed(std::io::Cursor::new(Vec::new()));
        for notice in [response, Notice::client(ticket, "hello".into())] {
            let message = Bytes::from(notice.encode_to_vec());
            session.send(message).await.unwrap();
        }
        bytes.extend(session.into_inner().into_inner());

        fixtures::assert_unchanged("reverse-session.bin", bytes);
    }

    #[tokio::test]
    async fn header_is_read_in_any_parts_and_leaves_the_following_bytes() {
        let header = Header {
            replica: ReplicaId(7),
            ticket: Some(Ticket(9)),
        };
        let sent = [header.encode(), b"hello".to_vec()].concat();
        assert_eq!(sent[..25], *b"ISTHMUS100000000000000070");

        for (first, is_proxied) in (0..sent.len()).flat_map(|first| [(first, false), (first, true)])
        {
            let sent = with_proxied(is_proxied, &sent);
            let mut bytes = sent[..first].to_vec();
            let mut rest = &sent[first..];
            assert_eq!(read_proxied(&mut rest, &mut bytes).await, Ok(is_proxied));
            assert_eq!(Header::read(&mut rest, &mut bytes).await, Ok(Some(header)));
            assert_eq!([&bytes[..], rest].concat(), b"hello");
        }

        assert_eq!(
            Header::read(&mut &sent[..20], &mut Vec::new()).await,
            Err(RefusalReason::NoHello)
        );

        let mut bytes = Vec::new();
        assert_eq!(
            Header::read(&mut &[22, 3, 1][..], &mut bytes).await,
            Ok(None)
        );
        assert_eq!(bytes, [22, 3, 1]);
    }
}
