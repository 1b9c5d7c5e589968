//! The owner of a cluster: the key that redeemed its join token.
//!
//! An agent gets a new key with each renewal. So its certificates name the owner, and each renewal
//! copies that name.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::ids::Revision;
use crate::token::KeyHash;

/// One join of a cluster. Only certificates that name it can act for the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The key that redeemed the token.
    pub key: KeyHash,
    /// The revision of the join, so that a second join with the same key ends the certificates of
    /// the first. Zero if unknown.
    pub joined: Revision,
}

impl Owner {
    /// The owner that a certificate for `key` stands for if it names none, as the certificates of
    /// release 0.3 and earlier.
    pub fn implied_by(key: KeyHash) -> Self {
        Self {
            key,
            joined: Revision(0),
        }
    }
}

/// Writes `owner:<revision>:<key hash in hex>`. Certificates contain this text, so it cannot
/// change.
impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "owner:{}:{}", self.joined.0, hex::encode(self.key.0))
    }
}

/// A text that does not name an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected owner:<revision>:<SHA-256 of a key>")]
pub struct InvalidOwner;

impl FromStr for Owner {
    type Err = InvalidOwner;

    fn from_str(text: &str) -> Result<Self, InvalidOwner> {
        let fields = text.strip_prefix("owner:").ok_or(InvalidOwner)?;
        let (revision, digits) = fields.split_once(':').ok_or(InvalidOwner)?;
        let joined = Revision(revision.parse().map_err(|_| InvalidOwner)?);

        let mut key = KeyHash([0; 32]);
        hex::decode_to_slice(digits, &mut key.0).map_err(|_| InvalidOwner)?;
        Ok(Self { key, joined })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn owner_keeps_its_text_format() {
        let owner = Owner {
            key: KeyHash([0xab; 32]),
            joined: Revision(17),
        };
        let text = format!("owner:17:{}", "ab".repeat(32));
        assert_eq!(owner.to_string(), text);
        assert_eq!(text.parse(), Ok(owner));

        for invalid in ["", "owner:17", "owner:17:ab", &text.replace("17", "x")] {
            assert_eq!(invalid.parse::<Owner>(), Err(InvalidOwner), "{invalid}");
        }
    }
}
