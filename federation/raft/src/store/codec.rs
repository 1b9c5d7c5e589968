//! The encoding on disk and between servers: a version byte, then MessagePack with named fields.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The version written. Readers must also accept the two versions before it, once they exist.
pub(crate) const VERSION: u8 = 1;

/// Why a value cannot be encoded or decoded.
#[derive(Debug, thiserror::Error)]
pub enum CodecError {
    /// The value cannot be represented. This is a bug.
    #[error("value cannot be encoded")]
    Encode(#[source] rmp_serde::encode::Error),
    /// There are no bytes.
    #[error("value is empty")]
    Empty,
    /// The checksum does not match.
    #[error("value does not match its checksum")]
    Checksum,
    /// The version is not supported.
    #[error("value has format version {found}; this binary reads version {VERSION}")]
    Version {
        /// The version byte found.
        found: u8,
    },
    /// The bytes do not match their version.
    #[error("value is malformed")]
    Malformed(#[source] rmp_serde::decode::Error),
}

/// Encodes `value` in the current version.
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, CodecError> {
    let mut bytes = vec![VERSION];
    rmp_serde::encode::write_named(&mut bytes, value).map_err(CodecError::Encode)?;
    Ok(bytes)
}

/// Decodes any supported version.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match bytes.split_first() {
        None => Err(CodecError::Empty),
        Some((&VERSION, rest)) => rmp_serde::from_slice(rest).map_err(CodecError::Malformed),
        Some((&found, _)) => Err(CodecError::Version { found }),
    }
}

#[cfg(test)]
mod tests {
    use federation_model::{Batch, Command, UnixMillis};
    use proptest::prelude::*;

    use super::*;

    fn batch() -> Batch {
        let renew = Command::RenewLease {
            cluster: "east".parse().unwrap(),
            instance: "0123456789abcdef0123456789abcdef".parse().unwrap(),
        };
        Batch {
            at: UnixMillis(7),
            commands: vec![renew, Command::ExpireLeases],
        }
    }

    #[test]
    fn codec_round_trips() {
        assert_eq!(
            decode::<Batch>(&encode(&batch()).unwrap()).unwrap(),
            batch()
        );
    }

    #[test]
    fn codec_rejects_empty_and_newer_values() {
        assert!(matches!(decode::<Batch>(&[]), Err(CodecError::Empty)));
        let mut newer = encode(&batch()).unwrap();
        newer[0] = VERSION + 1;
        assert!(matches!(
            decode::<Batch>(&newer),
            Err(CodecError::Version { found: 2 })
        ));
    }

    proptest! {
        #[test]
        fn codec_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let mut versioned = vec![VERSION];
            versioned.extend(&bytes);
            let _ = decode::<Batch>(&bytes);
            let _ = decode::<Batch>(&versioned);
        }

        #[test]
        fn codec_rejects_truncated_values(cut in 0usize..80) {
            let bytes = encode(&batch()).unwrap();
            prop_assume!(cut < bytes.len());
            prop_assert!(decode::<Batch>(&bytes[..cut]).is_err());
        }
    }
}
