//! Writes to sled and to the value files, in an order that a power failure can interrupt at any
//! point.

use std::io;
use std::path::{Path, PathBuf};

use super::record::{Changes, Key, Records, Value};
use super::sled::{MAX_VALUE_BYTES, Sled};
use super::value_files::ValueFiles;
use super::{EngineError, OpenError, Pair, Write};
use crate::store::upgrade;

/// Above this size in bytes, a commit that removes keys writes a new database. Removals in place
/// would make it grow.
const REPLACE_ABOVE_BYTES: u64 = 1024 * 1024;

/// The files of an engine.
#[derive(Debug)]
pub(super) struct Writer {
    dir: PathBuf,
    sled: Sled,
    files: ValueFiles,
    /// What is on disk.
    records: Records,
}

impl Writer {
    /// Opens or creates the files in `dir`, and verifies all values. Converts a database of
    /// format 1.
    pub(super) fn open(dir: &Path) -> Result<Self, OpenError> {
        let sled = Sled::open(dir)?;
        let files = ValueFiles::open(dir)?;

        let mut records = Records::new();
        for found in sled.records() {
            let (key, value) = found?;
            let value = Value::decode(&value, &files).ok_or(OpenError::Damaged)?;
            value.read()?;
            records.insert(Key::decode(&key).ok_or(OpenError::Damaged)?, value);
        }
        sled.sync()?;

        let mut this = Self {
            dir: dir.to_owned(),
            sled,
            files,
            records,
        };
        this.remove_unused_files()?;
        if this.sled.has_format_1() {
            this.convert()?;
        }
        Ok(this)
    }

    fn convert(&mut self) -> Result<(), OpenError> {
        let mut changes = Changes::new();
        for (tree, values) in upgrade::read(|tree| self.sled.format_1_records(tree))? {
            for (name, bytes) in values {
                changes.insert(Key { tree, name }, Some(Value::Memory(bytes.into())));
            }
        }

        self.stage(&mut changes)
            .inspect_err(|_| self.files.discard_unsynced())?;
        self.replace_database()?;
        tracing::info!("converted the data directory to the current format");
        Ok(())
    }

    pub(super) fn records(&self) -> &Records {
        &self.records
    }

    /// Writes `changes` atomically and durably. Afterwards, their large values refer to files.
    /// After an error, the writer must not be used again.
    pub(super) fn commit(&mut self, changes: &mut Changes) -> Result<(), EngineError> {
        let frees_values = changes
            .keys()
            .any(|key| self.records.get(key).and_then(Value::file).is_some());
        self.stage(changes)
            .inspect_err(|_| self.files.discard_unsynced())?;

        if changes.values().any(Option::is_none) && self.sled.size() > REPLACE_ABOVE_BYTES {
            self.replace_database()?;
        } else {
            let mut writes: Vec<Write> = Vec::new();
            for (key, value) in changes {
                writes.push((key.encode(), value.as_ref().map(Value::encode).transpose()?));
            }
            self.sled.commit(writes)?;
        }

        if frees_values {
            self.remove_unused_files()?;
        }
        Ok(())
    }

    /// Size on disk, in bytes.
    pub(super) fn size(&self) -> u64 {
        self.sled.size() + self.files.size()
    }

    /// Moves large values to synced files, and updates `records`.
    fn stage(&mut self, changes: &mut Changes) -> io::Result<()> {
        for (key, change) in changes {
            let Some(value) = change else {
                self.records.remove(key);
                continue;
            };

            if let Value::Memory(bytes) = value
                && bytes.len() > MAX_VALUE_BYTES
            {
                *value = Value::File(self.files.append(key.tree, bytes)?);
            }

            self.records.insert(key.clone(), value.clone());
        }

        self.files.sync()
    }

    fn replace_database(&mut self) -> Result<(), EngineError> {
        let encoded = self
            .records
            .iter()
            .map(|(key, value)| Ok((key.encode(), value.encode()?)));
        self.sled = Sled::replace(&self.dir, encoded.collect::<io::Result<Vec<Pair>>>()?)?;
        Ok(())
    }

    fn remove_unused_files(&mut self) -> io::Result<()> {
        self.files
            .retain(&self.records.values().filter_map(Value::file).collect())
    }
}
