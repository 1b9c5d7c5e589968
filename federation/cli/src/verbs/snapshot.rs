//! `snapshot save`, `inspect` and `restore`: backups of the catalog.
//!
//! A restore copies the file into the empty data directory of each new server, which loads it when
//! it starts.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use federation_model::backup::{MAGIC, MAX_BYTES, RESTORE_FILE};
use federation_model::{Backup, Cluster};
use serde::Serialize;

use crate::client::{Client, error_chain};
use crate::failure::{Failure, Kind};
use crate::input;
use crate::output::{Report, Table, format_unix_millis};

const PARTIAL_FILE: &str = "restore.part";

/// Content of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupSummary {
    /// The backup file.
    pub file: PathBuf,
    /// Size of the file.
    pub bytes: u64,
    /// Name of the clusterset.
    pub clusterset: String,
    /// Last log entry in the backup.
    pub revision: u64,
    /// The leader's clock at that entry, in milliseconds since the Unix epoch.
    pub at_unix_millis: u64,
    /// Version of the server that created the backup.
    pub version: String,
    pub clusters: Vec<ClusterRow>,
    /// Number of VIPs.
    pub vips: usize,
    /// Number of trust bundles.
    pub bundles: usize,
    /// Number of join tokens, including used ones.
    pub tokens: usize,
}

/// One cluster in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClusterRow {
    /// Name of the cluster.
    pub id: String,
    /// Trust domain of the cluster.
    pub trust_domain: String,
    /// Number of services that the cluster exports.
    pub exports: usize,
}

/// A backup that was copied into a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Restored {
    /// The data directory.
    pub data_dir: PathBuf,
    /// Content of the backup.
    pub contents: BackupSummary,
}

/// Saves a backup to a new file. An interrupted save leaves no file.
pub async fn save(client: &Client, file: &Path) -> Result<BackupSummary, Failure> {
    write_new(file, async |write| {
        client.stream(client.admin.backup(write)).await
    })
    .await
}

/// The same for the pieces that `produce` writes.
pub(super) async fn write_new(
    file: &Path,
    produce: impl AsyncFnOnce(
        &mut (dyn FnMut(&[u8]) -> Result<(), Failure> + Send),
    ) -> Result<(), Failure>,
) -> Result<BackupSummary, Failure> {
    if file.exists() {
        return Err(already_exists(file));
    }

    let mut temporary_path = file.as_os_str().to_owned();
    temporary_path.push(".part");

    let mut temporary = TemporaryFile::create(temporary_path.into())?;
    let path = &temporary.path;
    let mut write = |piece: &[u8]| {
        temporary
            .file
            .write_all(piece)
            .map_err(|error| io_failure("write", path, &error))
    };

    produce(&mut write).await?;
    temporary
        .file
        .sync_all()
        .map_err(|error| io_failure("write", path, &error))?;

    // Verifies that the backup can be read.
    let summary = inspect(path)?;

    // Unlike a rename, a link does not replace a file that was created in the meantime.
    fs::hard_link(path, file).map_err(|error| match error.kind() {
        std::io::ErrorKind::AlreadyExists => already_exists(file),
        _ => io_failure("write", file, &error),
    })?;
    crate::home::sync_parents(file);

    Ok(BackupSummary {
        file: file.to_owned(),
        ..summary
    })
}

/// Reads and verifies a backup.
pub fn inspect(file: &Path) -> Result<BackupSummary, Failure> {
    let (bytes, backup) = read(file)?;
    Ok(summarize(file, bytes.len(), &backup))
}

/// Copies a backup into the empty data directory of a new server.
pub fn restore(file: &Path, data_dir: &Path) -> Result<Restored, Failure> {
    let (bytes, backup) = read(file)?;
    fs::create_dir_all(data_dir).map_err(|error| io_failure("create", data_dir, &error))?;

    let mut entries =
        fs::read_dir(data_dir).map_err(|error| io_failure("read", data_dir, &error))?;
    // An interrupted restore can leave its temporary file.
    if entries.any(|entry| !entry.is_ok_and(|it| it.file_name() == PARTIAL_FILE)) {
        return Err(Failure::new(
            Kind::Refused,
            format!("data directory {} is not empty", data_dir.display()),
        )
        .hint("restore into an empty directory on each new server"));
    }

    let target = data_dir.join(RESTORE_FILE);
    let mut temporary = TemporaryFile::create(data_dir.join(PARTIAL_FILE))?;
    let written = temporary
        .file
        .write_all(&bytes)
        .and_then(|()| temporary.file.sync_all());

    written
        .and_then(|()| fs::rename(&temporary.path, &target))
        .map_err(|error| io_failure("write", &target, &error))?;
    crate::home::sync_parents(&target);

    Ok(Restored {
        data_dir: data_dir.to_owned(),
        contents: summarize(file, bytes.len(), &backup),
    })
}

