//! TOML configuration files. Errors name the file, line, column and key.

use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;

use crate::files::{self, FileError};

mod location;
#[cfg(test)]
mod tests;

pub use location::Location;

/// Largest configuration file that is read, in bytes.
pub const MAX_BYTES: u64 = 1024 * 1024;

/// A configuration file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("cannot load the configuration")]
    File(#[source] FileError),
    /// The file is not UTF-8.
    #[error("{} is not UTF-8 text", path.display())]
    NotText {
        /// The file.
        path: PathBuf,
    },
    /// The text is not TOML, or a key is unknown, missing or of the wrong type.
    #[error("{}{location}: {problem}", path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// Position in the file.
        location: Location,
        /// The error, on one line.
        problem: String,
    },
}

impl ConfigError {
    /// Reports a rule that is checked after parsing, with the key whose value violates it.
    pub fn invalid(path: &Path, key: impl Into<String>, problem: impl Into<String>) -> Self {
        Self::Invalid {
            path: path.to_owned(),
            location: Location::key(key),
            problem: problem.into(),
        }
    }
}

/// Reads and parses a configuration file of at most [`MAX_BYTES`]. `T` should use
/// `deny_unknown_fields`, so that a misspelt key is an error instead of a setting that keeps its
/// default.
///
/// # Errors
/// See [`ConfigError`].
pub fn load<T: DeserializeOwned>(path: &Path) -> Result<T, ConfigError> {
    let bytes = files::read_bounded(path, MAX_BYTES).map_err(ConfigError::File)?;
    let text = String::from_utf8(bytes).map_err(|_| ConfigError::NotText {
        path: path.to_owned(),
    })?;
    parse(path, &text)
}

/// Parses the text of a configuration file. `path` is only used in errors.
///
/// # Errors
/// [`ConfigError::Invalid`].
pub fn parse<T: DeserializeOwned>(path: &Path, text: &str) -> Result<T, ConfigError> {
    toml::from_str(text).map_err(|error| ConfigError::Invalid {
        path: path.to_owned(),
        location: error
            .span()
            .map_or_else(Location::unknown, |span| Location::at(text, span.start)),
        problem: error.message().lines().collect::<Vec<_>>().join("; "),
    })
}
