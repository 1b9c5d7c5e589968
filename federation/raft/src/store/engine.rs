//! Interfaces of the disk and the storage engine. Servers use [`Directory`] with sled; a simulation
//! brings its own. A write passes `buffered.rs` and `writer.rs`, and ends in `value_files.rs` and
//! `sled.rs`.

mod buffered;
mod directory;
mod record;
mod reserve;
mod sled;
mod value_files;
mod writer;

use std::fmt::Debug;
use std::io;
use std::path::Path;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};

pub use self::sled::EngineError;

pub(crate) use self::directory::Directory;
pub(crate) use self::reserve::free_bytes;

/// The key spaces of an engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tree {
    /// Vote, committed and purged log ids, identity.
    Meta,
    /// Entries by index, as eight big-endian bytes.
    Log,
    /// The last snapshot.
    Snapshot,
}

/// A key and its new value; `None` removes the key.
pub type Write = (Vec<u8>, Option<Vec<u8>>);
/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// A storage engine with ordered keys.
///
/// Each call of [`Engine::apply`] is atomic, and calls are written in order across all trees. After
/// a crash a prefix of that order remains, which includes everything before the last completed
/// flush.
pub trait Engine: Debug + Send + Sync {
    /// Reads one value.
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Vec<u8>>, EngineError>;

    /// Reads the entries in `[from, to)` in order, or to the end without `to`. Empty if `to` is
    /// before `from`.
    fn range(
        &self,
        tree: Tree,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Box<dyn Iterator<Item = Result<Pair, EngineError>>>;

    /// Reads the keys of [`Engine::range`].
    fn keys(
        &self,
        tree: Tree,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Result<Vec<Vec<u8>>, EngineError> {
        self.range(tree, from, to)
            .map(|found| Ok(found?.0))
            .collect()
    }

    /// Reads the last key and its value.
    fn last(&self, tree: Tree) -> Result<Option<Pair>, EngineError>;

    /// Writes all of `writes` atomically, without flushing.
    fn apply(&self, tree: Tree, writes: Vec<Write>) -> Result<(), EngineError>;

    /// Makes all earlier writes durable. Blocks.
    fn flush_now(&self) -> Result<(), EngineError>;

    /// Makes all earlier writes durable.
    fn flush(&self) -> BoxFuture<'_, Result<(), EngineError>> {
        ready(self.flush_now()).boxed()
    }

    /// Size on disk, in bytes.
    fn size_on_disk(&self) -> u64;

    /// Whether values of this many bytes fit on the disk.
    fn has_room(&self, _bytes: u64) -> bool {
        true
    }
}

/// A small file that is written in place.
pub trait RandomAccessFile: Debug + Send + Sync {
    /// Fills `bytes` from `offset` on. Fails if the file is shorter.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes `bytes` at `offset`, without syncing.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Makes all earlier writes durable.
    fn sync(&self) -> io::Result<()>;
}

/// The storage of one server.
pub trait Disk: Debug + Send + Sync {
    /// The path for error messages.
    fn path(&self) -> &Path;

    /// Reads the text that names the owner. `None` if it was never written.
    fn marker(&self) -> io::Result<Option<String>>;

    /// Writes the text that names the owner, durably.
    fn write_marker(&self, text: &str) -> io::Result<()>;

    /// Whether a storage engine exists.
    fn has_engine(&self) -> bool;

    /// Opens the storage engine, or creates it.
    fn engine(&self) -> Result<Box<dyn Engine>, OpenError>;

    /// Opens the file that holds the log's watermark. Creates it if `create`.
    fn watermark_file(&self, create: bool) -> io::Result<Box<dyn RandomAccessFile>>;

    /// Where the store runs flushes and other slow work.
    fn executor(&self) -> Executor;
}

/// Why a storage engine cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has it open.
    #[error("it is in use")]
    InUse,
    /// Its files are damaged.
    #[error("it is damaged")]
    Damaged,
    /// Any other error.
    #[error(transparent)]
    Engine(EngineError),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        Self::Engine(error.into())
    }
}

/// Where the store runs flushes and encodes snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Executor {
    /// On a flush thread for each store, and on the runtime's blocking threads.
    Threads,
    /// On the runtime of the caller only. A simulation needs this: it has one thread and one order
    /// of events.
    Runtime,
}

impl Executor {
    /// Runs `work`, which may block, and waits for its result.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match self {
            Self::Runtime => work(),
            Self::Threads => {
                let done = tokio::task::spawn_blocking(work).await;
                done.unwrap_or_else(|join| std::panic::resume_unwind(join.into_panic()))
            }
        }
    }
}
