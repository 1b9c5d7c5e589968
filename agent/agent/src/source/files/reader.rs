//! Scans the directory and keeps the last valid contents of each file.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use super::last_valid::LastValid;
use super::limits::{MAX_FILES, POLL, RENAMED_AWAY};
use super::marks::{Mark, Marks};
use super::watcher::Watcher;
use crate::source::{Problem, Reason, Severity, SourceState};
use agent_manifests::limits::MAX_FILE_BYTES;
use agent_manifests::merge::merge;
use agent_manifests::object::{Contents, Found};
use agent_manifests::yaml::{self, Diagnostic};
use agent_policy::ClusterDomain;
use federation_kit::exit::chain;

/// The directory as of the last scan.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) cluster_domain: ClusterDomain,
    directory: PathBuf,
    marks: Arc<Marks>,
    watcher: Watcher,
    last_valid: LastValid,
    files: BTreeMap<OsString, File>,
    loaded: bool,
}

/// The result of a scan.
#[derive(Debug)]
pub(super) struct Scan {
    pub(super) state: SourceState,
    /// When to scan again without an event.
    pub(super) next_scan_in: Duration,
}

/// One file.
#[derive(Debug, Default)]
struct File {
    stamp: Option<Stamp>,
    /// Objects of the last valid version.
    valid: Vec<Found>,
    /// Whether there is no valid version, so that `valid` has only the security policies of an
    /// invalid one.
    is_fail_closed: bool,
    /// Whether a version was valid, or the copy of one was looked for.
    had_version: bool,
    problems: Vec<Problem>,
    /// When the file was first found missing.
    missing: Option<Instant>,
}

