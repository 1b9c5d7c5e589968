//! One-time join tokens. The servers store only a hash of the secret.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::{ClusterId, UnixMillis};
use crate::owner::Owner;
use crate::trust_domain::TrustDomain;

/// SHA-256 of a token's secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct TokenHash(pub [u8; 32]);

impl fmt::Debug for TokenHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        short(&self.0, f)
    }
}

/// Prints four bytes: enough to distinguish two hashes in a log, and useless to an attacker.
fn short(hash: &[u8; 32], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    hash.iter()
        .take(4)
        .try_for_each(|byte| write!(f, "{byte:02x}"))
}

/// SHA-256 of a public key (SubjectPublicKeyInfo). With the same key, a cluster can repeat a join
/// whose answer was lost.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct KeyHash(pub [u8; 32]);

impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        short(&self.0, f)
    }
}

/// A join token for one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinToken {
    /// Hash of the secret.
    pub hash: TokenHash,
    /// The only cluster that may join with it.
    pub cluster: ClusterId,
    /// When it expires.
    pub expires: UnixMillis,
    /// The key that redeemed it. The same key may redeem it again.
    pub used_by: Option<KeyHash>,
    /// The trust domain that the cluster gets when it joins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust_domain: Option<TrustDomain>,
    /// Whether its first use replaces the owner of the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_owner: bool,
}

/// A request to join with a join token or a declared credential.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Join {
    /// Hash of the token's secret.
    pub hash: TokenHash,
    /// The cluster that joins.
    pub cluster: ClusterId,
    /// The key that redeems the token.
    pub key: KeyHash,
    /// The owner in the agent's previous certificate, if the agent has proven that it has the
    /// certificate's key.
    pub previous: Option<Owner>,
}
