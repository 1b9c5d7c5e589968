//! Writes the header of the PROXY protocol, version 2, which names the client of a connection to an
//! endpoint.

use std::io;
use std::net::SocketAddr;

use federation_model::SpiffeId;
use ppp::v2::{Builder, Command, Protocol, Type, Version};

/// In the record about TLS: the client used TLS, and a certificate on this connection.
const WITH_CERTIFICATE: u8 = 0b11;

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
    use east_west_gateway_route::prefix::Parsed;
    use east_west_gateway_route::proxy_header::parse;

    use super::*;

    #[test]
    fn header_names_client_and_identity() {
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

            let value = Some(read_as.parse().unwrap());
            assert_eq!(
                parse(&header),
                Ok(Parsed::Complete {
                    value,
                    length: header.len()
                })
            );
        }
    }
}
