//! Key types of CAs.

use std::fmt;
use std::str::FromStr;

use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384};
use x509_parser::public_key::PublicKey;
use x509_parser::x509::SubjectPublicKeyInfo;

/// Minimum size of RSA keys (NIST SP 800-131A).
const MIN_RSA_BITS: usize = 2048;

/// A key type that can be generated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum KeyKind {
    /// The default: supported by all peers, and fast.
    #[default]
    EcdsaP256,
    /// For policies that require it.
    EcdsaP384,
    /// For peers without ECDSA support.
    Rsa3072,
    /// For policies that require longer RSA keys.
    Rsa4096,
}

/// Names of the key types on the command line.
const NAMES: [(KeyKind, &str); 4] = [
    (KeyKind::EcdsaP256, "ecdsa-p256"),
    (KeyKind::EcdsaP384, "ecdsa-p384"),
    (KeyKind::Rsa3072, "rsa-3072"),
    (KeyKind::Rsa4096, "rsa-4096"),
];

/// Unknown key type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown key type: use ecdsa-p256, ecdsa-p384, rsa-3072 or rsa-4096")]
pub struct InvalidKeyKind;

impl FromStr for KeyKind {
    type Err = InvalidKeyKind;

    fn from_str(text: &str) -> Result<Self, InvalidKeyKind> {
        NAMES
            .iter()
            .find(|(_, name)| *name == text)
            .map(|(kind, _)| *kind)
            .ok_or(InvalidKeyKind)
    }
}

impl fmt::Display for KeyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = NAMES
            .iter()
            .find(|(kind, _)| kind == self)
            .map_or("", |(_, name)| name);
        f.pad(name)
    }
}

/// Describes the key of a certificate, and whether it is strong enough for a CA.
pub(super) fn describe(key: &SubjectPublicKeyInfo<'_>) -> (String, bool) {
    match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => {
            let bits = rsa.key_size();
            (format!("RSA {bits}"), bits >= MIN_RSA_BITS)
        }
        Ok(PublicKey::EC(_)) => {
            let curve = key
                .algorithm
                .parameters
                .as_ref()
                .and_then(|p| p.as_oid().ok());

            match curve {
                Some(oid) if oid == OID_EC_P256 => ("ECDSA P-256".to_owned(), true),
                Some(oid) if oid == OID_NIST_EC_P384 => ("ECDSA P-384".to_owned(), true),
                Some(oid) => (format!("ECDSA on the curve {oid}"), false),
                None => ("ECDSA on a curve of its own".to_owned(), false),
            }
        }
        _ => (
            format!("a key of the kind {}", key.algorithm.algorithm),
            false,
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_type_names_round_trip() {
        for (kind, name) in NAMES {
            assert_eq!(name.parse(), Ok(kind));
            assert_eq!(kind.to_string(), name);
        }
        assert_eq!("rsa-1024".parse::<KeyKind>(), Err(InvalidKeyKind));
    }
}
