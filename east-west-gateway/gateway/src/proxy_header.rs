//! The PROXY protocol, version 2: a header before a connection that names its client.
//!
//! Load balancers can send it to the gateway, and the gateway to endpoints.

use std::io;
use std::net::SocketAddr;

use east_west_gateway_route::RefusalReason;
use federation_model::SpiffeId;
use ppp::v2::{Addresses, Builder, Command, Header, Protocol, Type, Version};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Size of the header without addresses.
const START: usize = 16;
/// Maximum size of the rest, in bytes. Load balancers send less than 200.
const MAX_REST: usize = 4_096;
/// In the record about TLS: the client used TLS, and a certificate on this connection.
const WITH_CERTIFICATE: u8 = 0b11;

/// Reads the header. Returns the address of the client, or `None` if the load balancer itself connects, for a health check.
pub async fn read(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<Option<SocketAddr>, RefusalReason> {
    let missing = |_: io::Error| RefusalReason::NoProxyHeader;
    let mut header = vec![0; START];
    stream.read_exact(&mut header).await.map_err(missing)?;
    let rest = header
        .last_chunk()
        .map_or(0, |length| usize::from(u16::from_be_bytes(*length)));
    if !header.starts_with(ppp::v2::PROTOCOL_PREFIX) || rest > MAX_REST {
        return Err(RefusalReason::NoProxyHeader);
    }
    header.resize(START + rest, 0);
    stream
        .read_exact(header.get_mut(START..).unwrap_or_default())
        .await
        .map_err(missing)?;
    let header = Header::try_from(header.as_slice()).map_err(|_| RefusalReason::NoProxyHeader)?;
    Ok(match header.addresses {
        _ if header.command == Command::Local => None,
        Addresses::IPv4(v4) => Some((v4.source_address, v4.source_port).into()),
        Addresses::IPv6(v6) => Some((v6.source_address, v6.source_port).into()),
        Addresses::Unspecified | Addresses::Unix(_) => None,
    })
}

/// The header for a client. Its identity is the common name in the record about TLS.
pub fn encode(client: SocketAddr, server: SocketAddr, id: &SpiffeId) -> io::Result<Vec<u8>> {
    let id = id.to_string();
    let length = u16::try_from(id.len()).map_err(io::Error::other)?;
    // The certificate was valid: 0.
    let mut tls = vec![WITH_CERTIFICATE, 0, 0, 0, 0, Type::SSLCommonName.into()];
    tls.extend(length.to_be_bytes());
    tls.extend(id.into_bytes());
    Builder::with_addresses(
        Version::Two | Command::Proxy,
        Protocol::Stream,
        same_family(client, server),
    )
    .write_tlv(Type::SSL, &tls)?
    .build()
}

/// The header has both addresses in one family.
fn same_family(client: SocketAddr, server: SocketAddr) -> (SocketAddr, SocketAddr) {
    // A listener on `[::]` sees IPv4 clients as `::ffff:a.b.c.d`.
    let [client, server] = [client, server]
        .map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
    let v6 = |address: SocketAddr| match address {
        SocketAddr::V4(v4) => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
        SocketAddr::V6(_) => address,
    };
    if client.is_ipv4() == server.is_ipv4() {
        (client, server)
    } else {
        (v6(client), v6(server))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn header_names_client_and_identity() {
        let id: SpiffeId = "spiffe://east.lab/isthmus/gateway".parse().unwrap();
        for (client, server, read_as) in [
            ("10.1.2.3:4711", "10.0.0.1:80", "10.1.2.3:4711"),
            ("[::ffff:10.1.2.3]:4711", "10.0.0.1:80", "10.1.2.3:4711"),
            ("[fd00::1]:4711", "[fd00::2]:80", "[fd00::1]:4711"),
            ("10.1.2.3:4711", "[fd00::2]:80", "[::ffff:10.1.2.3]:4711"),
        ] {
            let header = encode(client.parse().unwrap(), server.parse().unwrap(), &id).unwrap();
            let text = String::from_utf8_lossy(&header).into_owned();
            assert!(
                text.ends_with("spiffe://east.lab/isthmus/gateway"),
                "{text}"
            );
            let bytes = [header, b"data".to_vec()].concat();
            let mut stream = bytes.as_slice();
            assert_eq!(read(&mut stream).await, Ok(Some(read_as.parse().unwrap())));
            assert_eq!(stream, b"data", "only the header is read");
        }
    }

    #[tokio::test]
    async fn connection_without_header_is_refused() {
        let long = [ppp::v2::PROTOCOL_PREFIX, &[0x21, 0x11, 0xff, 0xff]].concat();
        for bytes in [
            &b""[..],
            b"GET / HTTP/1.1\r\nhost: a\r\n\r\n",
            &long,
            b"PROXY TCP4 1.1.1.1 2.2.2.2 1 2\r\n",
        ] {
            assert_eq!(read(&mut &*bytes).await, Err(RefusalReason::NoProxyHeader));
        }
    }
}
