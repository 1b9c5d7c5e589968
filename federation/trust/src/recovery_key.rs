//! Encrypts the clusterset's CA, so that each cluster can keep a copy that it cannot read.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use zeroize::Zeroizing;

/// The beginning of a key as text.
const PREFIX: &str = "isthmus-recovery-1-";

/// A random AES-256-GCM key. It is no passphrase, so a member cluster cannot guess it.
pub struct RecoveryKey(Zeroizing<[u8; 32]>);

/// A text that is not a recovery key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a recovery key is {PREFIX} followed by 64 hexadecimal digits")]
pub struct InvalidRecoveryKey;

impl RecoveryKey {
    pub fn generate() -> Self {
        Self(Zeroizing::new(rand::random()))
    }

    /// The text for the operator.
    pub fn to_text(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{PREFIX}{}", hex::encode(self.0.as_slice())))
    }

    /// Returns the nonce and the ciphertext, in hexadecimal.
    pub fn seal(&self, plaintext: &[u8]) -> Option<String> {
        let nonce: [u8; NONCE_LEN] = rand::random();
        let mut sealed = plaintext.to_vec();
        self.cipher()?
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::from(PREFIX),
                &mut sealed,
            )
            .ok()?;
        Some(hex::encode([&nonce[..], &sealed].concat()))
    }

    /// Decrypts the result of [`Self::seal`]. `None` if it has another key, or was changed.
    pub fn open(&self, sealed: &str) -> Option<Zeroizing<Vec<u8>>> {
        let bytes = hex::decode(sealed.trim()).ok()?;
        let (nonce, ciphertext) = bytes.split_first_chunk::<NONCE_LEN>()?;

        let mut buffer = Zeroizing::new(ciphertext.to_vec());
        let length = self
            .cipher()?
            .open_in_place(
                Nonce::assume_unique_for_key(*nonce),
                Aad::from(PREFIX),
                &mut buffer,
            )
            .ok()?
            .len();
        buffer.truncate(length);
        Some(buffer)
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, self.0.as_slice())
            .ok()
            .map(LessSafeKey::new)
    }
}

impl FromStr for RecoveryKey {
    type Err = InvalidRecoveryKey;

    fn from_str(text: &str) -> Result<Self, InvalidRecoveryKey> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(InvalidRecoveryKey)?;
        let mut key = Zeroizing::new([0; 32]);
        hex::decode_to_slice(digits, key.as_mut_slice()).map_err(|_| InvalidRecoveryKey)?;
        Ok(Self(key))
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoveryKey").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_opens_an_unchanged_copy() {
        let key = RecoveryKey::generate();
        let sealed = key.seal(b"the CA").unwrap();

        let pasted: RecoveryKey = format!(" {}\r\n", *key.to_text()).parse().unwrap();
        assert_eq!(pasted.open(&sealed).unwrap().as_slice(), b"the CA");

        assert!(RecoveryKey::generate().open(&sealed).is_none());
        assert!(key.open(&sealed[..sealed.len() - 2]).is_none());
        assert!(key.open("").is_none());
        assert!("isthmus-recovery-1-00".parse::<RecoveryKey>().is_err());
    }
}
