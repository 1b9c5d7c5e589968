//! Parses the two prefixes that gateways send before TLS. No TLS record begins like them.

use crate::refusal::RefusalReason;

/// Precedes a [`ReverseHeader`] or a forwarded ClientHello in the tunnel of an HTTP proxy.
pub const PROXIED: &[u8] = b"ISTHMUSP";
/// The beginning of a [`ReverseHeader`], with its version.
const MAGIC: &str = "ISTHMUS1";
const REPLICA_DIGITS: usize = 16;
const TICKET_DIGITS: usize = 32;
const HEADER_BYTES: usize = MAGIC.len() + REPLICA_DIGITS + TICKET_DIGITS;

/// The result of parsing all bytes that a connection has sent so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Parsed<T> {
    /// More bytes are needed.
    NeedMore,
    /// Further bytes do not change the result.
    Complete {
        /// What the bytes say.
        value: T,
        /// The number of bytes to remove. It is 0 if an optional prefix is absent.
        length: usize,
    },
}

/// The first bytes of a reverse session or a callback. They are not encrypted, because another
/// replica has to read them. The fields are in hexadecimal: another cluster chooses them and the
/// address, and must not be able to compose a command for some server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReverseHeader {
    /// The gateway that the connection is for.
    pub replica: u64,
    /// The client of a callback, or 0 for a session.
    pub ticket: u128,
}

impl ReverseHeader {
    /// The reverse of [`parse_reverse_header`].
    pub fn encode(self) -> Vec<u8> {
        format!("{MAGIC}{:016x}{:032x}", self.replica, self.ticket).into_bytes()
    }

    fn decode(fields: &[u8]) -> Option<Self> {
        // `from_str_radix` also accepts a sign.
        if !fields.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }

        let (replica, ticket) = str::from_utf8(fields)
            .ok()?
            .split_at_checked(REPLICA_DIGITS)?;
        Some(Self {
            replica: u64::from_str_radix(replica, 16).ok()?,
            ticket: u128::from_str_radix(ticket, 16).ok()?,
        })
    }
}

/// Whether `bytes` begin with [`PROXIED`].
pub fn parse_proxied(bytes: &[u8]) -> Parsed<bool> {
    if bytes.starts_with(PROXIED) {
        Parsed::Complete {
            value: true,
            length: PROXIED.len(),
        }
    } else if PROXIED.starts_with(bytes) {
        Parsed::NeedMore
    } else {
        Parsed::Complete {
            value: false,
            length: 0,
        }
    }
}

/// The header at the beginning of `bytes`, or `None` if they are something else.
///
/// # Errors
/// With [`RefusalReason::NotTls`] if a field is invalid.
pub fn parse_reverse_header(bytes: &[u8]) -> Result<Parsed<Option<ReverseHeader>>, RefusalReason> {
    if !may_start_with(bytes, MAGIC.as_bytes()) {
        return Ok(Parsed::Complete {
            value: None,
            length: 0,
        });
    }

    let Some(fields) = bytes.get(MAGIC.len()..HEADER_BYTES) else {
        return Ok(Parsed::NeedMore);
    };
    let header = ReverseHeader::decode(fields).ok_or(RefusalReason::NotTls)?;
    Ok(Parsed::Complete {
        value: Some(header),
        length: HEADER_BYTES,
    })
}

/// Whether `bytes` start with `prefix`, or can when more arrive.
pub(crate) fn may_start_with(bytes: &[u8], prefix: &[u8]) -> bool {
    bytes.starts_with(prefix) || prefix.starts_with(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_a_reverse_header_have_only_digits() {
        let header = ReverseHeader {
            replica: 7,
            ticket: 9,
        };
        let mut bytes = header.encode();
        assert_eq!(
            parse_reverse_header(&bytes),
            Ok(Parsed::Complete {
                value: Some(header),
                length: 56
            })
        );

        bytes[MAGIC.len()] = b'+';
        assert_eq!(parse_reverse_header(&bytes), Err(RefusalReason::NotTls));
    }
}
