//! Append-only files for the values that are too large for sled. sled stores their location and
//! checksum.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use federation_kit::files::{create_dir_synced, sync_parent};
use serde::{Deserialize, Serialize};

use super::Tree;

const DIRECTORY: &str = "raft.values";
/// A file of this many bytes takes no values of later flushes. Space is returned in whole files.
const FULL_BYTES: u64 = 1024 * 1024;

/// Where a value is.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Location {
    pub(super) file: u64,
    offset: u64,
    length: usize,
    checksum: u32,
}

/// A value in a file. It stays readable after the file is removed.
#[derive(Debug, Clone)]
pub(super) struct FileValue {
    pub(super) location: Location,
    file: Arc<File>,
}

/// The files of one data directory, by number.
#[derive(Debug)]
pub(super) struct ValueFiles {
    dir: PathBuf,
    files: BTreeMap<u64, OpenFile>,
    next_number: u64,
}

#[derive(Debug)]
struct OpenFile {
    file: Arc<File>,
    length: u64,
    synced_length: u64,
    /// The tree that appends to this file. Trees share no file, so that a snapshot does not keep
    /// purged entries on disk.
    writer: Option<Tree>,
}

impl FileValue {
    /// Reads the value and verifies its checksum.
    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let Location {
            file,
            offset,
            length,
            checksum,
        } = self.location;

        let mut bytes = vec![0; length];
        self.file.read_exact_at(&mut bytes, offset)?;
        if crc32fast::hash(&bytes) != checksum {
            let problem = format!("{DIRECTORY}/{file} is damaged after byte {offset}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
        }

        Ok(bytes)
    }
}

impl ValueFiles {
    /// Opens the files of `data_dir` for reading. New values go to new files.
    pub(super) fn open(data_dir: &Path) -> io::Result<Self> {
        let dir = data_dir.join(DIRECTORY);
        create_dir_synced(&dir)?;

        let mut files = BTreeMap::new();
        for entry in fs::read_dir(&dir)? {
            let entry = entry?;
            let Ok(number) = entry.file_name().to_string_lossy().parse::<u64>() else {
                continue;
            };

            let file = Arc::new(File::open(entry.path())?);
            let length = file.metadata()?.len();
            files.insert(
                number,
                OpenFile {
                    file,
                    length,
                    synced_length: length,
                    writer: None,
                },
            );
        }

        let next_number = files
            .keys()
            .next_back()
            .map_or(0, |last| last.saturating_add(1));
        Ok(Self {
            dir,
            files,
            next_number,
        })
    }

    /// The value at `location`; `None` if its file is missing.
    pub(super) fn find(&self, location: Location) -> Option<FileValue> {
        Some(FileValue {
            location,
            file: Arc::clone(&self.files.get(&location.file)?.file),
        })
    }

    /// Appends a value. sled must not get its location before [`Self::sync`].
    pub(super) fn append(&mut self, tree: Tree, bytes: &[u8]) -> io::Result<FileValue> {
        if let Some((number, open)) = self
            .files
            .iter_mut()
            .rfind(|(_, open)| open.writer == Some(tree))
        {
            return open.append(*number, bytes);
        }

        let number = self.next_number;
        self.next_number = number.saturating_add(1);
        let file = Arc::new(File::create_new(self.dir.join(number.to_string()))?);
        let open = OpenFile {
            file,
            length: 0,
            synced_length: 0,
            writer: Some(tree),
        };
        self.files
            .entry(number)
            .or_insert(open)
            .append(number, bytes)
    }

    /// Makes all appended values durable.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        for (number, open) in self
            .files
            .iter_mut()
            .filter(|(_, open)| open.synced_length < open.length)
        {
            open.file.sync_data()?;
            if open.synced_length == 0 {
                sync_parent(&self.dir.join(number.to_string()))?;
            }
            open.synced_length = open.length;
            if open.length >= FULL_BYTES {
                open.writer = None;
            }
        }

        Ok(())
    }

    /// Returns the space of a failed flush, which the next start needs.
    pub(super) fn discard_unsynced(&self) {
        for open in self.files.values().filter(|open| open.writer.is_some()) {
            let _ = open
                .file
                .set_len(open.synced_length)
                .and_then(|()| open.file.sync_all());
        }
    }

    /// Removes all other files. If a power failure undoes that, the next start repeats it.
    pub(super) fn retain(&mut self, used: &BTreeSet<u64>) -> io::Result<()> {
        for (number, _) in self
            .files
            .extract_if(.., |number, _| !used.contains(number))
        {
            fs::remove_file(self.dir.join(number.to_string()))?;
        }
        Ok(())
    }

    /// Size of all files in bytes.
    pub(super) fn size(&self) -> u64 {
        self.files.values().map(|open| open.length).sum()
    }
}

impl OpenFile {
    fn append(&mut self, number: u64, bytes: &[u8]) -> io::Result<FileValue> {
        let location = Location {
            file: number,
            offset: self.length,
            length: bytes.len(),
            checksum: crc32fast::hash(bytes),
        };

        self.file.write_all_at(bytes, self.length)?;
        self.length += bytes.len() as u64;
        Ok(FileValue {
            location,
            file: Arc::clone(&self.file),
        })
    }
}
