//! A sled database that survives a power failure. `docs/internals/raft.md` lists what sled 0.34
//! does not sync.
//!
//! Two rules make it safe. Values are so small that sled creates no blob file. And each write is
//! synced before the next write begins, so that sled never takes an unsynced segment for stable and
//! reuses the segments that it replaces.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use federation_kit::files::sync_parent;

use super::{OpenError, Pair, Tree, Write};

/// Maximum size of a value in bytes. A page has about 20 values at most, and becomes a blob file at
/// 128 KiB.
pub(super) const MAX_VALUE_BYTES: usize = 2 * 1024;
/// Size of sled's page cache. The database is read only at the start.
const CACHE_BYTES: u64 = 4 * 1024 * 1024;
/// Directory of the database.
const CURRENT: &str = "raft.sled";
/// A database that will replace it. It is complete once [`CURRENT`] has become [`OLD`].
const NEW: &str = "raft.sled.new";
const OLD: &str = "raft.sled.old";
/// Name of the database file.
const FILE: &str = "db";
/// How often to try sled's lock, and the pause between two attempts.
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(10);

/// An error of the storage engine. It hides sled from this crate's API.
#[derive(Debug, Clone, thiserror::Error)]
#[error(transparent)]
pub struct EngineError(#[from] sled::Error);

impl EngineError {
    /// Wraps an I/O error.
    #[must_use]
    pub fn io(error: io::Error) -> Self {
        Self(sled::Error::Io(error))
    }
}

impl From<io::Error> for EngineError {
    fn from(error: io::Error) -> Self {
        Self::io(error)
    }
}

impl From<EngineError> for OpenError {
    fn from(error: EngineError) -> Self {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        match &error.0 {
            sled::Error::Corruption { .. } => Self::Damaged,
            sled::Error::Io(io) if matches!(io.kind(), InvalidData | NotFound | UnexpectedEof) => {
                Self::Damaged
            }
            _ => Self::Engine(error),
        }
    }
}

/// An open database. Its caller holds the lock of the data directory.
#[derive(Debug)]
pub(super) struct Sled {
    db: sled::Db,
    /// Synced after each flush of sled, which covers neither the disk's cache nor the file's
    /// metadata.
    file: File,
}

impl Sled {
    /// Whether the data directory `dir` has a database.
    pub(super) fn exists(dir: &Path) -> bool {
        dir.join(CURRENT).exists() || (dir.join(OLD).exists() && dir.join(NEW).exists())
    }

    /// Opens or creates the database of the data directory `dir`.
    pub(super) fn open(dir: &Path) -> Result<Self, OpenError> {
        let current = dir.join(CURRENT);
        if Self::exists(dir) && !current.exists() {
            fs::rename(dir.join(NEW), &current)?;
        }
        sync_parent(&current)?;
        for leftover in [dir.join(OLD), dir.join(NEW)] {
            if leftover.exists() {
                fs::remove_dir_all(leftover)?;
            }
        }
        if !current.exists() {
            return Ok(Self::replace(dir, [])?);
        }

        wait_until_closed(&current.join(FILE))?;
        // sled would read the page table that an interrupted start has left, and report corruption.
        for path in children(&current)? {
            if path
                .extension()
                .is_some_and(|extension| extension == "generating")
            {
                fs::remove_file(path)?;
            }
        }

        // The recovery builds on what a killed process has left in the kernel's cache.
        sync_tree(&current)?;
        let this = Self::start(&current)?;
        sync_tree(&current)?;
        Ok(this)
    }

    /// Atomically replaces the database of `dir` by a database with `records`. Only this returns
    /// sled's space at once.
    pub(super) fn replace(
        dir: &Path,
        records: impl IntoIterator<Item = Pair>,
    ) -> Result<Self, EngineError> {
        let [current, new, old] = [CURRENT, NEW, OLD].map(|name| dir.join(name));
        let this = Self::start(&new)?;
        for (key, value) in records {
            this.db.insert(key, value)?;
        }
        this.db.flush()?;
        sync_tree(&new)?;
        sync_parent(&new)?;

        if current.exists() {
            fs::rename(&current, &old)?;
        }
        // An open database uses its path only for blob files.
        fs::rename(&new, &current)?;
        sync_parent(&current)?;
        if old.exists() {
            fs::remove_dir_all(old)?;
        }
        Ok(this)
    }

    fn start(path: &Path) -> Result<Self, EngineError> {
        let db = sled::Config::new()
            .path(path)
            .cache_capacity(CACHE_BYTES)
            .flush_every_ms(None)
            .open()?;

        Ok(Self {
            db,
            file: File::open(path.join(FILE))?,
        })
    }

    /// Writes atomically and durably.
    pub(super) fn commit(&mut self, writes: Vec<Write>) -> Result<(), EngineError> {
        // A batch writes a header first, which costs one more disk access.
        if let [(key, Some(value))] = writes.as_slice() {
            self.db.insert(key, value.as_slice())?;
        } else {
            let mut batch = sled::Batch::default();
            for (key, value) in writes {
                match value {
                    Some(value) => batch.insert(key, value),
                    None => batch.remove(key),
                }
            }
            self.db.apply_batch(batch)?;
        }

        self.sync()
    }

    /// Also needed after reads, which can split and merge pages.
    pub(super) fn sync(&self) -> Result<(), EngineError> {
        self.db.flush()?;
        Ok(self.file.sync_data()?)
    }

    /// Reads all records.
    pub(super) fn records(&self) -> impl Iterator<Item = Result<Pair, EngineError>> + use<> {
        self.db.iter().map(to_pair)
    }

    /// Format 1 has a sled tree for each [`Tree`], with values of any size.
    pub(super) fn has_format_1(&self) -> bool {
        self.db.tree_names().iter().any(|name| name == b"meta")
    }

    /// Reads a tree of format 1.
    pub(super) fn format_1_records(
        &self,
        tree: Tree,
    ) -> Result<impl Iterator<Item = Result<Pair, EngineError>> + use<>, EngineError> {
        let name = match tree {
            Tree::Meta => "meta",
            Tree::Log => "log",
            Tree::Snapshot => "snapshot",
        };
        Ok(self.db.open_tree(name)?.iter().map(to_pair))
    }

    /// Size of the database file in bytes.
    pub(super) fn size(&self) -> u64 {
        self.file.metadata().map_or(0, |metadata| metadata.len())
    }
}

fn to_pair(found: sled::Result<(sled::IVec, sled::IVec)>) -> Result<Pair, EngineError> {
    let (key, value) = found?;
    Ok((key.to_vec(), value.to_vec()))
}

/// sled closes its file in the background.
fn wait_until_closed(path: &Path) -> Result<(), OpenError> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)?;

    for _ in 0..LOCK_ATTEMPTS {
        match file.try_lock() {
            Ok(()) => return Ok(file.unlock()?),
            #[allow(clippy::disallowed_methods, reason = "a file lock has no timeout")]
            Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
            Err(TryLockError::Error(error)) => return Err(error.into()),
        }
    }

    Err(OpenError::InUse)
}

fn children(dir: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
}

fn sync_tree(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        children(path)?
            .iter()
            .try_for_each(|child| sync_tree(child))?;
    }

    match File::open(path) {
        // sled removes the blob files of format 1 in the background.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        opened => opened?.sync_all(),
    }
}
