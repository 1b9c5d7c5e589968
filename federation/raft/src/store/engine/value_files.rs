//! Append-only files for the values that are too large for sled. sled stores their location and
//! checksum.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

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
    source: Arc<Source>,
}

/// Reads one file. It holds no descriptor between reads, because a log has dozens of files.
#[derive(Debug)]
struct Source {
    path: PathBuf,
    /// Opened just before the removal, for the values that are still in use.
    removed: OnceLock<File>,
}

/// The files of one data directory, by number.
#[derive(Debug)]
pub(super) struct ValueFiles {
    dir: PathBuf,
    files: BTreeMap<u64, ValueFile>,
    next_number: u64,
}

#[derive(Debug)]
struct ValueFile {
    source: Arc<Source>,
    length: u64,
    synced_length: u64,
    /// The tree that appends to this file, with its descriptor. Trees share no file, so that a
    /// snapshot does not keep purged entries on disk.
    writer: Option<(Tree, File)>,
}

impl Source {
    fn new(path: PathBuf) -> Arc<Self> {
        let removed = OnceLock::new();
        Arc::new(Self { path, removed })
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        match File::open(&self.path) {
            Ok(file) => file.read_exact_at(bytes, offset),
            Err(error) => self
                .removed
                .get()
                .ok_or(error)?
                .read_exact_at(bytes, offset),
        }
    }

    fn remove(&self) -> io::Result<()> {
        let file = File::open(&self.path)?;
        self.removed.get_or_init(|| file);
        fs::remove_file(&self.path)
    }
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
        self.source.read_exact_at(&mut bytes, offset)?;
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

            let length = fs::metadata(entry.path())?.len();
            files.insert(
                number,
                ValueFile {
                    source: Source::new(entry.path()),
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
            source: Arc::clone(&self.files.get(&location.file)?.source),
        })
    }

    /// Appends a value. sled must not get its location before [`Self::sync`].
    pub(super) fn append(&mut self, tree: Tree, bytes: &[u8]) -> io::Result<FileValue> {
        if let Some((number, open)) = self
            .files
            .iter_mut()
            .rfind(|(_, open)| open.writer.as_ref().is_some_and(|(of, _)| *of == tree))
        {
            return open.append(*number, bytes);
        }

        let number = self.next_number;
        self.next_number = number.saturating_add(1);
        let path = self.dir.join(number.to_string());
        let open = ValueFile {
            writer: Some((tree, File::create_new(&path)?)),
            source: Source::new(path),
            length: 0,
            synced_length: 0,
        };
        self.files
            .entry(number)
            .or_insert(open)
            .append(number, bytes)
    }

    /// Makes all appended values durable.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        for open in self
            .files
            .values_mut()
            .filter(|open| open.synced_length < open.length)
        {
            open.descriptor()?.sync_data()?;
            if open.synced_length == 0 {
                sync_parent(&open.source.path)?;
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
        for open in self.files.values() {
            if let Some((_, file)) = &open.writer {
                let _ = file
                    .set_len(open.synced_length)
                    .and_then(|()| file.sync_all());
            }
        }
    }

    /// Removes all other files. If a power failure undoes that, the next start repeats it.
    pub(super) fn retain(&mut self, used: &BTreeSet<u64>) -> io::Result<()> {
        for (_, unused) in self
            .files
            .extract_if(.., |number, _| !used.contains(number))
        {
            unused.source.remove()?;
        }
        Ok(())
    }

    /// Size of all files in bytes.
    pub(super) fn size(&self) -> u64 {
        self.files.values().map(|open| open.length).sum()
    }
}

impl ValueFile {
    fn descriptor(&self) -> io::Result<&File> {
        let (_, file) = self
            .writer
            .as_ref()
            .ok_or_else(|| io::Error::other("the file is full"))?;
        Ok(file)
    }

    fn append(&mut self, number: u64, bytes: &[u8]) -> io::Result<FileValue> {
        let location = Location {
            file: number,
            offset: self.length,
            length: bytes.len(),
            checksum: crc32fast::hash(bytes),
        };

        self.descriptor()?.write_all_at(bytes, self.length)?;
        self.length += bytes.len() as u64;
        Ok(FileValue {
            location,
            source: Arc::clone(&self.source),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_files_are_closed_and_their_values_outlast_a_removal() {
        let dir = tempfile::tempdir().unwrap();
        let mut files = ValueFiles::open(dir.path()).unwrap();
        let bytes = vec![7; usize::try_from(FULL_BYTES).unwrap()];

        let value = files.append(Tree::Log, &bytes).unwrap();
        files.sync().unwrap();
        assert!(files.files.values().all(|file| file.writer.is_none()));

        files.retain(&BTreeSet::new()).unwrap();
        assert_eq!(fs::read_dir(dir.path().join(DIRECTORY)).unwrap().count(), 0);
        assert_eq!(value.read().unwrap(), bytes);
    }
}
