//! Revoked identities and certificates.

mod holder;

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::ClusterId;
use crate::spiffe_id::SpiffeId;
use crate::trust_domain::TrustDomain;

pub use self::holder::Holder;

/// Maximum number of revocations in one trust domain. A CA rotation removes those of single
/// certificates.
pub const MAX_REVOKED: usize = 1_024;
/// Longest serial number of a certificate, in bytes (RFC 5280 section 4.1.2.2).
const MAX_SERIAL: usize = 20;

/// A revoked identity or certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Revoked {
    /// A SPIFFE id: all of its present and future certificates.
    Identity(SpiffeId),
    /// A single certificate.
    Certificate(Serial),
}

impl Revoked {
    /// The cluster whose agent this is, if it is the SPIFFE ID of an agent.
    pub fn agent_of(&self, clusterset: &TrustDomain) -> Option<ClusterId> {
        match self {
            Self::Identity(id) if id.trust_domain() == clusterset => {
                id.path().strip_prefix("/isthmus/agent/")?.parse().ok()
            }
            Self::Identity(_) | Self::Certificate(_) => None,
        }
    }
}

/// A certificate serial number, without leading zeros.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Serial(Box<[u8]>);

/// An error in the text of a serial number.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "a serial number is written as hexadecimal digits, at most {} bytes, like 4f:0a:33 or 4f0a33",
    MAX_SERIAL
)]
pub struct InvalidSerial;

impl Serial {
    /// Takes the bytes of a serial number; `None` if it is too long.
    pub fn new(bytes: &[u8]) -> Option<Self> {
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        let number = bytes
            .get(zeros..)
            .filter(|number| number.len() <= MAX_SERIAL)?;
        Some(Self(number.into()))
    }

    /// The number in big-endian order.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl FromStr for Serial {
    type Err = InvalidSerial;

    /// Accepts digits with colons, like OpenSSL's output, and without.
    fn from_str(text: &str) -> Result<Self, InvalidSerial> {
        let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b':').collect();
        if digits.is_empty() || digits.len() > 2 * (MAX_SERIAL + 1) {
            return Err(InvalidSerial);
        }

        let value = |digit: &u8| {
            char::from(*digit)
                .to_digit(16)
                .and_then(|value| u8::try_from(value).ok())
        };

        // Complete an odd number of digits with a leading zero.
        let (first, pairs) = digits.split_at(digits.len() % 2);
        let first = first.iter().map(value);
        let pairs = pairs.chunks_exact(2).map(|pair| match pair {
            [high, low] => Some(value(high)? << 4 | value(low)?),
            _ => None,
        });

        let bytes: Option<Vec<u8>> = first.chain(pairs).collect();
        bytes
            .and_then(|bytes| Self::new(&bytes))
            .ok_or(InvalidSerial)
    }
}

impl TryFrom<String> for Serial {
    type Error = InvalidSerial;
    fn try_from(text: String) -> Result<Self, InvalidSerial> {
        text.parse()
    }
}

impl From<Serial> for String {
    fn from(serial: Serial) -> Self {
        serial.to_string()
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("00");
        }
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Serial({self})")
    }
}

impl fmt::Display for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Identity(id) => id.fmt(f),
            Self::Certificate(serial) => write!(f, "certificate {serial}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serial_number_is_parsed_in_common_formats() {
        let cases = [
            ("4f0a33", Some("4f0a33")),
            ("4F:0A:33", Some("4f0a33")),
            ("004f0a33", Some("4f0a33")),
            ("f0a33", Some("0f0a33")),
            ("0", Some("00")),
            ("", None),
            ("4g", None),
            ("0x4f", None),
        ];

        for (text, written) in cases {
            assert_eq!(
                text.parse::<Serial>()
                    .ok()
                    .map(|s| s.to_string())
                    .as_deref(),
                written,
                "{text:?}"
            );
        }

        assert!("ff".repeat(20).parse::<Serial>().is_ok());
        assert_eq!("ff".repeat(21).parse::<Serial>(), Err(InvalidSerial));
        assert_eq!(Serial::new(&[0, 0x4f, 0x0a]), "4f0a".parse().ok());
    }
}
