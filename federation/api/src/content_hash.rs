//! Content hashes, with which an agent finds out whether the servers already have an export or
//! bundle.
//!
//! The hash covers the encoded message. Its fields and maps are sorted and defaults are omitted, so
//! a new field changes the hash only of items that use it. If two versions compute different
//! hashes, the item is sent again.

use federation_model::{Bundle, Export, Generation, UnixMillis};
use prost::Message;
use sha2::{Digest, Sha256};

use crate::federation as wire;

/// Version of the hash. Increase it when the method changes.
const VERSION: u8 = 1;
/// Length of a hash in bytes: the version and SHA-256.
pub const HASH_BYTES: usize = 33;

/// Hash of an export or bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ContentHash([u8; HASH_BYTES]);

impl ContentHash {
    /// Hashes an export. Two exports have the same hash if and only if [`Export::same_content`] is
    /// true.
    pub fn of_export(export: &Export) -> Self {
        let mut message = wire::Export::from(export);
        message.generation = Generation::default().0;
        message.first_seen_unix_millis = UnixMillis::default().0;
        message.recovery = None;
        Self::of("export", &message)
    }

    /// Hashes a bundle, including its sequence.
    pub fn of_bundle(bundle: &Bundle) -> Self {
        Self::of("bundle", &wire::Bundle::from(bundle))
    }

    fn of(kind: &str, message: &impl Message) -> Self {
        let mut digest = Sha256::new_with_prefix(kind);
        digest.update([0]);
        digest.update(message.encode_to_vec());
        let mut hash = [VERSION; HASH_BYTES];
        if let Some((_, rest)) = hash.split_first_mut() {
            rest.copy_from_slice(&digest.finalize());
        }
        Self(hash)
    }

    /// The bytes to send.
    pub fn to_vec(self) -> Vec<u8> {
        self.0.to_vec()
    }

    /// Whether `received` is this hash. False for hashes of other versions.
    pub fn is(&self, received: &[u8]) -> bool {
        self.0 == received
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_hash_is_stable() {
        let bundle = Bundle::new("east.lab".parse().unwrap(), vec![], 7, 9);

        // sha256("bundle" 0x00, field 1 "east.lab", field 3 = 7, field 4 = 9)
        let expected = "0104bc40867bff56d1a8db3a7e2c3e9649516d41f30e25db9cc3bf5e8a6af77ff7";

        let hash: String = ContentHash::of_bundle(&bundle)
            .0
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        assert_eq!(hash, expected);
    }
}
