//! Installs CustomResourceDefinitions.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use serde_json::Value;

use crate::objects::{Kind, Objects};

/// How long the API server may take until it serves a new CRD.
const ESTABLISHED_TIMEOUT: Duration = Duration::from_secs(30);

/// The CRD files of this repository: MCS API, About API and our own.
///
/// # Errors
/// If there are none.
pub fn ours() -> anyhow::Result<Vec<PathBuf>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/crds");
    let listing =
        std::fs::read_dir(&dir).with_context(|| format!("{} contains no CRDs", dir.display()))?;
    let mut found = Vec::new();

    for entry in listing {
        let path = entry?.path();
        if path.extension().is_some_and(|ending| ending == "yaml") {
            found.push(path);
        }
    }

    found.sort();
    ensure!(!found.is_empty(), "{} contains no CRDs", dir.display());
    Ok(found)
}

/// Reads a CRD file as JSON.
///
/// # Errors
/// If the file cannot be read or is not a single YAML document.
pub fn read(path: &Path) -> anyhow::Result<Value> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_saphyr::from_str(&text)
        .with_context(|| format!("{} is not a single YAML document", path.display()))
}

/// Installs the CRDs in `files` and waits until they are served.
pub(crate) async fn install(objects: &Objects, files: &[PathBuf]) -> anyhow::Result<()> {
    for path in files {
        install_one(objects, read(path)?)
            .await
            .with_context(|| format!("cannot install {}", path.display()))?;
    }
    Ok(())
}

/// Installs a CRD from JSON, which tests may have changed, and waits until it is served.
///
/// # Errors
/// If the API server refuses it or does not serve it in time.
pub async fn install_one(objects: &Objects, crd: Value) -> anyhow::Result<()> {
    let name = crd
        .pointer("/metadata/name")
        .and_then(Value::as_str)
        .context("the CRD has no name")?
        .to_owned();
    objects.apply(crd).await?;

    let poll = || async {
        let found = objects.get(Kind::CRD, "", &name).await?.unwrap_or_default();
        let conditions = found
            .pointer("/status/conditions")
            .and_then(Value::as_array)
            .cloned()
            .unwrap_or_default();

        let established = conditions.iter().any(|condition| {
            let is =
                |key: &str, value: &str| condition.get(key).and_then(Value::as_str) == Some(value);
            is("type", "Established") && is("status", "True")
        });

        Ok(if established {
            Condition::Met(())
        } else {
            Condition::NotMet(format!("conditions {conditions:?}"))
        })
    };

    wait_until(
        &format!("the CRD {name} to be established"),
        ESTABLISHED_TIMEOUT,
        poll,
    )
    .await
    .map(drop)
}
