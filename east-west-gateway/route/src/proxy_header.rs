//! Parses the header of the PROXY protocol, versions 1 and 2, with which a load balancer names its
//! client.

use std::net::SocketAddr;

use ppp::{v1, v2};

use crate::prefix::{Parsed, may_start_with};
use crate::refusal::RefusalReason;

/// Maximum size of a header, in bytes. Load balancers send less than 200.
pub const MAX_HEADER: usize = V2_FIXED + 4_096;

const V1_PREFIX: &[u8] = b"PROXY ";
/// The receiver must ignore the rest of such a line.
const V1_UNKNOWN: &[u8] = b"PROXY UNKNOWN";
/// Maximum size of a line with its CRLF.
const V1_MAX: usize = 107;
/// Size of a binary header without addresses.
const V2_FIXED: usize = 16;
/// Version 2 with the command `LOCAL`. The receiver must ignore the family and the addresses.
const V2_LOCAL: u8 = 0x20;

const INVALID: RefusalReason = RefusalReason::NoProxyHeader;

/// The client in the header at the beginning of `bytes`. `None` if the header names none, as for a
/// health check. The address of the connection then applies.
///
/// # Errors
/// With [`RefusalReason::NoProxyHeader`], at the latest after [`MAX_HEADER`] bytes.
pub fn parse(bytes: &[u8]) -> Result<Parsed<Option<SocketAddr>>, RefusalReason> {
    if may_start_with(bytes, v2::PROTOCOL_PREFIX) {
        parse_binary(bytes)
    } else if may_start_with(bytes, V1_PREFIX) {
        parse_line(bytes)
    } else {
        Err(INVALID)
    }
}

fn parse_binary(bytes: &[u8]) -> Result<Parsed<Option<SocketAddr>>, RefusalReason> {
    let Some(&[.., command, _family, high, low]) = bytes.first_chunk::<V2_FIXED>() else {
        return Ok(Parsed::NeedMore);
    };
    let length = V2_FIXED + usize::from(u16::from_be_bytes([high, low]));
    if length > MAX_HEADER {
        return Err(INVALID);
    }

    let Some(header) = bytes.get(..length) else {
        return Ok(Parsed::NeedMore);
    };
    if command == V2_LOCAL {
        return Ok(Parsed::Complete {
            value: None,
            length,
        });
    }

    let value = match v2::Header::try_from(header).map_err(|_| INVALID)?.addresses {
        v2::Addresses::IPv4(v4) => Some((v4.source_address, v4.source_port).into()),
        v2::Addresses::IPv6(v6) => Some((v6.source_address, v6.source_port).into()),
        v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
    };
    Ok(Parsed::Complete { value, length })
}

fn parse_line(bytes: &[u8]) -> Result<Parsed<Option<SocketAddr>>, RefusalReason> {
    let Some(end) = bytes
        .windows(2)
        .take(V1_MAX - 1)
        .position(|pair| pair == b"\r\n")
    else {
        return if bytes.len() < V1_MAX {
            Ok(Parsed::NeedMore)
        } else {
            Err(INVALID)
        };
    };
    let length = end + 2;
    if bytes.starts_with(V1_UNKNOWN) {
        return Ok(Parsed::Complete {
            value: None,
            length,
        });
    }

    let line = bytes.get(..length).unwrap_or_default();
    let value = match v1::Header::try_from(line).map_err(|_| INVALID)?.addresses {
        v1::Addresses::Tcp4(v4) => Some((v4.source_address, v4.source_port).into()),
        v1::Addresses::Tcp6(v6) => Some((v6.source_address, v6.source_port).into()),
        v1::Addresses::Unknown => None,
    };
    Ok(Parsed::Complete { value, length })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn binary(rest: &[u8]) -> Vec<u8> {
        [v2::PROTOCOL_PREFIX, rest].concat()
    }

    #[test]
    fn header_is_complete_with_its_last_byte() {
        for (header, client) in [
            (
                b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n".to_vec(),
                Some("192.0.2.1:1"),
            ),
            (
                b"PROXY TCP6 2001:db8::1 2001:db8::2 1 2\r\n".to_vec(),
                Some("[2001:db8::1]:1"),
            ),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (b"PROXY UNKNOWN a b c d e f\r\n".to_vec(), None),
            (
                binary(&[0x21, 0x11, 0, 12, 192, 0, 2, 1, 192, 0, 2, 2, 0, 1, 0, 2]),
                Some("192.0.2.1:1"),
            ),
            (
                binary(&[0x20, 0x11, 0, 12, 192, 0, 2, 1, 192, 0, 2, 2, 0, 1, 0, 2]),
                None,
            ),
            (binary(&[0x20, 0x11, 0, 0]), None),
            (binary(&[0x21, 0, 0, 0]), None),
        ] {
            for end in 0..header.len() {
                assert_eq!(
                    parse(&header[..end]),
                    Ok(Parsed::NeedMore),
                    "{header:?} to {end}"
                );
            }

            let value = client.map(|client| client.parse().unwrap());
            let sent = [&header[..], b"data\r\n"].concat();
            assert_eq!(
                parse(&sent),
                Ok(Parsed::Complete {
                    value,
                    length: header.len()
                })
            );
        }
    }

    #[test]
    fn invalid_headers_are_rejected() {
        for bytes in [
            vec![22],
            b"POST / HTTP/1.1\r\n".to_vec(),
            b"PROXY TCP4 2001:db8::1 192.0.2.2 1 2\r\n".to_vec(),
            b"PROXY TCP4 192.0.2.1 192.0.2.2 1 65536\r\n".to_vec(),
            b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\rx\r\n".to_vec(),
            [V1_UNKNOWN, &[b' '; 93], b"\r\n"].concat(),
            binary(&[0x21, 0x11, 0xff, 0xff]),
            binary(&[0x21, 0x11, 0, 0]),
            binary(&[0x22, 0, 0, 0]),
            binary(&[0x31, 0, 0, 0]),
        ] {
            assert_eq!(parse(&bytes), Err(INVALID), "{bytes:?}");
        }
    }
}
