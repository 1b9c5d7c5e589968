//! Backup files: a format line, a readable header, the state, and a checksum.
//!
//! ```text
//! isthmus backup 1
//! {"clusterset":"lab","revision":1204,...}
//! <the state, MessagePack with fields by name>
//! <SHA-256 of everything before, in hexadecimal>
//! ```
//!
//! A backup contains no private keys and only hashes of join tokens. It contains nothing about the
//! servers, so that it can be restored on others.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::ids::{Revision, UnixMillis};
use crate::state::State;
use crate::trust_domain::TrustDomain;

/// The format of new backups.
const FORMAT: u32 = 1;
/// Largest backup that can be read, in bytes.
pub const MAX_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// The file in a server's data directory from which it restores the state at first start.
pub const RESTORE_FILE: &str = "restore.backup";
/// Added to the revision on restore. The result is higher than any revision after the backup, so
/// that revisions in certificates and audit records stay unique.
const REVISION_GAP: u64 = 1_000_000_000_000;
/// The start of each backup.
pub const MAGIC: &[u8] = b"isthmus backup ";
/// Length of the checksum line: SHA-256 in hexadecimal between two line breaks.
const CHECKSUM_LINE: usize = 66;

/// The header of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The clusterset. The backup cannot be restored in another one.
    pub clusterset: TrustDomain,
    /// The revision of the state.
    pub revision: Revision,
    /// The time of the state, by the leader's clock.
    pub at: UnixMillis,
    /// The version of the server that wrote the backup.
    pub version: String,
    /// Number of clusters.
    pub clusters: usize,
    /// Number of exports.
    pub exports: usize,
}

/// A backup of the replicated state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    pub header: Header,
    pub state: State,
}

/// Why a backup file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file does not start like a backup.
    #[error("is not an Isthmus backup")]
    NotABackup,
    /// A newer version wrote the file.
    #[error("has format {found}; this binary reads format {FORMAT}")]
    Format {
        /// The format found.
        found: String,
    },
    /// The checksum does not match.
    #[error("is damaged or incomplete: the checksum does not match")]
    Damaged,
    /// The header is invalid.
    #[error("has an invalid header")]
    Header(#[source] serde_json::Error),
    /// The state cannot be decoded.
    #[error("contains a state that cannot be decoded")]
    State(#[source] rmp_serde::decode::Error),
    /// The header or state cannot be encoded.
    #[error("cannot be encoded")]
    Write(#[source] rmp_serde::encode::Error),
    /// The state violates an invariant.
    #[error("contains an inconsistent state: {0}")]
    Contradiction(String),
}

impl Backup {
    /// A backup of `state` as it was at `at`, written by a server of this `version`.
    pub fn of(state: State, clusterset: TrustDomain, at: UnixMillis, version: String) -> Self {
        let clusters = state.clusters().count();
        let exports = state.exports().count();
        let header = Header {
            clusterset,
            revision: state.revision(),
            at,
            version,
            clusters,
            exports,
        };

        Self { header, state }
    }

    /// The state that all servers load on restore.
    pub fn into_restored(self) -> State {
        let mut state = self.state;
        let taken_at = self.header.revision;
        state.restored(
            Revision(taken_at.0.saturating_add(REVISION_GAP)),
            self.header.at,
            taken_at,
        );
        state
    }

    /// Encodes the file.
    pub fn to_bytes(&self) -> Result<Vec<u8>, BackupError> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend(format!("{FORMAT}\n").into_bytes());
        bytes.extend(serde_json::to_vec(&self.header).map_err(BackupError::Header)?);
        bytes.push(b'\n');
        bytes.extend(rmp_serde::to_vec_named(&self.state).map_err(BackupError::Write)?);
        let checksum = hex::encode(Sha256::digest(&bytes));
        bytes.extend(format!("\n{checksum}\n").into_bytes());
        Ok(bytes)
    }

    /// Decodes a file after checking its checksum.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BackupError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(BackupError::NotABackup)?;
        let (format, _) = line(rest).ok_or(BackupError::Damaged)?;
        if format != FORMAT.to_string().as_bytes() {
            let found = String::from_utf8_lossy(format.get(..16).unwrap_or(format)).into_owned();
            return Err(BackupError::Format { found });
        }

        let (content, trailer) = bytes
            .split_at_checked(bytes.len().saturating_sub(CHECKSUM_LINE))
            .ok_or(BackupError::Damaged)?;
        if trailer != format!("\n{}\n", hex::encode(Sha256::digest(content))).as_bytes() {
            return Err(BackupError::Damaged);
        }

        let (_, rest) = line(content).ok_or(BackupError::Damaged)?;
        let (header, state) = line(rest).ok_or(BackupError::Damaged)?;
        let header: Header = serde_json::from_slice(header).map_err(BackupError::Header)?;
        let state: State = rmp_serde::from_slice(state).map_err(BackupError::State)?;
        let mut violations = state.violations();

        if state.revision() != header.revision {
            violations.push(format!(
                "the state has revision {}, the header {}",
                state.revision(),
                header.revision
            ));
        }

        match violations.into_iter().next() {
            Some(violation) => Err(BackupError::Contradiction(violation)),
            None => Ok(Self { header, state }),
        }
    }
}

/// Splits off the first line, without its line break.
fn line(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some((bytes.get(..end)?, bytes.get(end + 1..)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Batch, Command};
    use crate::token::TokenHash;

    fn backup() -> Backup {
        let mut state = State::default();
        let command = Command::CreateToken {
            hash: TokenHash([7; 32]),
            cluster: "east".parse().unwrap(),
            expires: UnixMillis(9),
            by: None,
        };

        state.apply(
            Revision(4),
            &Batch {
                at: UnixMillis(5),
                commands: vec![command],
            },
        );

        Backup::of(
            state,
            "lab".parse().unwrap(),
            UnixMillis(5),
            "0.1.0".to_owned(),
        )
    }

    #[test]
    fn backup_survives_encoding_and_has_a_readable_header() {
        let bytes = backup().to_bytes().unwrap();
        assert!(bytes.starts_with(b"isthmus backup 1\n{\"clusterset\":\"lab\",\"revision\":4,"));
        assert_eq!(Backup::from_bytes(&bytes).unwrap(), backup());
    }

    #[test]
    fn damaged_backup_is_rejected() {
        let bytes = backup().to_bytes().unwrap();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1 << (at % 8);
            assert!(Backup::from_bytes(&flipped).is_err(), "byte {at}");
            assert!(Backup::from_bytes(&bytes[..at]).is_err(), "cut at {at}");
        }

        let longer = [bytes.as_slice(), b"\n"].concat();
        assert!(matches!(
            Backup::from_bytes(&longer),
            Err(BackupError::Damaged)
        ));
    }

    #[test]
    fn other_files_and_formats_are_rejected() {
        assert!(matches!(
            Backup::from_bytes(b"apiVersion: v1\n"),
            Err(BackupError::NotABackup)
        ));
        assert!(matches!(
            Backup::from_bytes(b""),
            Err(BackupError::NotABackup)
        ));

        let newer = Backup::from_bytes(b"isthmus backup 2\nunknown").unwrap_err();
        assert_eq!(
            newer.to_string(),
            "has format 2; this binary reads format 1"
        );
    }

    #[test]
    fn header_of_another_state_is_rejected() {
        let mut wrong = backup();
        wrong.header.revision = Revision(5);
        let error = Backup::from_bytes(&wrong.to_bytes().unwrap()).unwrap_err();
        assert!(matches!(error, BackupError::Contradiction(_)), "{error}");
    }
}
