//! Parses the first message of a TLS client (RFC 8446 section 4.1.2, RFC 5246 section 7.4.1.2)
//! while it arrives.
//!
//! [`HelloParser`] takes bytes in pieces of any size, and the split into TCP segments and TLS
//! records does not affect the result. It keeps only the message without record headers; a caller
//! that forwards the bytes must store them.
//!
//! It must reject each message whose server name Envoy does not read. A sidecar takes such a
//! connection for plaintext, so a client without a certificate would reach the application through
//! the gateway.

use std::collections::BTreeSet;

use crate::cursor::{Cursor, Short};

/// Longest ClientHello, in bytes of the handshake message. Messages with post-quantum keys and
/// tickets have a few thousand.
pub const MAX_HELLO: usize = 32 * 1024;
/// Maximum size of the TLS records of one ClientHello, in bytes. Limits memory if a client sends
/// tiny records.
pub const MAX_WIRE: usize = 48 * 1024;
/// Longest TLS record (RFC 8446 section 5.1).
const MAX_RECORD: usize = 1 << 14;
/// Longest accepted server name. Hostnames have at most 253 bytes; slightly longer ones are
/// accepted here and rejected as invalid names later.
const MAX_SERVER_NAME: usize = 512;

const CONTENT_HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const EXTENSION_SERVER_NAME: u16 = 0;
const EXTENSION_ALPN: u16 = 16;
const EXTENSION_SUPPORTED_VERSIONS: u16 = 43;
const EXTENSION_ENCRYPTED_HELLO: u16 = 0xfe0d;

/// The fields of a ClientHello that a gateway uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientHello {
    /// `server_name` (RFC 6066 section 3) as sent: ASCII, 1 to 512 bytes, not validated.
    pub server_name: Option<Box<str>>,
    /// `application_layer_protocol_negotiation` (RFC 7301) in the client's order; empty if absent.
    pub alpn: Vec<Box<[u8]>>,
    /// The newest TLS version that client and gateway support.
    pub tls_version: TlsVersion,
}

/// The newest TLS version that a client supports, among those of the gateway.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.3 is in `supported_versions`.
    Tls13,
    /// TLS 1.2.
    Tls12,
    /// TLS 1.1 or older (RFC 8996), or only unknown versions.
    Unsupported,
}

/// Why bytes are not a ClientHello. More bytes do not change the result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    /// The first byte is an upper-case letter, as in `GET` or `PRI`.
    #[error("plain HTTP on the TLS port")]
    PlainHttp,
    /// Neither TLS nor HTTP. Includes SSLv2-compatible messages.
    #[error("not TLS")]
    NotTls,
    /// An invalid ClientHello.
    #[error("malformed ClientHello: {0}")]
    Malformed(Flaw),
    /// Longer than [`MAX_HELLO`] or [`MAX_WIRE`].
    #[error("ClientHello is too long")]
    TooLong,
}

/// An error in a ClientHello.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    /// A TLS record of another type.
    #[error("unexpected type of record")]
    OtherRecord,
    /// A TLS record without content (RFC 8446 section 5.1).
    #[error("empty record")]
    EmptyRecord,
    /// A handshake message of another type.
    #[error("unexpected handshake message")]
    OtherMessage,
    /// A field is longer than the message, or bytes remain after the last one.
    #[error("wrong length")]
    Length,
    /// A duplicate extension (RFC 8446 section 4.2).
    #[error("duplicate extension")]
    RepeatedExtension,
    /// `server_name` is not exactly one ASCII hostname of at most 512 bytes.
    #[error("invalid server_name")]
    ServerName,
    /// The ALPN list or one of its entries is empty.
    #[error("invalid ALPN list")]
    Alpn,
}

impl From<Short> for HelloError {
    fn from(_: Short) -> Self {
        Self::Malformed(Flaw::Length)
    }
}

/// The result of parsing the bytes so far.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The message is incomplete.
    NeedMore,
    /// The message is complete. Following bytes were ignored.
    Complete(ClientHello),
}