/// Metadata that changes with the contents.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Stamp {
    file: (u64, u64),
    bytes: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Reader {
    pub(super) fn new(
        directory: PathBuf,
        marks: Arc<Marks>,
        watcher: Watcher,
        last_valid: LastValid,
    ) -> Self {
        Self {
            directory,
            marks,
            watcher,
            last_valid,
            cluster_domain: ClusterDomain::default(),
            files: BTreeMap::new(),
            loaded: false,
        }
    }

    /// Reads changed files; blocks. A file that cannot be read keeps its objects and gets a
    /// problem.
    pub(super) fn scan(&mut self) -> Scan {
        let mut next_scan_in = POLL;
        let mut problems = Vec::new();
        let mut of_directory = |severity, reason, message: String| {
            let file = self.directory.display().to_string();
            problems.push(Diagnostic::whole(reason, message).into_problem(severity, &file));
        };

        // Files that were there before the watch have no events: a new directory is read as it is.
        let fresh = self.watcher.renew().unwrap_or_else(|why| {
            let message = format!(
                "is not watched, changes are found within {} s: {why}",
                2 * POLL.as_secs()
            );
            of_directory(Severity::Warning, Reason::NotWatched, message);
            !self.loaded
        });

        for name in subdirectories(&self.directory) {
            let message =
                format!("the files in its subdirectory {name} are not read; move them up");
            of_directory(Severity::Warning, Reason::NotRead, message);
        }

        match names(&self.directory) {
            Err(error) => of_directory(
                Severity::Error,
                Reason::Unreadable,
                format!("cannot be read: {error}"),
            ),
            Ok(mut names) => {
                if names.len() > MAX_FILES {
                    let message = format!(
                        "has {} files; only the first {MAX_FILES} by name are read",
                        names.len()
                    );
                    of_directory(Severity::Error, Reason::TooLarge, message);
                    names = names.into_iter().take(MAX_FILES).collect();
                }

                self.loaded = true;
                for name in &names {
                    self.check(name, fresh);
                    self.restore(name);
                }

                next_scan_in = self.drop_missing(&names);
            }
        }

        let labels: Vec<String> = self
            .files
            .keys()
            .map(|name| name.to_string_lossy().into_owned())
            .collect();

        let found = labels
            .iter()
            .map(String::as_str)
            .zip(self.files.values().map(|file| file.valid.as_slice()));
        let (objects, duplicates) = merge(found);

        problems.extend(
            self.files
                .values()
                .flat_map(|file| file.problems.iter().cloned()),
        );

        problems.extend(duplicates);
        problems.sort_by(|a, b| (&a.file, a.line, a.column).cmp(&(&b.file, b.line, b.column)));

        Scan {
            state: SourceState {
                objects,
                problems,
                loaded: self.loaded,
                generations: Default::default(),
            },
            next_scan_in,
        }
    }

    /// Drops missing files: deleted ones at once, renamed ones after [`RENAMED_AWAY`]. Returns when
    /// to scan again.
    fn drop_missing(&mut self, names: &BTreeSet<OsString>) -> Duration {
        let now = Instant::now();

        let mut next_scan_in = POLL;
        self.files.retain(|name, file| {
            if names.contains(name) {
                file.missing = None;
                return true;
            }

            let since = *file.missing.get_or_insert(now);
            let left = RENAMED_AWAY.saturating_sub(now.saturating_duration_since(since));
            let keep = self.marks.get(name) != Some(Mark::Removed) && !left.is_zero();
            if keep {
                next_scan_in = next_scan_in.min(left);
            }

            keep
        });

        // A file that was written during this scan needs its mark for the next one.
        let is_new = |name: &OsStr| {
            is_manifest(name) && self.directory.join(name).symlink_metadata().is_ok()
        };
        self.marks
            .keep_only(|name| self.files.contains_key(name) || is_new(name));
        self.last_valid
            .keep_only(|name| self.files.contains_key(name));
        next_scan_in
    }

    /// Uses the copy of the last valid version if the first version since the start has an error.
    fn restore(&mut self, name: &OsStr) {
        let Some(file) = self.files.get_mut(name) else {
            return;
        };

        let is_invalid = file
            .problems
            .iter()
            .any(|problem| problem.severity == Severity::Error);

        if is_invalid && !std::mem::replace(&mut file.had_version, true) {
            let copy = self
                .last_valid
                .load(name)
                .and_then(|bytes| yaml::documents(&bytes).ok());
            if let Some(documents) = copy {
                file.valid = Contents::of(&documents, &self.cluster_domain).into_objects();
                file.is_fail_closed = false;
            }
        }
    }

    /// Reads a file if it has changed and is complete.
    fn check(&mut self, name: &OsStr, fresh: bool) {
        let path = self.directory.join(name);
        let file = self.files.entry(name.to_owned()).or_default();
        let label = name.to_string_lossy();

        // Taken before the metadata: a file that is renamed into place after this leaves a new
        // mark, and is read again.
        let marked = self.marks.take_complete(name);

        let before = match Stamp::of(&path) {
            Ok(Some(stamp)) => stamp,
            // Directories, sockets and the like are ignored whatever their names.
            Ok(None) => return drop(self.files.remove(name)),
            // It was deleted after its name was read, unless it is a broken link.
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => return,
            Err(error) => {
                if marked {
                    self.marks.put_back(name);
                }
                return file.fail(
                    Reason::Unreadable,
                    format!("cannot be read: {error}"),
                    &label,
                );
            }
        };

        let quiet = before.age() >= POLL;
        let complete = marked || fresh || file.relinked(&path, &before);
        let changed = file.stamp.as_ref() != Some(&before);
        if !(complete || changed && quiet)
            || (self.marks.get(name) == Some(Mark::Writing) && !quiet)
        {
            return;
        }

        if before.bytes > MAX_FILE_BYTES {
            let message = format!(
                "has {} bytes, at most {MAX_FILE_BYTES} are allowed",
                before.bytes
            );
            file.stamp = Some(before);
            return file.fail(Reason::TooLarge, message, &label);
        }

        let bytes = match federation_kit::files::read_bounded(&path, MAX_FILE_BYTES) {
            Ok(bytes) => bytes,
            Err(error) => {
                self.marks.put_back(name);
                return file.fail(Reason::Unreadable, chain(&error).to_string(), &label);
            }
        };

        // Checked again after reading: a write that began meanwhile left a mark or changed the
        // metadata.
        let after = Stamp::of(&path).ok().flatten();
        if after.as_ref() != Some(&before)
            || (self.marks.get(name) == Some(Mark::Writing) && !quiet)
        {
            if after.is_some_and(|after| after.same_content(&before)) {
                self.marks.put_back(name);
            }
            return;
        }

        file.stamp = Some(before);
        if file.read(&bytes, &label, &self.cluster_domain) {
            self.last_valid.save(name, &bytes);
        }
    }
}

