//! Finds the programs that a lab runs. Cargo builds them all into one directory.

use std::path::PathBuf;

use anyhow::{Context, bail};

use crate::cache;

/// The Envoy release that `make` fetches.
pub const ENVOY_VERSION: &str = "1.40.2";

/// The directory of one build.
#[derive(Debug, Clone)]
pub struct Binaries {
    dir: PathBuf,
}

impl Binaries {
    /// The build in `dir`.
    pub fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Searches the directory of this executable and its parent, because cargo puts tests into
    /// `deps`.
    pub fn locate() -> anyhow::Result<Self> {
        let exe = std::env::current_exe().context("cannot find the path of this program")?;
        let beside = exe
            .parent()
            .context("the path of this program has no directory")?;
        let candidates = [Some(beside), beside.parent()];
        let dir = candidates
            .into_iter()
            .flatten()
            .find(|dir| dir.join("isthmus-lab").is_file());

        match dir {
            Some(dir) => Ok(Self {
                dir: dir.to_owned(),
            }),
            None => {
                bail!(
                    "there is no isthmus-lab in {}: run `cargo build --workspace` first",
                    beside.display()
                )
            }
        }
    }

    /// The path of one program. An error if it was not built.
    pub fn program(&self, name: &str) -> anyhow::Result<PathBuf> {
        let path = self.dir.join(name);
        if !path.is_file() {
            bail!(
                "{} is missing: run `cargo build --workspace` first",
                path.display()
            );
        }
        Ok(path)
    }

    /// The path of `prometheus` or `promtool`, in the directory `ISTHMUS_PROMETHEUS` or the cache
    /// of the set-up script.
    pub fn prometheus(program: &str) -> anyhow::Result<PathBuf> {
        let path = cache::path("ISTHMUS_PROMETHEUS", "prometheus").join(program);
        if !path.is_file() {
            bail!(
                "{} is missing: run `make prometheus`, or set ISTHMUS_PROMETHEUS to the directory that contains it",
                path.display()
            );
        }
        Ok(path)
    }

    /// The path of Envoy: `ISTHMUS_ENVOY`, or the cache of the set-up script.
    pub fn envoy() -> anyhow::Result<PathBuf> {
        let path = cache::path("ISTHMUS_ENVOY", &format!("envoy-{ENVOY_VERSION}/envoy"));
        if !path.is_file() {
            bail!(
                "{} is missing: run `make envoy`, or set ISTHMUS_ENVOY to an Envoy binary",
                path.display()
            );
        }
        Ok(path)
    }
}