/// Parses one ClientHello incrementally.
#[derive(Debug)]
pub struct HelloParser {
    record: Record,
    /// Handshake bytes without record headers; at most [`MAX_HELLO`].
    message: Vec<u8>,
    /// Length of all records so far, headers included.
    wire: usize,
}

#[derive(Debug)]
enum Record {
    /// Within a record header, after `filled` bytes. `length` contains the length bytes read so
    /// far.
    Header { filled: usize, length: u16 },
    /// Within a record, with `left` bytes to come.
    Body { left: usize },
}

impl Default for HelloParser {
    fn default() -> Self {
        Self {
            record: Record::Header {
                filled: 0,
                length: 0,
            },
            message: Vec::new(),
            wire: 0,
        }
    }
}

impl HelloParser {
    /// Parses the next bytes. After `Complete` or an error, create a new parser.
    pub fn feed(&mut self, mut bytes: &[u8]) -> Result<Progress, HelloError> {
        while let Some((first, rest)) = bytes.split_first() {
            match self.record {
                Record::Header { filled, length } => {
                    self.record = self.header_byte(filled, length, *first)?;
                    bytes = rest;
                }
                Record::Body { left } => {
                    let part = left.min(self.missing()).min(bytes.len());
                    let (taken, rest) = bytes.split_at_checked(part).unwrap_or((bytes, &[]));
                    self.message.extend_from_slice(taken);
                    bytes = rest;

                    self.record = match left.saturating_sub(taken.len()) {
                        0 => Record::Header {
                            filled: 0,
                            length: 0,
                        },
                        left => Record::Body { left },
                    };

                    self.check_message_header()?;
                    if self.missing() == 0 {
                        // The message must end with its record (RFC 8446 section 5.1).
                        if matches!(self.record, Record::Body { .. }) {
                            return Err(HelloError::Malformed(Flaw::Length));
                        }
                        return self.body().map(Progress::Complete);
                    }
                }
            }
        }

        Ok(Progress::NeedMore)
    }

    fn header_byte(&mut self, filled: usize, length: u16, byte: u8) -> Result<Record, HelloError> {
        let first_record = self.message.is_empty();

        match filled {
            0 if byte == CONTENT_HANDSHAKE => {}
            0 if first_record && byte.is_ascii_uppercase() => return Err(HelloError::PlainHttp),
            // Other TLS record types are never the first message.
            0 if !first_record || (20..=24).contains(&byte) => {
                return Err(HelloError::Malformed(Flaw::OtherRecord));
            }
            0 => return Err(HelloError::NotTls),
            1 if byte != 3 => return Err(HelloError::NotTls),
            _ => {}
        }

        let length = if filled >= 3 {
            (length << 8) | u16::from(byte)
        } else {
            0
        };

        if filled < 4 {
            return Ok(Record::Header {
                filled: filled + 1,
                length,
            });
        }

        let left = usize::from(length);
        self.wire = self.wire.saturating_add(5 + left);

        match left {
            0 => Err(HelloError::Malformed(Flaw::EmptyRecord)),
            _ if left > MAX_RECORD || self.wire > MAX_WIRE => Err(HelloError::TooLong),
            _ => Ok(Record::Body { left }),
        }
    }

    /// Missing bytes of the message header, or of the whole message once the header is complete.
    fn missing(&self) -> usize {
        let whole = match self.message.first_chunk::<4>() {
            Some([_, a, b, c]) => 4 + u32::from_be_bytes([0, *a, *b, *c]) as usize,
            None => 4,
        };
        whole.saturating_sub(self.message.len())
    }

    fn check_message_header(&self) -> Result<(), HelloError> {
        if self
            .message
            .first()
            .is_some_and(|kind| *kind != CLIENT_HELLO)
        {
            return Err(HelloError::Malformed(Flaw::OtherMessage));
        }

        let promised = self.message.len().saturating_add(self.missing());
        if promised > MAX_HELLO {
            Err(HelloError::TooLong)
        } else {
            Ok(())
        }
    }

    fn body(&self) -> Result<ClientHello, HelloError> {
        parse_body(self.message.get(4..).unwrap_or_default())
    }
}

