//! The agent's data directory: its owner, its lock and its identity files.

mod error;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use federation_kit::files::{self, FileError};
use federation_model::{ClusterId, InstanceId, TrustDomain};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use zeroize::Zeroizing;

use super::identity_files::{IdentityFiles, NAMES, OWNER};

pub use error::DataDirError;

/// The version that is written. All versions up to it can be read.
const VERSION: u32 = 1;
/// Maximum size of a file, in bytes.
pub(crate) const MAX_FILE_BYTES: u64 = 1024 * 1024;

/// The data directory, locked until this is dropped. Mode 0700.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    instance: InstanceId,
    awaits_upgrade: bool,
    /// Increases when an identity file changes.
    identity_changes: watch::Sender<u64>,
    /// Signals that identity files were replaced by those of another replica.
    identity_restores: watch::Sender<()>,
    identity_lock: Mutex<()>,
    _lock: DirectoryLock,
}

/// The operating system releases the lock when the process ends.
#[derive(Debug)]
struct DirectoryLock(File);

impl Drop for DirectoryLock {
    /// Closing the file is not enough: a child process that was just forked has a copy of it until
    /// it runs its program.
    fn drop(&mut self) {
        let _ = self.0.unlock();
    }
}

/// The content of `agent.json`.
#[derive(Debug, Serialize, Deserialize)]
struct Owner {
    version: u32,
    clusterset: TrustDomain,
    cluster: ClusterId,
    instance: InstanceId,
    /// After a rollback, it makes release 0.5 choose cluster IPs for `imports.addresses = "auto"`.
    #[serde(default)]
    cluster_ips: bool,
    /// Whether a release after 0.5 has created the installation, or has checked its upgrade.
    #[serde(default)]
    after_0_5: bool,
}

/// Read first, because the other fields depend on the version.
#[derive(Debug, Deserialize)]
struct Versioned {
    version: u32,
}

impl DataDir {
    /// Creates or opens the directory of this cluster and locks it. Blocking.
    ///
    /// # Errors
    /// If the directory belongs to another cluster, is in use, or was written by a newer version.
    /// It is not changed then.
    pub fn open(
        path: &Path,
        clusterset: &TrustDomain,
        cluster: &ClusterId,
    ) -> Result<Self, DataDirError> {
        Self::open_with(path, clusterset, cluster, None)
    }

    /// Restores identity files from `copy`, then opens the directory like [`DataDir::open`].
    ///
    /// A copy of another installation replaces all identity files. A copy of the same installation
    /// overwrites the files that it contains and keeps the others, which may be newer than the
    /// copy.
    ///
    /// # Errors
    /// See [`DataDir::open`]; the copy must fulfil the same conditions.
    pub fn open_with(
        path: &Path,
        clusterset: &TrustDomain,
        cluster: &ClusterId,
        copy: Option<&IdentityFiles>,
    ) -> Result<Self, DataDirError> {
        files::create_private_dir(path)?;

        let lock = lock(&path.join("lock"), path)?;

        let mut owner = read_owner(path)?;
        if let Some(Owner {
            clusterset: found,
            cluster: name,
            ..
        }) = &owner
            && (found != clusterset || name != cluster)
        {
            let clusterset = found.clone();
            let cluster = name.clone();
            return Err(DataDirError::OtherCluster {
                path: path.to_owned(),
                clusterset,
                cluster,
            });
        }

        if let Some(copy) = copy
            && let Some(copied) = owner_of(copy)?
        {
            if &copied.clusterset != clusterset || &copied.cluster != cluster {
                let Owner {
                    clusterset,
                    cluster,
                    ..
                } = copied;

                return Err(DataDirError::CopyOfOtherCluster {
                    clusterset,
                    cluster,
                });
            }

            restore(
                path,
                copy,
                owner.is_some_and(|owner| owner.instance == copied.instance),
            )?;
            owner = Some(copied);
        }

        let owner = match owner {
            Some(owner) => owner,
            None => {
                let clusterset = clusterset.clone();
                let cluster = cluster.clone();
                let instance = new_instance();

                let owner = Owner {
                    version: VERSION,
                    clusterset,
                    cluster,
                    instance,
                    cluster_ips: true,
                    after_0_5: true,
                };

                write_json(&path.join(OWNER), &owner)?;
                owner
            }
        };

        Ok(Self {
            path: path.to_owned(),
            instance: owner.instance,
            awaits_upgrade: !owner.after_0_5,
            identity_changes: watch::Sender::new(0),
            identity_restores: watch::Sender::new(()),
            identity_lock: Mutex::new(()),
            _lock: lock,
        })
    }

    /// Whether an agent has used the directory before. Blocking.
    pub fn is_used(path: &Path) -> bool {
        path.join(OWNER).exists()
    }

