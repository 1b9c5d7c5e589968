//! Files with the last state of a process. Each has a version and a maximum size, and is replaced
//! atomically. The calls that are not `async` block.

use std::error::Error;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::drain::DrainWatcher;
use crate::exit::chain;
use crate::files::{self, FileError};

/// The version of the JSON formats, also in a file that names none.
const JSON_VERSION: u32 = 1;

/// Why a value cannot be encoded or decoded.
pub type FormatError = Box<dyn Error + Send + Sync>;

/// The bytes of a file.
#[derive(Debug)]
pub struct Format<T> {
    /// The version that `encode` writes. `decode` also reads the earlier versions.
    pub version: u32,
    /// The version of a file, if its start can be read.
    pub read_version: fn(&[u8]) -> Option<u32>,
    pub encode: fn(&T) -> Result<Vec<u8>, FormatError>,
    pub decode: fn(&[u8]) -> Result<T, FormatError>,
}

/// A JSON object with a version.
#[derive(Serialize)]
struct Versioned<T> {
    version: u32,
    #[serde(flatten)]
    content: T,
}

/// The field `version` of a JSON object.
#[must_use]
pub fn json_version(bytes: &[u8]) -> Option<u32> {
    #[derive(Deserialize)]
    struct Head {
        version: u32,
    }

    let head: Head = serde_json::from_slice(bytes).ok()?;
    Some(head.version)
}

impl<T: Serialize + DeserializeOwned> Format<T> {
    /// A JSON object with the fields of `T` and `version`. `T` must ignore unknown fields.
    #[must_use]
    pub fn json_object() -> Self {
        Self {
            encode: |content| {
                let version = JSON_VERSION;
                Ok(serde_json::to_vec_pretty(&Versioned { version, content })?)
            },
            ..Self::json_value()
        }
    }

    /// A JSON list or map, which has no room for a version. So the value alone is the first
    /// version, and each later version must be an object with the field `version`.
    #[must_use]
    pub fn json_value() -> Self {
        Self {
            version: JSON_VERSION,
            read_version: json_version,
            encode: |value| Ok(serde_json::to_vec_pretty(value)?),
            decode: |bytes| Ok(serde_json::from_slice(bytes)?),
        }
    }
}

/// Why a file cannot be loaded or saved.
#[derive(Debug, thiserror::Error)]
pub enum StateFileError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("{} has version {found}; this binary reads up to {supported}", path.display())]
    NewerVersion {
        path: PathBuf,
        found: u32,
        supported: u32,
    },
    #[error("{} is damaged", path.display())]
    Damaged { path: PathBuf, source: FormatError },
    #[error("cannot encode the content of {}", path.display())]
    Encode { path: PathBuf, source: FormatError },
}

/// The file with a value of `T`. It has the mode 0600.
#[derive(Debug)]
pub struct StateFile<T> {
    path: PathBuf,
    max_bytes: u64,
    format: Format<T>,
}

impl<T: 'static> StateFile<T> {
    #[must_use]
    pub fn new(path: PathBuf, max_bytes: u64, format: Format<T>) -> Self {
        Self {
            path,
            max_bytes,
            format,
        }
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the value; `None` if there is no file.
    ///
    /// # Errors
    /// If the file cannot be read, is too large or damaged, or has a newer version.
    pub fn load(&self) -> Result<Option<T>, StateFileError> {
        let bytes = match files::read_bounded(&self.path, self.max_bytes) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };

        let path = self.path.clone();
        let supported = self.format.version;
        if let Some(found) = (self.format.read_version)(&bytes)
            && found > supported
        {
            return Err(StateFileError::NewerVersion {
                path,
                found,
                supported,
            });
        }

        let value = (self.format.decode)(&bytes);
        let value = value.map_err(|source| StateFileError::Damaged { path, source })?;
        Ok(Some(value))
    }

    /// Like [`Self::load`], but only logs an error.
    #[must_use]
    pub fn load_or_log(&self) -> Option<T> {
        self.load().unwrap_or_else(|error| {
            tracing::error!(error = %chain(&error), "starting without a saved state");
            None
        })
    }

    /// Replaces the file, and returns its size in bytes.
    ///
    /// # Errors
    /// If the value cannot be encoded or written, or is too large. The file is then unchanged.
    pub fn save(&self, value: &T) -> Result<usize, StateFileError> {
        let failed = |source| StateFileError::Encode {
            path: self.path.clone(),
            source,
        };

        let bytes = (self.format.encode)(value).map_err(failed)?;
        if bytes.len() as u64 > self.max_bytes {
            return Err(failed(
                format!("it is longer than {} bytes", self.max_bytes).into(),
            ));
        }

        files::write_atomic(&self.path, &bytes, 0o600)?;
        Ok(bytes.len())
    }

    /// Saves each change until the drain, and then the last one. A failure is only logged, because
    /// the process works without the file.
    ///
    /// `content` returns what to save of a change, and may block. `pause` is the minimum time
    /// between two writes.
    pub async fn save_changes<S, F>(
        self,
        mut changes: watch::Receiver<S>,
        mut content: F,
        pause: Duration,
        drain: DrainWatcher,
    ) where
        S: Clone + Send + Sync + 'static,
        F: FnMut(S) -> Option<T> + Send + 'static,
    {
        let mut file = self;
        loop {
            let is_last = tokio::select! {
                changed = changes.changed() => changed.is_err(),
                () = drain.wait() => true,
            };
            if is_last && !changes.borrow().has_changed() {
                return;
            }

            // Cloned, because a borrow during the write would block the sender.
            let change = changes.borrow_and_update().clone();
            let writing = spawn_blocking(move || {
                if let Some(value) = content(change)
                    && let Err(error) = file.save(&value)
                {
                    tracing::error!(error = %chain(&error), "cannot save a state");
                }
                (file, content)
            });
            (file, content) = match writing.await {
                Ok(returned) => returned,
                Err(failed) if failed.is_panic() => std::panic::resume_unwind(failed.into_panic()),
                Err(_) => return,
            };

            if is_last {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = drain.wait() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use serde_json::{Value, json};

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Named {
        name: String,
    }

    #[test]
    fn json_object_gets_a_version_and_is_read_without_one() {
        let directory = tempfile::tempdir().unwrap();
        let file = StateFile::new(directory.path().join("a"), 64, Format::json_object());
        let named = |name: &str| Named { name: name.into() };
        assert_eq!(file.load().unwrap(), None);

        fs::write(file.path(), r#"{"name": "old"}"#).unwrap();
        assert_eq!(file.load().unwrap(), Some(named("old")));

        file.save(&named("new")).unwrap();
        let written: Value = serde_json::from_slice(&fs::read(file.path()).unwrap()).unwrap();
        assert_eq!(written, json!({"version": 1, "name": "new"}));

        file.save(&named(&"x".repeat(64))).unwrap_err();
        assert_eq!(file.load().unwrap(), Some(named("new")));
    }

    #[test]
    fn newer_damaged_and_large_files_are_reported() {
        let directory = tempfile::tempdir().unwrap();
        let file = StateFile::new(directory.path().join("a"), 64, Format::json_value());
        file.save(&vec!["a".to_owned()]).unwrap();
        assert_eq!(file.load().unwrap().unwrap(), ["a"]);

        for (text, expected) in [
            (r#"{"version": 2, "list": []}"#.to_owned(), "has version 2"),
            ("[".to_owned(), "is damaged"),
            (" ".repeat(65), "longer than 64 bytes"),
        ] {
            fs::write(file.path(), text).unwrap();
            let error = chain(&file.load().unwrap_err()).to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