impl File {
    fn fail(&mut self, reason: Reason, message: String, label: &str) {
        self.problems =
            vec![Diagnostic::whole(reason, message).into_problem(Severity::Error, label)];
    }

    /// Whether `path` is a link to another file than before, or was a broken link. The files of a
    /// ConfigMap are complete before they are linked.
    fn relinked(&self, path: &Path, now: &Stamp) -> bool {
        let other_target = self
            .stamp
            .as_ref()
            .is_some_and(|last| last.file != now.file);
        let was_broken = self
            .problems
            .iter()
            .any(|problem| problem.reason == Reason::Unreadable);
        path.is_symlink() && (other_target || was_broken)
    }

    /// Returns whether the contents are valid.
    fn read(&mut self, bytes: &[u8], label: &str, cluster_domain: &ClusterDomain) -> bool {
        let mut contents = Contents::parse(bytes, cluster_domain);
        let is_valid = contents.errors.is_empty();
        let replacements = std::mem::take(&mut contents.replacements);
        let (mut objects, problems) = contents.into_parts(label);
        objects.extend(replacements);
        self.problems = problems;

        if is_valid {
            self.valid = objects;
            self.had_version = true;
            self.is_fail_closed = false;
        } else if !self.had_version || (self.is_fail_closed && !objects.is_empty()) {
            objects.retain(|found| found.fails_closed);
            self.valid = objects;
            self.is_fail_closed = true;
        }

        is_valid
    }
}

impl Stamp {
    /// Of the file at `path`, links resolved; `None` if it is not a regular file.
    fn of(path: &Path) -> std::io::Result<Option<Self>> {
        let found = fs::metadata(path)?;
        Ok(found.is_file().then(|| Self {
            file: (found.dev(), found.ino()),
            bytes: found.len(),
            modified: (found.mtime(), found.mtime_nsec()),
            changed: (found.ctime(), found.ctime_nsec()),
        }))
    }

    /// Whether only permissions and the like differ.
    fn same_content(&self, other: &Self) -> bool {
        (self.file, self.bytes, self.modified) == (other.file, other.bytes, other.modified)
    }

    /// Time since the last change; zero if it is in the future.
    fn age(&self) -> Duration {
        let now = SystemTime::now()
            .duration_since(SystemTime::UNIX_EPOCH)
            .unwrap_or_default();
        let (seconds, nanos) = self.changed;
        let at = Duration::new(
            u64::try_from(seconds).unwrap_or(0),
            u32::try_from(nanos).unwrap_or(0),
        );
        now.saturating_sub(at)
    }
}

/// The names of subdirectories with manifests, which are not read.
fn subdirectories(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let visible =
        entries.filter(|entry| entry.file_name().as_encoded_bytes().first() != Some(&b'.'));
    let with_manifests = visible.filter(|entry| {
        entry.path().is_dir() && names(&entry.path()).is_ok_and(|names| !names.is_empty())
    });

    let mut found: Vec<String> = with_manifests
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    found.sort();
    found
}

/// Names of the files to read.
fn names(directory: &Path) -> std::io::Result<BTreeSet<OsString>> {
    let mut names = fs::read_dir(directory)?
        .map(|entry| Ok(entry?.file_name()))
        .collect::<std::io::Result<BTreeSet<_>>>()?;
    names.retain(|name| is_manifest(name));
    Ok(names)
}

/// `*.yaml`, `*.yml`, `*.json` in any letter case, not hidden. Hidden are temporary files of
/// editors and the data directory of a mounted ConfigMap (`..data`), to which visible links lead.
fn is_manifest(name: &OsStr) -> bool {
    let extension = Path::new(name).extension().map(OsStr::to_ascii_lowercase);
    let hidden = name.as_encoded_bytes().first() == Some(&b'.');
    !hidden
        && matches!(
            extension.as_ref().and_then(|e| e.to_str()),
            Some("yaml" | "yml" | "json")
        )
}

#[cfg(test)]
mod tests;
