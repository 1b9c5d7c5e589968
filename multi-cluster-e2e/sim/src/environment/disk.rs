//! A simulated disk. When its server crashes, it loses writes that were not flushed.
//!
//! It guarantees exactly what `federation_raft::dependencies::Engine` requires: after a crash, a
//! prefix of all writes remains, which includes everything before the last completed flush. The
//! length of that prefix is random.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use federation_raft::dependencies::{
    Disk, Engine, Executor, OpenError, Pair, RandomAccessFile, Tree, Write,
};
use federation_raft::{DiskSpace, EngineError};
use futures::FutureExt;
use futures::future::BoxFuture;

use super::watermark_file::{FileContent, WatermarkFile};
use crate::defects::Defect;
use crate::random::Random;

/// The key under which the store keeps its vote.
const VOTE: &[u8] = b"vote";

type Values = BTreeMap<(Tree, Vec<u8>), Vec<u8>>;

/// Duration of a flush, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Speed {
    /// The shortest duration.
    pub low: u64,
    /// The longest duration.
    pub high: u64,
}

impl Speed {
    /// An NVMe disk under low load.
    pub const FAST: Self = Self {
        low: 100,
        high: 4_000,
    };
    /// A failing or overloaded disk.
    pub const SLOW: Self = Self {
        low: 100_000,
        high: 2_500_000,
    };
}

/// The disk of one server. Clones share its content.
#[derive(Debug, Clone)]
pub struct SimulatedDisk(Arc<Mutex<Inner>>);

#[derive(Debug)]
struct Inner {
    random: Random,
    speed: Speed,
    full: bool,
    /// Counts crashes. Only a handle from after the last crash can access the disk.
    epoch: u64,
    /// Whether the server leads. Only some defects depend on it.
    leads: bool,
    defect: Option<Defect>,
    marker: Option<String>,
    has_engine: bool,
    watermark: FileContent,
    /// Flushed values.
    durable: Values,
    /// All values, as the server reads them.
    current: Values,
    /// Writes that are not flushed, oldest first.
    pending: VecDeque<(Tree, Vec<Write>)>,
    /// Number of flushed writes.
    flushed: u64,
    /// Number of writes lost in crashes.
    lost: u64,
}

/// The durable content of a disk.
#[derive(Debug)]
pub struct DiskImage {
    watermark: FileContent,
    values: Values,
}

