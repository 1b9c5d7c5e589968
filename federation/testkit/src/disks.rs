//! Real ext4 file systems, and copies of what they would hold after a power failure. Needs root and
//! loop devices.
//!
//! The disks are images in a file system that stands for their write cache, which is an image in a
//! third file system. Freezing an outer file system stops all writes of the disks at one moment,
//! without flushing their own file systems.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A mounted ext4 image. Dropping it unmounts and removes the image.
#[derive(Debug)]
pub struct Volume {
    image: PathBuf,
    path: PathBuf,
}

/// Disks that lose their power together.
#[derive(Debug)]
pub struct Disks {
    /// The file system of each disk.
    pub volumes: Vec<Volume>,
    cache: Volume,
    medium: Volume,
    dir: PathBuf,
}

/// What happens to writes that a disk has received but not flushed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteCache {
    /// They are lost.
    Lost,
    /// They survive.
    Kept,
}

/// Whether this process can mount images. If not, the test is [skipped](crate::skip).
#[must_use]
pub fn can_mount() -> bool {
    let tools = r#"[ "$(id -u)" = 0 ] && unshare -m true && losetup -f && command -v mkfs.ext4 && command -v fsfreeze"#;
    if run(tools, &[]).is_ok() {
        return true;
    }

    crate::skip("it needs root, loop devices, mkfs.ext4 and fsfreeze");
    false
}

impl Volume {
    /// Creates `image` and mounts it beside that file. No blocks are reserved for root.
    pub fn create(image: PathBuf, mib: u64) -> io::Result<Self> {
        fs::File::create(&image)?.set_len(mib << 20)?;
        run(
            r#"mkfs.ext4 -q -m 0 -b 4096 -N 1024 -J size=4 "$1""#,
            &[&image],
        )?;
        Self::mount(image)
    }

    fn mount(image: PathBuf) -> io::Result<Self> {
        let path = image.with_extension("mounted");
        run(
            r#"mkdir -p "$2" && mount -o loop "$1" "$2""#,
            &[&image, &path],
        )?;
        Ok(Self { image, path })
    }

    /// The mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Commits the journal through an unrelated file. Renames and removals then are on disk, but
    /// unsynced data is not.
    pub fn commit_journal(&self) -> io::Result<()> {
        let path = self.path.join("unrelated");
        fs::File::create(&path)?.sync_all()?;
        fs::remove_file(path)
    }

    /// Takes all free space with one file, and returns its path.
    pub fn fill(&self) -> io::Result<PathBuf> {
        let path = self.path.join("filler");
        // A sync returns blocks that ext4 has set aside.
        run(
            r#"for _ in 1 2 3; do sync -f "$1"; dd if=/dev/zero bs=4k >> "$2"; done; true"#,
            &[&self.path, &path],
        )?;
        Ok(path)
    }

    /// One shell freezes and thaws, so that a failing test leaves nothing frozen.
    fn copy_images(&self, to: &Path) -> io::Result<()> {
        let script = r#"trap '' INT TERM; trap 'fsfreeze -u "$1"' EXIT; fsfreeze -f "$1" && cp --sparse=always "$1"/*.img "$2""#;
        run(script, &[&self.path, to])
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = run(
            r#"umount --lazy "$1" && rm "$2""#,
            &[&self.path, &self.image],
        );
    }
}

impl Disks {
    /// Creates `count` disks of `mib` MiB in the empty directory `dir`.
    pub fn create(dir: &Path, count: u64, mib: u64) -> io::Result<Self> {
        let medium = Volume::create(dir.join("medium"), count * mib + 128)?;
        let cache = Volume::create(medium.path.join("cache.img"), count * mib + 64)?;
        let create = |disk| Volume::create(cache.path.join(format!("{disk}.img")), mib);
        let volumes = (0..count).map(create).collect::<io::Result<_>>()?;

        Ok(Self {
            volumes,
            cache,
            medium,
            dir: dir.to_owned(),
        })
    }

    /// Mounts what the disks would hold if the power failed now. The disks keep working. Drop the
    /// copies before the next call.
    pub fn after_power_failure(&self, cache: WriteCache) -> io::Result<Vec<Volume>> {
        match cache {
            WriteCache::Kept => self.cache.copy_images(&self.dir)?,
            WriteCache::Lost => {
                self.medium.copy_images(&self.dir)?;
                Volume::mount(self.dir.join("cache.img"))?.copy_images(&self.dir)?;
            }
        }

        (0..self.volumes.len())
            .map(|disk| Volume::mount(self.dir.join(format!("{disk}.img"))))
            .collect()
    }
}

fn run(script: &str, arguments: &[&Path]) -> io::Result<()> {
    let output = Command::new("sh")
        .args(["-c", script, "sh"])
        .args(arguments)
        .output()?;
    if output.status.success() {
        return Ok(());
    }

    Err(io::Error::other(format!(
        "{script}: {}",
        String::from_utf8_lossy(&output.stderr)
    )))
}
