//! The storage of servers: a data directory.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use federation_kit::files::{create_dir_synced, sync_parent};

use super::buffered::BufferedEngine;
use super::sled::Sled;
use super::{Disk, Engine, Executor, OpenError, RandomAccessFile};

/// Text file that names the owner.
const MARKER: &str = "isthmus-server";
/// File with the log's watermark.
const WATERMARK: &str = "raft.mark";

/// A data directory.
#[derive(Debug)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// Opens `path`, and creates the directory if it is missing.
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        create_dir_synced(&path)?;
        Ok(Self(path))
    }
}

impl Disk for Directory {
    fn path(&self) -> &Path {
        &self.0
    }

    fn marker(&self) -> io::Result<Option<String>> {
        match std::fs::read_to_string(self.0.join(MARKER)) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn write_marker(&self, text: &str) -> io::Result<()> {
        federation_kit::files::write_atomic(&self.0.join(MARKER), text.as_bytes(), 0o600)
            .map_err(io::Error::other)
    }

    fn has_engine(&self) -> bool {
        Sled::exists(&self.0)
    }

    fn engine(&self) -> Result<Box<dyn Engine>, OpenError> {
        Ok(Box::new(BufferedEngine::open(&self.0)?))
    }

    fn watermark_file(&self, create: bool) -> io::Result<Box<dyn RandomAccessFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(create)
            .truncate(false)
            .open(self.0.join(WATERMARK))?;

        if create {
            sync_parent(&self.0.join(WATERMARK))?;
        }

        Ok(Box::new(file))
    }

    fn executor(&self) -> Executor {
        Executor::Threads
    }
}

impl RandomAccessFile for File {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_exact_at(bytes, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }
}