impl SimulatedDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new(random: Random, defect: Option<Defect>) -> Self {
        Self(Arc::new(Mutex::new(Inner {
            random,
            speed: Speed::FAST,
            full: false,
            epoch: 0,
            leads: false,
            defect,
            marker: None,
            has_engine: false,
            watermark: FileContent::new(defect),
            durable: Values::new(),
            current: Values::new(),
            pending: VecDeque::new(),
            flushed: 0,
            lost: 0,
        })))
    }

    /// Sets the duration of flushes.
    pub fn set_speed(&self, speed: Speed) {
        self.lock().speed = speed;
    }

    /// Invalidates all handles, and loses a random number of the last unflushed writes.
    pub fn crash(&self) {
        let inner = &mut *self.lock();
        inner.epoch += 1;
        inner.leads = false;

        let kept = inner.random.number(0, inner.pending.len() as u64);
        for _ in 0..kept {
            inner.flush_one();
        }

        inner.lost += inner.pending.len() as u64;
        inner.pending.clear();
        inner.current = inner.durable.clone();
        inner.watermark.crash(&inner.random);
    }

    /// Sets whether the disk is full.
    pub fn set_full(&self, full: bool) {
        self.lock().full = full;
    }

    /// Sets whether the disk's server leads.
    pub fn set_leads(&self, leads: bool) {
        self.lock().leads = leads;
    }

    /// The free space that the server measures: one byte, or none if the disk is full.
    #[must_use]
    pub fn space(&self) -> DiskSpace {
        let disk = self.clone();
        DiskSpace::measured_by(1, move || Ok(u64::from(!disk.lock().full)))
    }

    /// Replaces the disk by an empty one.
    pub fn replace(&self) {
        let inner = &mut *self.lock();
        inner.epoch += 1;
        inner.marker = None;
        inner.has_engine = false;
        inner.watermark = FileContent::new(inner.defect);
        inner.durable.clear();
        inner.current.clear();
        inner.pending.clear();
    }

    /// A snapshot of the volume, after a crash.
    #[must_use]
    pub fn copy(&self) -> DiskImage {
        let inner = self.lock();

        DiskImage {
            watermark: inner.watermark.clone(),
            values: inner.durable.clone(),
        }
    }

    /// Goes back to a snapshot, after a crash.
    pub fn restore(&self, image: DiskImage) {
        let inner = &mut *self.lock();
        inner.watermark = image.watermark;
        inner.current.clone_from(&image.values);
        inner.durable = image.values;
    }

    /// Number of writes lost in crashes.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.lock().lost
    }

    /// Access for a server that starts now. It ends with the next crash.
    #[must_use]
    pub fn handle(&self) -> Arc<DiskHandle> {
        let epoch = self.lock().epoch;
        Arc::new(DiskHandle {
            disk: self.clone(),
            epoch,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// Makes the oldest pending write durable.
    fn flush_one(&mut self) {
        if let Some((tree, writes)) = self.pending.pop_front() {
            put(&mut self.durable, tree, &writes);
            self.flushed += 1;
        }
    }

    /// Makes the first `count` of all writes durable.
    fn flush_up_to(&mut self, count: u64) {
        while self.flushed < count && !self.pending.is_empty() {
            self.flush_one();
        }
    }

    /// Number of all writes.
    fn written(&self) -> u64 {
        self.flushed + self.pending.len() as u64
    }

    /// Whether a defect confirms the next flush before the writes are durable. Votes are always
    /// flushed properly.
    fn confirms_early(&self) -> bool {
        let has_vote = || {
            self.pending
                .iter()
                .any(|(_, writes)| writes.iter().any(|(key, _)| key == VOTE))
        };
        self.defect
            .is_some_and(|defect| defect.confirms_early(self.leads))
            && !has_vote()
    }
}

fn put(values: &mut Values, tree: Tree, writes: &[Write]) {
    for (key, value) in writes {
        let key = (tree, key.clone());
        match value {
            Some(value) => drop(values.insert(key, value.clone())),
            None => drop(values.remove(&key)),
        }
    }
}

/// A server's access to its disk, until the server crashes.
#[derive(Debug, Clone)]
pub struct DiskHandle {
    disk: SimulatedDisk,
    epoch: u64,
}

impl DiskHandle {
    /// The disk. Fails after a crash.
    fn inner(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let inner = self.disk.lock();
        if inner.epoch == self.epoch {
            Ok(inner)
        } else {
            Err(io::Error::other("this server has crashed"))
        }
    }

    fn engine(&self) -> Result<MutexGuard<'_, Inner>, EngineError> {
        self.inner().map_err(EngineError::io)
    }

    /// Accesses the file that holds the log's watermark.
    pub(super) fn watermark<T>(
        &self,
        access: impl FnOnce(&mut FileContent) -> io::Result<T>,
    ) -> io::Result<T> {
        access(&mut self.inner()?.watermark)
    }
}

impl Disk for DiskHandle {
    fn path(&self) -> &Path {
        Path::new("simulated")
    }

    fn marker(&self) -> io::Result<Option<String>> {
        Ok(self.inner()?.marker.clone())
    }

    fn write_marker(&self, text: &str) -> io::Result<()> {
        self.inner()?.marker = Some(text.to_owned());
        Ok(())
    }

    fn has_engine(&self) -> bool {
        self.disk.lock().has_engine
    }

    fn engine(&self) -> Result<Box<dyn Engine>, OpenError> {
        self.engine().map_err(OpenError::Engine)?.has_engine = true;
        Ok(Box::new(self.clone()))
    }

    fn watermark_file(&self, create: bool) -> io::Result<Box<dyn RandomAccessFile>> {
        self.watermark(|file| file.open(create))?;
        Ok(Box::new(WatermarkFile(self.clone())))
    }

    fn executor(&self) -> Executor {
        Executor::Runtime
    }
}

impl Engine for DiskHandle {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Vec<u8>>, EngineError> {
        Ok(self.engine()?.current.get(&(tree, key.to_owned())).cloned())
    }

    fn range(
        &self,
        tree: Tree,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Box<dyn Iterator<Item = Result<Pair, EngineError>>> {
        let inner = match self.engine() {
            Ok(inner) => inner,
            Err(error) => return Box::new(std::iter::once(Err(error))),
        };

        let found: Vec<_> = inner
            .current
            .range((tree, from.to_owned())..)
            .take_while(|((other, key), _)| {
                *other == tree && to.is_none_or(|to| key.as_slice() < to)
            })
            .map(|((_, key), value)| Ok((key.clone(), value.clone())))
            .collect();
        Box::new(found.into_iter())
    }

    fn last(&self, tree: Tree) -> Result<Option<Pair>, EngineError> {
        let inner = self.engine()?;
        let last = inner.current.iter().rfind(|((other, _), _)| *other == tree);
        Ok(last.map(|((_, key), value)| (key.clone(), value.clone())))
    }

    fn apply(&self, tree: Tree, mut writes: Vec<Write>) -> Result<(), EngineError> {
        let inner = &mut *self.engine()?;
        if inner.defect == Some(Defect::VoteNotWritten) {
            writes.retain(|(key, _)| key != VOTE);
        }
        put(&mut inner.current, tree, &writes);
        inner.pending.push_back((tree, writes));
        Ok(())
    }

    fn flush_now(&self) -> Result<(), EngineError> {
        let inner = &mut *self.engine()?;
        let written = inner.written();
        inner.flush_up_to(written);
        Ok(())
    }

    fn flush(&self) -> BoxFuture<'_, Result<(), EngineError>> {
        async move {
            let (written, duration, early) = {
                let inner = self.engine()?;
                let Speed { low, high } = inner.speed;
                (
                    inner.written(),
                    inner.random.micros(low, high),
                    inner.confirms_early(),
                )
            };

            let handle = self.clone();
            let flush = async move {
                tokio::time::sleep(duration.max(Duration::from_micros(1))).await;
                handle.engine()?.flush_up_to(written);
                Ok(())
            };

            if early {
                tokio::spawn(flush);
                return Ok(());
            }

            flush.await
        }
        .boxed()
    }

    fn size_on_disk(&self) -> u64 {
        self.disk
            .lock()
            .current
            .values()
            .map(|value| value.len() as u64)
            .sum()
    }
}
