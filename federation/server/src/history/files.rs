//! The files of the history, in the server's data directory.
//!
//! A list is a file that is replaced after each change. A journal has one file per hour, to which
//! lines of JSON are appended. Damaged lines and files are ignored: the history is only
//! informational.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;

use federation_kit::exit::chain;
use federation_kit::files::{create_private_dir, read_bounded, write_atomic};
use federation_model::UnixMillis;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::HOUR_MILLIS;

/// The version of the lists that is written. All versions up to it can be read.
const VERSION: u32 = 1;
/// Maximum size of a file that is read, in bytes.
const MAX_BYTES: u64 = 64 * 1024 * 1024;
/// The files of seven days and of the current hour.
const WEEK: usize = 7 * 24 + 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Journal {
    prefix: &'static str,
    kept_files: usize,
}

impl Journal {
    pub(super) const TRAFFIC_MINUTES: Self = Self::new("traffic-minutes", 3);
    pub(super) const TRAFFIC_QUARTERS: Self = Self::new("traffic-quarters", 26);
    pub(super) const TRAFFIC_HOURS: Self = Self::new("traffic-hours", WEEK);
    pub(super) const LINKS: Self = Self::new("links", WEEK);
    pub(super) const TRANSFERS: Self = Self::new("transfers", WEEK);

    const ALL: [Self; 5] = [
        Self::TRAFFIC_MINUTES,
        Self::TRAFFIC_QUARTERS,
        Self::TRAFFIC_HOURS,
        Self::LINKS,
        Self::TRANSFERS,
    ];

    const fn new(prefix: &'static str, kept_files: usize) -> Self {
        Self { prefix, kept_files }
    }
}

#[derive(Debug, Clone)]
pub(super) struct HistoryFiles {
    directory: PathBuf,
}

/// The content of `NAME.json`. Its only other field is `NAME`.
#[derive(Debug, Serialize, Deserialize)]
struct StoredList<T> {
    version: u32,
    #[serde(flatten)]
    entries: BTreeMap<String, Vec<T>>,
}

impl HistoryFiles {
    pub(super) fn new(directory: PathBuf) -> Self {
        if let Err(error) = create_private_dir(&directory) {
            tracing::warn!(error = %chain(&error), "the history is not kept on disk");
        }
        Self { directory }
    }

    pub(super) fn load_list<T: DeserializeOwned>(&self, name: &str) -> Vec<T> {
        let path = self.list_path(name);
        let Ok(bytes) = read_bounded(&path, MAX_BYTES) else {
            return Vec::new();
        };

        match serde_json::from_slice::<StoredList<T>>(&bytes) {
            Ok(mut list) if list.version <= VERSION => {
                list.entries.remove(name).unwrap_or_default()
            }
            Ok(_) | Err(_) => {
                tracing::warn!(file = %path.display(), "ignoring a damaged or newer file of the history");
                Vec::new()
            }
        }
    }

    pub(super) fn save_list<T: Serialize>(&self, name: &str, entries: Vec<T>) {
        let list = StoredList {
            version: VERSION,
            entries: [(name.to_owned(), entries)].into(),
        };

        if let Ok(bytes) = serde_json::to_vec(&list)
            && let Err(error) = write_atomic(&self.list_path(name), &bytes, 0o600)
        {
            tracing::debug!(error = %chain(&error), "history not saved");
        }
    }

    /// All lines, oldest first. It reads one file at a time.
    pub(super) fn load<T: DeserializeOwned>(&self, journal: Journal) -> impl Iterator<Item = T> {
        self.hours(journal).into_iter().flat_map(move |hour| {
            let bytes = read_bounded(&self.path(journal, hour), MAX_BYTES).unwrap_or_default();
            let lines = bytes.split(|byte| *byte == b'\n');
            Vec::from_iter(lines.filter_map(|line| serde_json::from_slice(line).ok()))
        })
    }

