//! Runs a test in its own network, mount and PID namespaces. In a user namespace, that needs no
//! root.

use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::{cache_directory, skip};

/// The arguments of `unshare` for a user namespace. It has one user and one group, both root.
const AS_ROOT: &[&str] = &["--user", "--map-root-user"];

/// A rule that changes a packet, as the node proxy does with the probes of the kubelet. Recent
/// kernels reject such rules in a user namespace.
const PACKET_EDIT: &str = "add chain inet probe rules; add rule inet probe rules tcp urgptr set 1";

/// A rule without an effect, apart from starting connection tracking.
const CONNECTION_TRACKING: &str =
    "add chain inet probe rules; add rule inet probe rules ct state new";

/// Runs a shell script, and returns its standard output.
///
/// # Panics
/// If a command of the script fails.
pub fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(
        output.status.success(),
        "{script}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

/// Runs an asynchronous test as [`in_namespaces`] does.
pub fn in_network_namespace(test: impl Future<Output = ()>) {
    in_namespaces(|| tokio::runtime::Runtime::new().unwrap().block_on(test));
}

/// The same for a test in which Envoy asks for the original destination of a connection. The kernel
/// knows it only while a rule needs connection tracking, as on a machine that runs Docker.
pub fn with_connection_tracking(test: impl Future<Output = ()>) {
    run_isolated(CONNECTION_TRACKING, || {
        shell(&format!(
            "nft 'add table inet probe; {CONNECTION_TRACKING}'"
        ));
        tokio::runtime::Runtime::new().unwrap().block_on(test);
    });
}

/// Starts the current test again as the first process of new namespaces, and calls `test` there. So
/// none of its rules, mounts and processes outlast it. Skips the test if this machine does not
/// allow that.
pub fn in_namespaces(test: impl FnOnce()) {
    run_isolated("", test);
}

/// Runs a test as [`in_namespaces`] does, if the kernel lets rules edit packets there.
pub fn in_namespaces_with_packet_edits(test: impl FnOnce()) {
    run_isolated(PACKET_EDIT, test);
}

/// `rules` are the commands of `nft` that must work in the namespaces.
fn run_isolated(rules: &str, test: impl FnOnce()) {
    if std::process::id() == 1 {
        shell("ip link set lo up");
        test();
        return;
    }

    // Root stays outside a user namespace, where it would lose access to the files of other users.
    let mut privileges: &[&str] = &[];
    if probe(privileges, rules).is_err() {
        privileges = AS_ROOT;
    }

    if let Err(error) = probe(privileges, rules) {
        skip(&format!(
            "it needs nft and ip (`make namespace-tools`), and root on this machine: {error}"
        ));
        return;
    }

    let mut command = unshare(privileges);
    let wrappers = tempfile::tempdir().unwrap();
    if probe(privileges, PACKET_EDIT).is_err() {
        write_nft_without_packet_edits(wrappers.path());
        let mut path = wrappers.path().as_os_str().to_owned();
        path.push(":");
        path.push(search_path());
        command.env("PATH", path);
    }

    let thread = std::thread::current();
    let output = command
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", thread.name().unwrap()])
        .output()
        .unwrap();

    let output = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    assert!(output.contains("test result: ok. 1 passed"), "{output}");
}

/// Writes a wrapper for `nft` that leaves out the rules which mark the probes of the kubelet. A
/// node proxy then passes its self-test, and all its other rules are real.
fn write_nft_without_packet_edits(directory: &Path) {
    let script = format!(
        r#"#!/bin/sh
export PATH='{}'
[ "$*" = '-f -' ] || exec nft "$@"
sed '/tcp urgptr set/d' | nft -f -
"#,
        search_path().display()
    );

    let path = directory.join("nft");
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
}

/// Checks that the tools work in new namespaces. Returns their error message otherwise.
fn probe(privileges: &[&str], rules: &str) -> Result<(), String> {
    let script = format!("ip link set lo up; nft 'add table inet probe; {rules}'");
    let output = unshare(privileges)
        .args(["sh", "-ec", &script])
        .output()
        .map_err(|error| format!("cannot run unshare: {error}"))?;

    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(errors.lines().next().unwrap_or_default().to_owned());
    }
    Ok(())
}

fn unshare(privileges: &[&str]) -> Command {
    let mut command = Command::new("unshare");
    command.env("PATH", search_path());
    command.args(privileges);
    command.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
    command
}

/// Returns `PATH` with the directories that `deploy/setup/namespace-tools.sh` uses.
fn search_path() -> OsString {
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let added = ["/usr/sbin".into(), cache_directory().join("network/bin")];
    std::env::join_paths(std::env::split_paths(&inherited).chain(added)).unwrap()
}
