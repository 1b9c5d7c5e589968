//! The text files of the repository.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

/// Directories without sources: build outputs, lab data, Git's own files.
const SKIPPED: [&str; 5] = ["target", ".git", ".lab", ".kind", "node_modules"];

/// Extensions of text files.
const EXTENSIONS: [&str; 16] = [
    "css", "html", "js", "json", "lock", "md", "proto", "py", "rs", "sh", "snap", "toml", "tpl",
    "txt", "yaml", "yml",
];

/// Names of text files without a known extension.
const NAMES: [&str; 5] = [
    "Dockerfile",
    "sample.Dockerfile",
    "Makefile",
    "LICENSE",
    "run",
];

/// One text file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextFile {
    /// Path from the root, separated by `/`.
    pub path: String,
    /// Content of the file.
    pub text: String,
}

impl TextFile {
    /// Creates a file in memory, for tests of rules.
    pub fn sample(path: &str, text: &str) -> Self {
        Self {
            path: path.to_owned(),
            text: text.to_owned(),
        }
    }

    /// Whether this is Rust source that people edit.
    #[must_use]
    pub fn is_rust_source(&self) -> bool {
        self.path.ends_with(".rs") && !self.is_generated()
    }

    /// Whether a code generator wrote this file.
    #[must_use]
    pub fn is_generated(&self) -> bool {
        self.path.contains("/src/gen/") || self.path.contains("proptest-regressions")
    }

    /// Lines with their numbers, from 1.
    pub fn lines(&self) -> impl Iterator<Item = (usize, &str)> {
        self.text
            .lines()
            .enumerate()
            .map(|(index, line)| (index + 1, line))
    }
}

/// Root of the repository: two directories above this crate.
///
/// The directory is read at run time, because checkouts that share a target directory also share
/// this binary.
#[must_use]
pub fn root() -> PathBuf {
    let here = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    here.ancestors().nth(2).unwrap_or(&here).to_owned()
}

/// Reads all text files below `root`, sorted by path. Symbolic links are skipped.
///
/// # Errors
/// If a directory or file cannot be read.
pub fn text_files(root: &Path) -> anyhow::Result<Vec<TextFile>> {
    let mut files = Vec::new();
    read_directory(root, root, &mut files)?;
    files.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(files)
}

fn read_directory(root: &Path, directory: &Path, files: &mut Vec<TextFile>) -> anyhow::Result<()> {
    for entry in
        fs::read_dir(directory).with_context(|| format!("reading {}", directory.display()))?
    {
        let entry = entry?;
        let path = entry.path();
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let kind = entry.file_type()?;

        if kind.is_dir() && !SKIPPED.contains(&&*name) {
            read_directory(root, &path, files)?;
        } else if kind.is_file() && is_text(&path, &name) {
            let relative = path.strip_prefix(root)?.to_string_lossy().into_owned();
            let bytes = fs::read(&path).with_context(|| format!("reading {relative}"))?;
            files.push(TextFile {
                path: relative,
                text: String::from_utf8_lossy(&bytes).into_owned(),
            });
        }
    }

    Ok(())
}

fn is_text(path: &Path, name: &str) -> bool {
    NAMES.contains(&name)
        || path
            .extension()
            .is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_are_read_and_build_outputs_are_not() {
        let files = text_files(&root()).unwrap();
        assert!(
            files
                .iter()
                .any(|file| file.path == "multi-cluster-e2e/tidy/src/repository.rs")
        );
        assert!(files.iter().any(|file| file.path == ".ci/run"));
        assert!(!files.iter().any(|file| file.path.starts_with("target/")));
    }
}