    /// Appends a line to the file that covers the time `at`.
    pub(super) fn append(&self, journal: Journal, at: UnixMillis, line: &impl Serialize) {
        let append = || {
            OpenOptions::new()
                .create(true)
                .append(true)
                .open(self.path(journal, at.0 / HOUR_MILLIS))?
                .write_all(&encode(line))
        };

        if let Err(error) = append() {
            tracing::debug!(%error, "history not saved");
        }
    }

    /// Replaces the file of an hour since 1970, if it exists.
    pub(super) fn replace<T: Serialize>(&self, journal: Journal, hour: u64, lines: &[T]) {
        let path = self.path(journal, hour);
        let bytes: Vec<u8> = lines.iter().flat_map(encode).collect();

        if path.exists()
            && let Err(error) = write_atomic(&path, &bytes, 0o600)
        {
            tracing::debug!(error = %chain(&error), "history not compacted");
        }
    }

    /// Keeps the files of each journal that are nearest to `now`. A rule by age would let a wrong
    /// clock delete all of them.
    pub(super) fn remove_distant_files(&self, now: UnixMillis) {
        for journal in Journal::ALL {
            let mut hours = self.hours(journal);
            hours.sort_by_key(|hour| hour.abs_diff(now.0 / HOUR_MILLIS));

            for distant in hours.into_iter().skip(journal.kept_files) {
                // The next hour repeats it.
                let _ = fs::remove_file(self.path(journal, distant));
            }
        }
    }

    /// The hours that have a file, ascending.
    fn hours(&self, journal: Journal) -> Vec<u64> {
        let hour_of = |entry: fs::DirEntry| -> Option<u64> {
            let name = entry.file_name().into_string().ok()?;
            let hour = name.strip_prefix(journal.prefix)?.strip_prefix('-')?;
            hour.strip_suffix(".jsonl")?.parse().ok()
        };

        let entries = fs::read_dir(&self.directory).into_iter().flatten();
        let mut hours: Vec<u64> = entries.flatten().filter_map(hour_of).collect();
        hours.sort_unstable();
        hours
    }

    fn path(&self, journal: Journal, hour: u64) -> PathBuf {
        let prefix = journal.prefix;
        self.directory.join(format!("{prefix}-{hour}.jsonl"))
    }

    fn list_path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.json"))
    }
}

/// The line break comes first, because a crash can leave an incomplete last line.
fn encode(line: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![b'\n'];
    bytes.extend(serde_json::to_vec(line).unwrap_or_default());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis(100 * HOUR_MILLIS);

    #[test]
    fn damaged_files_lose_only_their_damaged_parts() {
        let root = tempfile::tempdir().unwrap();
        let files = HistoryFiles::new(root.path().join("history"));

        files.save_list("incidents", vec![1, 2]);
        let stored = fs::read_to_string(files.list_path("incidents")).unwrap();
        assert_eq!(stored, r#"{"version":1,"incidents":[1,2]}"#);
        assert_eq!(files.load_list::<u8>("incidents"), [1, 2]);

        fs::write(files.list_path("incidents"), "{").unwrap();
        assert!(files.load_list::<u8>("incidents").is_empty());

        fs::write(files.path(Journal::LINKS, 100), "[1]\n[2").unwrap();
        files.append(Journal::LINKS, NOW, &[3]);
        assert_eq!(
            Vec::from_iter(files.load::<[u8; 1]>(Journal::LINKS)),
            [[1], [3]]
        );
    }

    #[test]
    fn files_from_before_outages_are_removed_but_not_by_a_wrong_clock() {
        let root = tempfile::tempdir().unwrap();
        let files = HistoryFiles::new(root.path().to_owned());
        for hour in [10, 11, 50, 98, 99, 100] {
            fs::write(files.path(Journal::TRAFFIC_MINUTES, hour), "").unwrap();
        }

        for now in [NOW, UnixMillis(9_000 * HOUR_MILLIS)] {
            files.remove_distant_files(now);
            assert_eq!(files.hours(Journal::TRAFFIC_MINUTES), [98, 99, 100]);
        }
    }
}
