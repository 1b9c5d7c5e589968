//! Envoy accepts the configuration files of its guide.

use anyhow::ensure;
use multi_cluster_e2e_lab::binaries::Binaries;
use tokio::process::Command;

use super::files;

#[tokio::test]
async fn envoy_accepts_the_files_of_its_guide() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let files = files("docs/tasks/envoy.md")?;
    ensure!(files.len() == 2, "{} files were found", files.len());

    for (name, text) in files {
        let path = directory.path().join(&name);
        std::fs::write(&path, text)?;

        let output = Command::new(Binaries::envoy()?)
            .args(["--mode", "validate", "-c"])
            .arg(path)
            .output()
            .await?;

        ensure!(
            output.status.success(),
            "{name}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    Ok(())
}