pub(super) fn read(file: &Path) -> Result<(Vec<u8>, Backup), Failure> {
    let mut opened = input::open(file, MAX_BYTES)?;
    let mut start = Vec::new();
    opened
        .by_ref()
        .take(MAGIC.len() as u64)
        .read_to_end(&mut start)
        .map_err(|error| input::unreadable(file, error))?;

    // The start is enough to reject any other input, however large it is.
    let bytes = if start == MAGIC {
        input::read_all(MAGIC.chain(opened), file, MAX_BYTES)?
    } else {
        start
    };

    let backup = Backup::from_bytes(&bytes).map_err(|error| {
        Failure::new(
            Kind::Refused,
            format!("{} {}", file.display(), error_chain(&error)),
        )
        .hint("create a new backup: isthmus snapshot save FILE")
    })?;
    Ok((bytes, backup))
}

fn summarize(file: &Path, bytes: usize, backup: &Backup) -> BackupSummary {
    let header = &backup.header;
    let state = &backup.state;
    let cluster = |cluster: &Cluster| ClusterRow {
        id: cluster.id.to_string(),
        trust_domain: cluster.trust_domain.to_string(),
        exports: state
            .exports()
            .filter(|export| export.cluster == cluster.id)
            .count(),
    };

    BackupSummary {
        file: file.to_owned(),
        bytes: bytes as u64,
        clusterset: header.clusterset.to_string(),
        revision: header.revision.0,
        at_unix_millis: header.at.0,
        version: header.version.clone(),
        clusters: state.clusters().map(cluster).collect(),
        vips: state.vips().count(),
        bundles: state.bundles().count(),
        tokens: state.tokens().count(),
    }
}

/// A file that is deleted on drop.
struct TemporaryFile {
    path: PathBuf,
    file: File,
}

impl TemporaryFile {
    /// Creates a file that only the current user can read.
    fn create(path: PathBuf) -> Result<Self, Failure> {
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&path);
        let file = file.map_err(|error| io_failure("write", &path, &error))?;
        Ok(Self { path, file })
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        // Fails if the file was renamed.
        let _ = fs::remove_file(&self.path);
    }
}

fn already_exists(file: &Path) -> Failure {
    Failure::new(Kind::Refused, format!("{} already exists", file.display()))
        .hint("choose another file name; existing backups are not overwritten")
}

fn io_failure(action: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::new(
        Kind::Usage,
        format!("cannot {action} {}: {error}", path.display()),
    )
}

impl Report for BackupSummary {
    fn to_text(&self) -> String {
        let mut table = Table::new(&["CLUSTER", "TRUST DOMAIN", "EXPORTS"]);
        for cluster in &self.clusters {
            table.row([
                cluster.id.clone(),
                cluster.trust_domain.clone(),
                cluster.exports.to_string(),
            ]);
        }

        format!(
            "File:            {} ({} bytes)\nClusterset:      {}\nRevision:        {}\nCreated:         {}\n\
             Server version:  {}\nVIPs:            {}\nTrust bundles:   {}\nJoin tokens:     {}\n\n{}",
            self.file.display(),
            self.bytes,
            self.clusterset,
            self.revision,
            format_unix_millis(self.at_unix_millis),
            self.version,
            self.vips,
            self.bundles,
            self.tokens,
            table.to_text(),
        )
    }
}

impl Report for Restored {
    fn to_text(&self) -> String {
        format!(
            "backup of clusterset {} (revision {}) copied to {}\n\
             Repeat this on the other new servers, then start all of them.\n\
             The agents return later removals, revocations, grants and fences. Other later drains end.\n",
            self.contents.clusterset,
            self.contents.revision,
            self.data_dir.display(),
        )
    }
}
