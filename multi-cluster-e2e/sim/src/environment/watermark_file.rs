//! The simulated file that holds the log's watermark. After a crash, each sector holds one of the
//! writes since the last sync, and the last write may be torn.

use std::collections::BTreeMap;
use std::io;

use federation_raft::dependencies::RandomAccessFile;

use super::disk::DiskHandle;
use crate::defects::Defect;
use crate::random::Random;

/// The content of the file, by offset. Writes at the same offset replace each other.
#[derive(Debug, Clone)]
pub(super) struct FileContent {
    exists: bool,
    /// Whether the first write stays permanently, see [`Defect::loses_data`].
    frozen: bool,
    synced: BTreeMap<u64, Vec<u8>>,
    /// Oldest first.
    unsynced: Vec<(u64, Vec<u8>)>,
}

impl FileContent {
    pub(super) fn new(defect: Option<Defect>) -> Self {
        let frozen = defect.is_some_and(Defect::loses_data);
        Self {
            exists: false,
            frozen,
            synced: BTreeMap::new(),
            unsynced: Vec::new(),
        }
    }

    pub(super) fn open(&mut self, create: bool) -> io::Result<()> {
        if !self.exists && !create {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.exists = true;
        Ok(())
    }

    /// Keeps a random selection of the unsynced writes.
    pub(super) fn crash(&mut self, random: &Random) {
        let unsynced = std::mem::take(&mut self.unsynced);
        let last = unsynced.len().checked_sub(1);

        for (index, (offset, mut bytes)) in unsynced.into_iter().enumerate() {
            if random.permille(500) {
                continue;
            }

            if Some(index) == last && random.permille(300) {
                let written =
                    usize::try_from(random.number(0, bytes.len() as u64)).unwrap_or_default();
                let previous = self.synced.get(&offset).cloned().unwrap_or_default();
                for (index, byte) in bytes.iter_mut().enumerate().skip(written) {
                    *byte = previous.get(index).copied().unwrap_or_default();
                }
            }

            self.synced.insert(offset, bytes);
        }
    }

    fn read(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let unsynced = self
            .unsynced
            .iter()
            .rev()
            .find(|(at, _)| *at == offset)
            .map(|(_, found)| found);

        let found = unsynced.or_else(|| self.synced.get(&offset));
        let found = found.filter(|found| found.len() >= bytes.len());
        let found = found.ok_or(io::ErrorKind::UnexpectedEof)?;
        for (byte, found) in bytes.iter_mut().zip(found) {
            *byte = *found;
        }

        Ok(())
    }

    fn write(&mut self, bytes: &[u8], offset: u64) {
        if !self.frozen || self.synced.is_empty() {
            self.unsynced.push((offset, bytes.to_owned()));
        }
    }

    fn sync(&mut self) {
        self.synced.extend(self.unsynced.drain(..));
    }
}

/// A server's access to the file.
#[derive(Debug)]
pub(super) struct WatermarkFile(pub(super) DiskHandle);

impl RandomAccessFile for WatermarkFile {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.watermark(|file| file.read(bytes, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.watermark(|file| {
            file.write(bytes, offset);
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.0.watermark(|file| {
            file.sync();
            Ok(())
        })
    }
}
