//! Tests of the scripts in `deploy/setup`: their errors, and that a second run does nothing.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use anyhow::Context;
use multi_cluster_e2e_kube::binaries::Binaries;

fn script(name: &str) -> Command {
    Command::new(
        Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../deploy/setup")
            .join(name),
    )
}

fn code_and_output(output: &Output) -> (Option<i32>, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (
        output.status.code(),
        text(&output.stdout) + &text(&output.stderr),
    )
}

/// Creates a directory for `PATH` with the programs that the scripts need, but without Go and
/// Docker.
fn bare_path(dir: &Path) -> anyhow::Result<PathBuf> {
    let path = dir.join("bin");
    std::fs::create_dir(&path)?;
    let path_variable = std::env::var_os("PATH").context("no PATH")?;

    for name in [
        "sh",
        "awk",
        "cat",
        "cut",
        "dirname",
        "flock",
        "head",
        "id",
        "mkdir",
        "mktemp",
        "rm",
        "sed",
        "sha256sum",
        "sort",
    ] {
        let found = std::env::split_paths(&path_variable)
            .map(|dir| dir.join(name))
            .find(|path| path.is_file());
        symlink(
            found.with_context(|| format!("{name} is not on PATH"))?,
            path.join(name),
        )?;
    }

    Ok(path)
}

#[test]
fn missing_go_error_names_version_and_download() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let output = script("kubernetes.sh")
        .env("PATH", bare_path(dir.path())?)
        .env("ISTHMUS_CACHE", dir.path().join("cache"))
        .output()?;

    let (code, text) = code_and_output(&output);
    assert_eq!(code, Some(69), "{text}");
    assert!(
        text.contains("install Go 1.") && text.contains("https://go.dev/dl"),
        "{text}"
    );

    Ok(())
}

#[test]
fn second_run_reuses_the_build() -> anyhow::Result<()> {
    let built = Binaries::find()?.program("etcd");
    let dir = tempfile::tempdir()?;

    // Without Go the script can only succeed if it builds nothing.
    let output = script("kubernetes.sh")
        .env("PATH", bare_path(dir.path())?)
        .output()?;

    let (code, text) = code_and_output(&output);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(
        Path::new(text.trim()),
        built.parent().context("no directory")?
    );

    Ok(())
}

#[test]
fn unreachable_engine_error_names_its_address() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let host = "unix:///nowhere/docker.sock";
    let cache = dir.path().join("cache");
    let output = script("engine.sh")
        .env("DOCKER_HOST", host)
        .env("ISTHMUS_CACHE", cache)
        .output()?;

    let (code, text) = code_and_output(&output);
    assert_eq!(code, Some(69), "{text}");
    assert!(text.contains(host), "{text}");

    Ok(())
}

#[test]
fn stopping_an_engine_that_does_not_run_succeeds() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let output = script("engine.sh")
        .arg("--stop")
        .env("ISTHMUS_CACHE", dir.path())
        .output()?;
    assert_eq!(code_and_output(&output), (Some(0), String::new()));
    Ok(())
}

#[test]
fn invalid_arguments_are_rejected() -> anyhow::Result<()> {
    for (name, args) in [
        ("kubernetes.sh", vec!["--everything"]),
        ("kubernetes.sh", vec!["kube-nonsense"]),
        ("engine.sh", vec!["--begin"]),
        ("node-image.sh", vec!["--build"]),
        ("kind-cluster.sh", vec!["up", "east", "1"]),
        ("kind-cluster.sh", vec!["up", "East", "1", "/dev/null"]),
        ("kind-cluster.sh", vec!["up", "east", "16", "/dev/null"]),
    ] {
        let (code, text) = code_and_output(&script(name).args(&args).output()?);
        assert_eq!(code, Some(64), "{name} {args:?}: {text}");
    }

    Ok(())
}
