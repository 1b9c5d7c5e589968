//! Errors of a server's data directory.

use std::path::{Path, PathBuf};

use openraft::{AnyError, ErrorSubject, ErrorVerb, StorageIOError};

use super::codec::CodecError;
use super::engine::EngineError;
use super::identity::StoreIdentity;
use crate::types::StorageError;

/// Why a data directory cannot be opened, read or written.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Another process has it open.
    #[error("data directory {path} is in use by another process")]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// It belongs to another server or another clusterset.
    #[error("data directory {path} belongs to {found}, not to {expected}")]
    WrongOwner {
        /// The directory.
        path: PathBuf,
        /// The owner.
        found: StoreIdentity,
        /// The server that tried to open it.
        expected: StoreIdentity,
    },
    /// A newer version of this program wrote it.
    #[error(
        "data directory {path} has format {found}, but this binary supports only {supported}; upgrade it"
    )]
    NewerFormat {
        /// The directory.
        path: PathBuf,
        /// The format found.
        found: u32,
        /// The newest format this binary reads.
        supported: u32,
    },
    /// The log is missing although the directory has an owner. A server that starts without its
    /// vote could vote twice in one term.
    #[error(
        "data directory {path} has lost its log; restore it, or delete the directory, run isthmus members remove for \
         this server and then isthmus members add"
    )]
    Lost {
        /// The directory.
        path: PathBuf,
    },
    /// Durable data is missing. A server that starts without it could undo committed entries or
    /// vote twice in one term.
    #[error(
        "data directory {path} is damaged: it has lost {lost}; delete it, run isthmus members remove for this server \
         and then isthmus members add"
    )]
    Damaged {
        /// The directory.
        path: PathBuf,
        /// The missing data.
        lost: String,
    },
    /// The log begins after the end of the snapshot.
    #[error("entries {after} to {purged} are missing from both the snapshot and the log")]
    Gap {
        /// The last index of the snapshot.
        after: u64,
        /// The last index purged from the log.
        purged: u64,
    },
    /// The state machine failed while a purge waited for its snapshot.
    #[error("the leader's snapshot could not be saved")]
    SnapshotNotSaved,
    /// A stored value cannot be read.
    #[error("stored {what} is corrupt")]
    Corrupt {
        /// The value.
        what: String,
        /// The cause.
        #[source]
        source: CodecError,
    },
    /// The index inside a stored entry differs from its key.
    #[error("log entry {key} contains entry {found}")]
    Misplaced {
        /// The index in the key.
        key: u64,
        /// The index in the entry.
        found: u64,
    },
    /// A value cannot be encoded.
    #[error("{what} cannot be encoded")]
    Encode {
        /// The value.
        what: &'static str,
        /// The cause.
        #[source]
        source: CodecError,
    },
    /// The storage engine failed, for example with an I/O error.
    #[error("storage engine failed while {doing}")]
    Engine {
        /// The operation.
        doing: &'static str,
        /// The engine's error.
        #[source]
        source: EngineError,
    },
    /// The backup to restore cannot be used.
    #[error("cannot restore the backup {path}: {problem}; replace or remove that file")]
    Backup {
        /// The file.
        path: PathBuf,
        problem: String,
    },
    /// The flush worker has panicked.
    #[error("storage can no longer flush to disk; restart the server")]
    NoFlusher,
    /// A file in the data directory cannot be read or written.
    #[error("{path} cannot be {doing}")]
    File {
        /// The file.
        path: PathBuf,
        /// The operation, as a participle.
        doing: &'static str,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
}

impl StoreError {
    pub(crate) fn damaged(dir: &Path, lost: String) -> Self {
        Self::Damaged {
            path: dir.to_owned(),
            lost,
        }
    }

    pub(crate) fn engine(doing: &'static str) -> impl FnOnce(EngineError) -> Self {
        move |source| Self::Engine { doing, source }
    }

    /// Converts to openraft's error, which stops the node.
    pub(crate) fn into_storage(self, subject: ErrorSubject<u64>, verb: ErrorVerb) -> StorageError {
        StorageError::IO {
            source: StorageIOError::new(subject, verb, AnyError::new(&self)),
        }
    }

    pub(crate) fn into_io(self) -> std::io::Error {
        std::io::Error::other(self)
    }
}
