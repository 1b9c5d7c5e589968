//! The files of the last valid state in a gzip stream: for each of [`FILES`], its length (8 bytes,
//! big-endian) and its content. A missing file is empty.
//!
//! The archives of release 0.3 and earlier end after [`REQUIRED_FILES`]. Those of releases 0.4 and
//! 0.5 have two gzip members. Release 0.5 rejects an archive with more files.

use std::io::{self, BufRead, BufReader, Read, Write};

use federation_client::last_known_good::MAX_FILE;
use federation_kit::files::{self, FileError};
use flate2::Compression;
use flate2::read::MultiGzDecoder;
use flate2::write::GzEncoder;

use crate::storage::{DataDir, export_settings};

/// The view of the federation.
pub(super) const VIEW: &str = "view.lkg";
/// The last valid resources, the JWKS, the view and the last valid settings of exports.
pub(super) const FILES: [&str; 4] = [
    "objects.snapshot",
    "token-keys.json",
    VIEW,
    export_settings::FILE,
];
/// The number of files that each archive has.
const REQUIRED_FILES: usize = 3;

/// The archive cannot be created or unpacked.
#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The stream is incomplete or damaged.
    #[error("the archive is incomplete or damaged")]
    Io(#[from] io::Error),
}

/// Blocking.
pub(super) fn pack(data: &DataDir) -> Result<Vec<u8>, ArchiveError> {
    pack_files(data, &FILES)
}

fn pack_files(data: &DataDir, names: &[&str]) -> Result<Vec<u8>, ArchiveError> {
    let mut archive = GzEncoder::new(Vec::new(), Compression::default());
    for name in names {
        let content = match files::read_bounded(&data.file(name), MAX_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            content => content?,
        };
        archive.write_all(&(content.len() as u64).to_be_bytes())?;
        archive.write_all(&content)?;
    }

    Ok(archive.finish()?)
}

/// Writes the files only if the whole archive is intact. Blocking.
pub(super) fn unpack(archive: &[u8], data: &DataDir) -> Result<(), ArchiveError> {
    let mut stream = BufReader::new(MultiGzDecoder::new(archive).take(MAX_FILE));

    let mut contents = Vec::new();
    for name in FILES {
        if contents.len() == REQUIRED_FILES && stream.fill_buf()?.is_empty() {
            break;
        }

        let mut length = [0; 8];
        let mut content = Vec::new();
        stream.read_exact(&mut length)?;
        stream
            .by_ref()
            .take(u64::from_be_bytes(length))
            .read_to_end(&mut content)?;
        contents.push((name, content));
    }

    // The decoder verifies the checksum at the end of the stream.
    if stream.read(&mut [0])? > 0 || stream.get_ref().limit() == 0 {
        return Err(io::Error::from(io::ErrorKind::InvalidData).into());
    }

    // A directory with the view counts as complete.
    contents.sort_by_key(|(name, _)| *name == VIEW);
    for (name, content) in contents.iter().filter(|(_, content)| !content.is_empty()) {
        files::write_atomic(&data.file(name), content, 0o600)?;
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_archive_is_unpacked() {
        let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let open = |root: &tempfile::TempDir| {
            DataDir::open(
                root.path(),
                &"lab".parse().unwrap(),
                &"east".parse().unwrap(),
            )
        };

        let [from, to] = roots.each_ref().map(|root| open(root).unwrap());
        std::fs::write(from.file(VIEW), "view").unwrap();
        std::fs::write(from.file(FILES[0]), "objects").unwrap();

        std::fs::write(from.file(FILES[3]), "settings").unwrap();

        let archive = pack(&from).unwrap();
        for length in 0..archive.len() {
            assert!(unpack(&archive[..length], &to).is_err(), "{length}");
        }

        assert!(FILES.iter().all(|name| !to.file(name).exists()));

        let short = pack_files(&from, &FILES[..REQUIRED_FILES]).unwrap();
        let rest = pack_files(&from, &FILES[REQUIRED_FILES..]).unwrap();
        let two_members = [short.clone(), rest].concat();
        for (archive, settings) in [
            (short, ""),
            (two_members, "settings"),
            (archive, "settings"),
        ] {
            unpack(&archive, &to).unwrap();
            let read = FILES.map(|name| std::fs::read_to_string(to.file(name)).unwrap_or_default());
            assert_eq!(read, ["objects", "", "view", settings]);

            for name in FILES {
                std::fs::write(to.file(name), "").unwrap();
            }
        }
    }
}
