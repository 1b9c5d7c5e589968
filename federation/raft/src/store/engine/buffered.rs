//! The engine of servers. Writes stay in memory until a flush commits them together, so only a
//! flush waits for the disk. Keys and small values are also read from memory, because a read can
//! make sled write.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::record::{Changes, Key, Records, Value};
use super::reserve::Reserve;
use super::writer::Writer;
use super::{Engine, EngineError, OpenError, Pair, Tree, Write};

/// sled's own lock does not cover the replacement of its directory.
const LOCK: &str = "raft.lock";

/// An open engine. It locks the data directory until it is dropped.
#[derive(Debug)]
pub(super) struct BufferedEngine {
    buffer: Mutex<Buffer>,
    /// Held during a flush, and locked before `buffer`.
    writer: Mutex<Writer>,
    reserve: Reserve,
    _lock: DirectoryLock,
}

#[derive(Debug)]
struct Buffer {
    /// The content with all writes.
    records: Records,
    unflushed: Changes,
    size_on_disk: u64,
    /// After a failed sync, Linux drops the data and lets the next sync succeed. So the first error
    /// is final.
    failure: Option<EngineError>,
}

#[derive(Debug)]
struct DirectoryLock(File);

impl BufferedEngine {
    /// Opens or creates the engine in the data directory `dir`.
    pub(super) fn open(dir: &Path) -> Result<Self, OpenError> {
        let file = File::create(dir.join(LOCK))?;
        let lock = match file.try_lock() {
            Ok(()) => DirectoryLock(file),
            Err(TryLockError::WouldBlock) => return Err(OpenError::InUse),
            Err(TryLockError::Error(error)) => return Err(error.into()),
        };

        let reserve = Reserve {
            dir: dir.to_owned(),
        };
        reserve.prepare_write(0);
        let writer = Writer::open(dir)?;
        let buffer = Buffer {
            records: writer.records().clone(),
            unflushed: Changes::new(),
            size_on_disk: writer.size(),
            failure: None,
        };
        Ok(Self {
            buffer: Mutex::new(buffer),
            writer: Mutex::new(writer),
            reserve,
            _lock: lock,
        })
    }

    fn buffer(&self) -> MutexGuard<'_, Buffer> {
        self.buffer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn select(&self, tree: Tree, from: &[u8], to: Option<&[u8]>) -> Vec<(Vec<u8>, Value)> {
        self.buffer()
            .records
            .range(
                Key {
                    tree,
                    name: from.to_vec(),
                }..,
            )
            .take_while(|(key, _)| key.tree == tree && to.is_none_or(|to| key.name.as_slice() < to))
            .map(|(key, value)| (key.name.clone(), value.clone()))
            .collect()
    }
}

impl Engine for BufferedEngine {
    fn get(&self, tree: Tree, key: &[u8]) -> Result<Option<Vec<u8>>, EngineError> {
        let value = self
            .buffer()
            .records
            .get(&Key {
                tree,
                name: key.to_vec(),
            })
            .cloned();
        value.as_ref().map(Value::read).transpose()
    }

    fn range(
        &self,
        tree: Tree,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Box<dyn Iterator<Item = Result<Pair, EngineError>>> {
        Box::new(
            self.select(tree, from, to)
                .into_iter()
                .map(|(key, value)| Ok((key, value.read()?))),
        )
    }

    fn keys(
        &self,
        tree: Tree,
        from: &[u8],
        to: Option<&[u8]>,
    ) -> Result<Vec<Vec<u8>>, EngineError> {
        Ok(self
            .select(tree, from, to)
            .into_iter()
            .map(|(key, _)| key)
            .collect())
    }

    fn last(&self, tree: Tree) -> Result<Option<Pair>, EngineError> {
        let buffer = self.buffer();
        let last = buffer.records.iter().rfind(|(key, _)| key.tree == tree);
        last.map(|(key, value)| Ok((key.name.clone(), value.read()?)))
            .transpose()
    }

    fn apply(&self, tree: Tree, writes: Vec<Write>) -> Result<(), EngineError> {
        let mut buffer = self.buffer();
        for (name, bytes) in writes {
            let key = Key { tree, name };
            let value = bytes.map(|bytes| Value::Memory(bytes.into()));
            match &value {
                Some(value) => buffer.records.insert(key.clone(), value.clone()),
                None => buffer.records.remove(&key),
            };
            buffer.unflushed.insert(key, value);
        }

        Ok(())
    }

    fn flush_now(&self) -> Result<(), EngineError> {
        let mut writer = self
            .writer
            .lock()
            .map_err(|_| std::io::Error::other("an earlier flush has panicked"))?;
        if let Some(failure) = &self.buffer().failure {
            return Err(failure.clone());
        }
        let mut changes = std::mem::take(&mut self.buffer().unflushed);
        if changes.is_empty() {
            return Ok(());
        }

        self.reserve
            .prepare_write(changes.values().flatten().map(Value::bytes_in_memory).sum());
        writer
            .commit(&mut changes)
            .inspect_err(|error| self.buffer().failure = Some(error.clone()))?;

        // Frees the memory of large values, unless they were written again during the flush.
        let mut buffer = self.buffer();
        buffer.size_on_disk = writer.size();
        for (key, value) in changes {
            if let Some(value @ Value::File(_)) = value
                && !buffer.unflushed.contains_key(&key)
            {
                buffer.records.insert(key, value);
            }
        }
        Ok(())
    }

    fn size_on_disk(&self) -> u64 {
        self.buffer().size_on_disk
    }

    fn has_room(&self, bytes: u64) -> bool {
        self.reserve.has_room(bytes)
    }
}

impl Drop for DirectoryLock {
    /// Closing is not enough while a forked child shares the file.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}
