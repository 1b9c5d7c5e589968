//! Atomic file writes and reads of limited size. These calls block: use them for small files or in
//! `spawn_blocking`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// A file could not be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} {}", path.display())]
pub struct FileError {
    action: &'static str,
    path: PathBuf,
    #[source]
    source: io::Error,
}

impl FileError {
    fn at(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self {
            action,
            path,
            source,
        }
    }

    /// Error kind of the operating system; callers often check for `NotFound`.
    #[must_use]
    pub fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }
}

/// Replaces `path` with a file that contains `bytes` and has the permission bits `mode`. Readers
/// see the complete old or the complete new file, also after a crash: the bytes go to a temporary
/// file, which is flushed and renamed, and then the directory is flushed.
///
/// # Errors
/// The failed step and its path. The old file is then unchanged. Only if flushing the directory
/// failed, the new file is in place but may be lost in a power failure.
pub fn write_atomic(path: &Path, bytes: &[u8], mode: u32) -> Result<(), FileError> {
    let directory = parent_of(path);
    let temporary = temporary_name(directory, path);
    let written = write_new(&temporary, bytes, mode)
        .map_err(FileError::at("write", &temporary))
        .and_then(|()| fs::rename(&temporary, path).map_err(FileError::at("replace", path)));

    if written.is_err() {
        // Best effort: the error above matters.
        let _ = fs::remove_file(&temporary);
    }

    written?;
    sync_parent(path).map_err(FileError::at("flush directory", directory))
}

/// Flushes the directory that contains `path`. Only then does its creation, renaming or removal
/// survive a power failure.
///
/// # Errors
/// When the directory cannot be opened or flushed.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(parent_of(path))?.sync_all()
}

/// Creates `path` and its parents so that they survive a power failure.
///
/// # Errors
/// When a directory cannot be created or flushed.
pub fn create_dir_synced(path: &Path) -> io::Result<()> {
    let is_missing = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    fs::create_dir_all(path)?;
    missing.into_iter().try_for_each(sync_parent)
}

fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Appends `bytes` to an existing file, and flushes it.
///
/// # Errors
/// When the file cannot be written. It may then end with a part of `bytes`, as after a crash.
pub fn append(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    let append = || {
        let mut file = OpenOptions::new().append(true).open(path)?;
        file.write_all(bytes)?;
        file.sync_data()
    };
    append().map_err(FileError::at("append to", path))
}

/// Reads `path`, which may have at most `max` bytes.
///
/// # Errors
/// When the file cannot be read, is missing (`NotFound`) or too long (`FileTooLarge`).
pub fn read_bounded(path: &Path, max: u64) -> Result<Vec<u8>, FileError> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?
            .take(max.saturating_add(1))
            .read_to_end(&mut bytes)?;

        if u64::try_from(bytes.len()).is_ok_and(|length| length <= max) {
            return Ok(bytes);
        }

        Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("the file is longer than {max} bytes"),
        ))
    };

    read().map_err(FileError::at("read", path))
}

/// Creates `path` and its parents, and sets the mode of `path` to 0700.
///
/// # Errors
/// When it cannot be created, or belongs to another user.
pub fn create_private_dir(path: &Path) -> Result<(), FileError> {
    create_dir_synced(path)
        .and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(0o700)))
        .map_err(FileError::at("create directory", path))
}

fn write_new(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // A crash can have left this name behind: in a container, each process has the same id.
    let _ = fs::remove_file(path);

    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;

    // Set on the open file, so that the umask does not apply and the permissions are never wider
    // than requested.
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn temporary_name(directory: &Path, path: &Path) -> PathBuf {
    static UNIQUE: AtomicU64 = AtomicU64::new(0);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let unique = UNIQUE.fetch_add(1, Ordering::Relaxed);
    directory.join(format!(".{name}.{}.{unique}.tmp", std::process::id()))
}

/// Replaces a file atomically, unless it has this content.
///
/// # Errors
/// Those of [`write_atomic`].
pub fn update(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    if fs::read_to_string(path).is_ok_and(|known| known == text) {
        return Ok(());
    }
    write_atomic(path, text.as_bytes(), mode).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use federation_testkit::disks::{Disks, WriteCache, can_mount};

    #[test]
    fn written_files_survive_a_power_failure() {
        if !can_mount() {
            return;
        }
        let directory = tempfile::tempdir().unwrap();
        let disks = Disks::create(directory.path(), 1, 32).unwrap();
        let data = disks.volumes[0].path().join("agent/data");
        create_private_dir(&data).unwrap();
        write_atomic(&data.join("key"), b"old", 0o600).unwrap();
        write_atomic(&data.join("key"), b"new", 0o600).unwrap();
        let read = |name: &str| {
            let copies = disks.after_power_failure(WriteCache::Lost).unwrap();
            fs::read(copies[0].path().join("agent/data").join(name)).unwrap()
        };
        assert_eq!(read("key"), b"new");

        append(&data.join("key"), b"er").unwrap();
        assert_eq!(read("key"), b"newer");

        // The control. A sync of the whole machine can save one attempt.
        let is_lost = |name: &str| {
            fs::write(data.join(name), b"unsynced").unwrap();
            disks.volumes[0].commit_journal().unwrap();
            read(name).is_empty()
        };
        assert!(["a", "b", "c"].into_iter().any(is_lost));
    }

    #[test]
    fn temporary_file_of_a_crashed_process_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(".key.1.0.tmp");
        fs::write(&path, b"unfinished").unwrap();
        write_new(&path, b"new", 0o600).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
    }

    #[test]
    fn write_replaces_content_and_mode() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key.pem");
        write_atomic(&path, b"old and long", 0o644).unwrap();
        write_atomic(&path, b"new", 0o600).unwrap();
        assert_eq!(read_bounded(&path, 3).unwrap(), b"new");

        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            0o600
        );
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn read_enforces_limit_and_errors_name_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("big");
        fs::write(&path, [0; 9]).unwrap();

        let error = read_bounded(&path, 8).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
        assert!(error.to_string().ends_with("/big"), "{error}");
        assert_eq!(
            read_bounded(&directory.path().join("none"), 8)
                .unwrap_err()
                .kind(),
            io::ErrorKind::NotFound
        );
    }

    #[test]
    fn failed_write_removes_temporary_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("taken");
        fs::create_dir_all(path.join("child")).unwrap();
        write_atomic(&path, b"x", 0o600).unwrap_err();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