    /// Reads all identity files. Blocking.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn identity_files(&self) -> Result<IdentityFiles, DataDirError> {
        let mut files = IdentityFiles::new();
        for name in NAMES {
            if let Some(bytes) = read_if_present(&self.file(name))? {
                files.insert(name.to_owned(), Zeroizing::new(bytes));
            }
        }
        Ok(files)
    }

    /// Held while several identity files that belong together are read or written.
    pub(crate) fn lock_identity(&self) -> MutexGuard<'_, ()> {
        self.identity_lock
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes over the files in which `copy` differs from its earlier version `base`, and returns
    /// all files. Blocking.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub(crate) fn merge_identity(
        &self,
        base: &IdentityFiles,
        copy: &IdentityFiles,
    ) -> Result<IdentityFiles, DataDirError> {
        let _lock = self.lock_identity();
        let own = self.identity_files()?;
        let is_newer =
            |name: &&str| copy.get(*name) != base.get(*name) && copy.get(*name) != own.get(*name);

        for name in NAMES.into_iter().filter(is_newer) {
            let path = self.file(name);
            match copy.get(name) {
                Some(bytes) => files::write_atomic(&path, bytes, 0o600)?,
                None => remove_if_present(&path)
                    .map_err(|source| DataDirError::Remove { path, source })?,
            }
            self.identity_restores.send_replace(());
        }

        self.identity_files()
    }

    /// Changes whenever identity files were taken over from another replica.
    pub fn identity_restores(&self) -> watch::Receiver<()> {
        self.identity_restores.subscribe()
    }

    /// Whether `files` belong to this installation or to none.
    pub(crate) fn is_owner_of(&self, files: &IdentityFiles) -> bool {
        match owner_of(files) {
            Ok(Some(owner)) => owner.instance == self.instance,
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// Must be called after an identity file was written or removed.
    pub fn identity_changed(&self) {
        self.identity_changes
            .send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Changes whenever an identity file was written or removed.
    pub fn identity_changes(&self) -> watch::Receiver<u64> {
        self.identity_changes.subscribe()
    }

    /// The id of this installation. It survives restarts and differs between data directories.
    pub fn instance(&self) -> &InstanceId {
        &self.instance
    }

    /// Whether release 0.5 or earlier has created the installation, and no agent had called
    /// [`Self::record_upgrade`] when the directory was opened.
    pub(crate) fn awaits_upgrade(&self) -> bool {
        self.awaits_upgrade
    }

    /// Records that the installation has passed the checks of an upgrade. Blocking.
    pub(crate) fn record_upgrade(&self) -> Result<(), DataDirError> {
        let Some(mut owner) = read_owner(&self.path)? else {
            return Ok(());
        };
        owner.cluster_ips = true;
        owner.after_0_5 = true;
        write_json(&self.file(OWNER), &owner)
    }

    /// The path of a file in the directory.
    pub fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }
}

fn lock(path: &Path, directory: &Path) -> Result<DirectoryLock, DataDirError> {
    let failed = |source| DataDirError::Lock {
        path: path.to_owned(),
        source,
    };

    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)
        .map_err(failed)?;

    match file.try_lock() {
        Ok(()) => Ok(DirectoryLock(file)),
        Err(std::fs::TryLockError::WouldBlock) => Err(DataDirError::InUse(directory.to_owned())),
        Err(std::fs::TryLockError::Error(source)) => Err(failed(source)),
    }
}

/// Reads the owner from `agent.json`.
fn read_owner(path: &Path) -> Result<Option<Owner>, DataDirError> {
    let file = path.join(OWNER);
    match read_json::<Versioned>(&file)? {
        Some(Versioned { version }) if version > VERSION => Err(DataDirError::NewerVersion {
            path: path.to_owned(),
            found: version,
        }),
        Some(_) => read_json::<Owner>(&file),
        None => Ok(None),
    }
}

/// The owner of a copy; `None` if it contains no `agent.json`.
fn owner_of(copy: &IdentityFiles) -> Result<Option<Owner>, DataDirError> {
    let damaged = |source| DataDirError::DamagedCopy {
        name: OWNER,
        source,
    };

    let Some(bytes) = copy.get(OWNER) else {
        return Ok(None);
    };

    let Versioned { version } = serde_json::from_slice(bytes).map_err(damaged)?;
    if version > VERSION {
        return Err(DataDirError::NewerCopy { found: version });
    }

    serde_json::from_slice(bytes).map(Some).map_err(damaged)
}

/// Writes the copy into the directory. `agent.json` is removed first and written last: after a
/// crash in between, no installation owns the files of another one.
fn restore(path: &Path, copy: &IdentityFiles, same_installation: bool) -> Result<(), DataDirError> {
    let others = NAMES.iter().filter(|name| **name != OWNER);
    if !same_installation {
        for name in std::iter::once(&OWNER).chain(others.clone()) {
            let path = path.join(name);
            remove_if_present(&path).map_err(|source| DataDirError::Remove { path, source })?;
        }
    }

    for name in others.chain([&OWNER]) {
        if let Some(bytes) = copy.get(*name) {
            files::write_atomic(&path.join(name), bytes, 0o600)?;
        }
    }

    Ok(())
}

/// 16 random bytes, hex.
fn new_instance() -> InstanceId {
    let text = format!("{:032x}", rand::random::<u128>());
    text.parse()
        .unwrap_or_else(|_| unreachable!("32 lower-case hex digits are an instance id"))
}

/// Reads a file of at most 1 MiB; `None` if it does not exist.
pub(crate) fn read_if_present(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    match files::read_bounded(path, MAX_FILE_BYTES) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Removes a file. A missing file is not an error.
pub(crate) fn remove_if_present(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Reads a JSON file; `None` if it does not exist.
pub(crate) fn read_json<T: for<'de> Deserialize<'de>>(
    path: &Path,
) -> Result<Option<T>, DataDirError> {
    let Some(bytes) = read_if_present(path)? else {
        return Ok(None);
    };
    let parsed = serde_json::from_slice(&bytes);
    parsed.map(Some).map_err(|source| DataDirError::Damaged {
        path: path.to_owned(),
        source,
    })
}

/// Replaces a JSON file, mode 0600.
pub(crate) fn write_json(path: &Path, value: &impl Serialize) -> Result<(), DataDirError> {
    let bytes = serde_json::to_vec_pretty(value).map_err(|source| DataDirError::Damaged {
        path: path.to_owned(),
        source,
    })?;
    Ok(files::write_atomic(path, &bytes, 0o600)?)
}

#[cfg(test)]
mod tests;
