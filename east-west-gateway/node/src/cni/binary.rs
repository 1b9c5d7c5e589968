//! Installs the CNI plugin, and executes it as a container runtime does.

use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use federation_kit::exit::chain;
use federation_kit::files::write_atomic;
use serde_json::{Value, json};

const BINARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/cni-plugin"));

/// How long a new file can be busy.
const BUSY_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes `path` this release's plugin, if that passes its test. Otherwise, the file is unchanged.
/// Running plugins continue.
pub(super) fn install(path: &Path) -> io::Result<()> {
    if fs::read(path).is_ok_and(|known| known == BINARY) && test(path).is_ok() {
        return Ok(());
    }

    let candidate = path.with_extension("new");
    write_atomic(&candidate, BINARY, 0o755)
        .map_err(|error| io::Error::other(chain(&error).to_string()))?;
    test(&candidate)
        .and_then(|()| fs::rename(&candidate, path))
        .inspect_err(|_| drop(fs::remove_file(&candidate)))
}

/// The plugin knows its versions, and passes a pod outside of the mesh.
fn test(path: &Path) -> io::Result<()> {
    let result = json!({"cniVersion": "1.0.0", "ips": [{"address": "192.0.2.1/24"}]});
    let config = json!({"cniVersion": "1.0.0", "name": "self-test", "prevResult": result});
    let run = |command| {
        execute(path, command, "self-test", &config.to_string()).map_err(|error| {
            io::Error::other(format!("cannot execute {}: {error}", path.display()))
        })
    };
    if run("VERSION")?.get("supportedVersions").is_none() || run("ADD")? != result {
        return Err(io::Error::other(format!(
            "{} returns a wrong result",
            path.display()
        )));
    }

    Ok(())
}

/// The output of the plugin. `Null` if it has none.
pub(super) fn execute(path: &Path, command: &str, uid: &str, config: &str) -> io::Result<Value> {
    let mut runtime = Command::new(path);
    runtime
        .env_clear()
        .env("CNI_COMMAND", command)
        .env("CNI_ARGS", format!("IgnoreUnknown=1;K8S_POD_UID={uid}"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut plugin = spawn(&mut runtime)?;

    // If it ends early, its status has the cause.
    let _written = plugin
        .stdin
        .take()
        .map(|mut input| input.write_all(config.as_bytes()));
    let output = plugin.wait_with_output()?;
    if !output.status.success() {
        return Err(io::Error::other(output.status.to_string()));
    }

    Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
}

/// A process that another thread has started while the file was written holds it open, until that
/// process executes its own program.
fn spawn(command: &mut Command) -> io::Result<Child> {
    let started = Instant::now();

    loop {
        match command.spawn() {
            Err(error)
                if error.kind() == io::ErrorKind::ExecutableFileBusy
                    && started.elapsed() < BUSY_TIMEOUT =>
            {
                std::thread::yield_now();
            }
            result => return result,
        }
    }
}
