//! Writes CA and certificate files that only the current user can read.

use std::fs;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::failure::{Failure, Kind};

/// The output directory of a command.
#[derive(Debug, Clone, Copy)]
pub struct OutputDir<'a> {
    /// Path of the directory; created if missing.
    pub path: &'a Path,
    /// Whether existing files are overwritten.
    pub overwrite: bool,
}

impl OutputDir<'_> {
    /// Writes files, given by name and content, and returns their paths. Writes none if one exists
    /// and may not be overwritten.
    pub fn write(self, files: &[(&str, &str)]) -> Result<Vec<PathBuf>, Failure> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.path)
            .map_err(|error| {
                Failure::new(
                    Kind::Refused,
                    format!("cannot create {}: {error}", self.path.display()),
                )
            })?;

        let paths: Vec<PathBuf> = files.iter().map(|(name, _)| self.path.join(name)).collect();
        if let Some(path) = paths
            .iter()
            .find(|path| !self.overwrite && path.symlink_metadata().is_ok())
        {
            return Err(already_exists(path));
        }

        for (path, (_, text)) in paths.iter().zip(files) {
            self.write_file(path, text)?;
            crate::home::sync_parents(path);
        }

        Ok(paths)
    }

    /// Overwrites through a rename, so that readers never see a partial file or other permissions.
    fn write_file(self, path: &Path, text: &str) -> Result<(), Failure> {
        let target = if self.overwrite {
            path.with_extension("new")
        } else {
            path.to_owned()
        };

        if self.overwrite {
            let _ = fs::remove_file(&target);
        }

        let opened = fs::OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&target);

        let written = opened.and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            if self.overwrite {
                fs::rename(&target, path)
            } else {
                Ok(())
            }
        });

        written.map_err(|error| match error.kind() {
            ErrorKind::AlreadyExists => already_exists(path),
            _ => Failure::new(
                Kind::Refused,
                format!("cannot write {}: {error}", path.display()),
            ),
        })
    }
}

fn already_exists(path: &Path) -> Failure {
    Failure::new(Kind::Refused, format!("{} already exists", path.display()))
        .hint("choose another directory, or use --force; an overwritten CA key cannot be recovered")
}
