//! A file that holds disk space for the time when another process has filled the disk. sled cannot
//! even open without free space, and the log cannot shrink without a new snapshot.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const FILE: &str = "raft.reserve";
const RESERVE_BYTES: u32 = 4 * 1024 * 1024;
/// What sled may need for a start or a commit, in bytes: two segments.
const MARGIN_BYTES: u64 = 1024 * 1024;

/// The bytes that an unprivileged process can still write to the file system of `dir`.
pub(crate) fn free_bytes(dir: &Path) -> io::Result<u64> {
    let found = nix::sys::statvfs::statvfs(dir)?;
    Ok(found
        .blocks_available()
        .saturating_mul(found.fragment_size()))
}

/// The reserve of one data directory. Its errors are ignored: the store also works without it.
#[derive(Debug)]
pub(super) struct Reserve {
    pub(super) dir: PathBuf,
}

impl Reserve {
    /// Whether `bytes` fit on the disk, with the reserve.
    pub(super) fn has_room(&self, bytes: u64) -> bool {
        self.free().saturating_add(self.held()) >= bytes + MARGIN_BYTES
    }

    /// Releases the reserve if a write of `bytes` needs it, and takes it again when there is plenty
    /// of space.
    pub(super) fn prepare_write(&self, bytes: u64) {
        let left = self.free().saturating_sub(bytes);
        if left < MARGIN_BYTES {
            // A file system returns the space only with its next commit.
            let _ = File::create(self.dir.join(FILE)).and_then(|file| file.sync_all());
        } else if left > 4 * u64::from(RESERVE_BYTES) && self.held() == 0 {
            #[cfg(target_os = "linux")]
            if let Ok(file) = File::create(self.dir.join(FILE)) {
                let _ = nix::fcntl::posix_fallocate(&file, 0, RESERVE_BYTES.into());
            }
        }
    }

    fn free(&self) -> u64 {
        free_bytes(&self.dir).unwrap_or(u64::MAX)
    }

    fn held(&self) -> u64 {
        fs::metadata(self.dir.join(FILE)).map_or(0, |metadata| metadata.len())
    }
}