fn parse_body(body: &[u8]) -> Result<ClientHello, HelloError> {
    let mut hello = Cursor::new(body);
    let legacy_version = hello.u16()?;
    hello.take(32)?; // random

    let session_id = hello.vec8()?;
    let cipher_suites = hello.vec16()?;
    let compression = hello.vec8()?;

    let suites = cipher_suites.bytes().len();
    if session_id.bytes().len() > 32
        || suites == 0
        || !suites.is_multiple_of(2)
        || compression.is_empty()
    {
        return Err(HelloError::Malformed(Flaw::Length));
    }

    let legacy = if legacy_version >= 0x0303 {
        TlsVersion::Tls12
    } else {
        TlsVersion::Unsupported
    };

    let mut found = ClientHello {
        server_name: None,
        alpn: Vec::new(),
        tls_version: legacy,
    };

    if hello.is_empty() {
        return Ok(found); // Extensions are optional up to TLS 1.2.
    }

    let mut extensions = hello.vec16()?;
    if !hello.is_empty() {
        return Err(HelloError::Malformed(Flaw::Length));
    }

    let mut seen = BTreeSet::new();
    while !extensions.is_empty() {
        let kind = extensions.u16()?;
        let data = extensions.vec16()?;
        if !seen.insert(kind) {
            return Err(HelloError::Malformed(Flaw::RepeatedExtension));
        }

        match kind {
            EXTENSION_SERVER_NAME => found.server_name = Some(server_name(data)?),
            EXTENSION_ALPN => found.alpn = alpn(data)?,
            EXTENSION_SUPPORTED_VERSIONS => found.tls_version = tls_version(data)?,
            EXTENSION_ENCRYPTED_HELLO => check_encrypted_hello(data)?,
            _ => {}
        }
    }

    Ok(found)
}

fn server_name(mut data: Cursor<'_>) -> Result<Box<str>, HelloError> {
    let mut list = data.vec16()?;
    let kind = list.u8()?;
    let name = list.vec16()?.bytes();
    let text = std::str::from_utf8(name)
        .ok()
        .filter(|name| name.is_ascii());

    match text {
        Some(text) if (1..=MAX_SERVER_NAME).contains(&name.len()) => {
            if kind == 0 && list.is_empty() && data.is_empty() {
                Some(text)
            } else {
                None
            }
        }
        _ => None,
    }
    .map(Box::from)
    .ok_or(HelloError::Malformed(Flaw::ServerName))
}

fn alpn(mut data: Cursor<'_>) -> Result<Vec<Box<[u8]>>, HelloError> {
    let mut list = data.vec16()?;
    let mut names: Vec<Box<[u8]>> = Vec::new();
    while !list.is_empty() {
        names.push(Box::from(list.vec8()?.bytes()));
    }

    if !data.is_empty() || names.is_empty() || names.iter().any(|name| name.is_empty()) {
        return Err(HelloError::Malformed(Flaw::Alpn));
    }

    Ok(names)
}

/// BoringSSL decodes the outer form of this extension before the server name, also without a key
/// for it.
fn check_encrypted_hello(mut data: Cursor<'_>) -> Result<(), HelloError> {
    const OUTER: u8 = 0;
    if data.u8()? != OUTER {
        return Ok(());
    }

    data.take(5)?; // cipher_suite, config_id
    data.vec16()?; // enc
    data.vec16()?; // payload
    if data.is_empty() {
        Ok(())
    } else {
        Err(HelloError::Malformed(Flaw::Length))
    }
}

fn tls_version(mut data: Cursor<'_>) -> Result<TlsVersion, HelloError> {
    let mut list = data.vec8()?;
    if !data.is_empty() || list.is_empty() {
        return Err(HelloError::Malformed(Flaw::Length));
    }

    let mut tls_version = TlsVersion::Unsupported;
    while !list.is_empty() {
        tls_version = match (list.u16()?, tls_version) {
            (0x0304, _) | (_, TlsVersion::Tls13) => TlsVersion::Tls13,
            (0x0303, _) => TlsVersion::Tls12,
            (_, before) => before,
        };
    }

    Ok(tls_version)
}

#[cfg(test)]
mod tests;
