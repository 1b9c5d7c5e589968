//! Tests with a network of their own.

use std::process::Command;

pub fn shell(script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).output().unwrap();
    assert!(
        output.status.success(),
        "{script}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

/// Runs the current test again as the first process of new namespaces, so that none of its rules, mounts and processes outlast it.
pub fn in_network_namespace(test: impl Future<Output = ()>) {
    if std::process::id() == 1 {
        shell("ip link set lo up");
        return tokio::runtime::Runtime::new().unwrap().block_on(test);
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
        command
    };
    if !unshare()
        .args(["nft", "list tables"])
        .output()
        .is_ok_and(|output| output.status.success())
    {
        let reason = "tests in network namespaces need root and nft";
        assert!(
            std::env::var_os("ISTHMUS_REQUIRE").is_none_or(|what| what != "all"),
            "{reason}"
        );
        return eprintln!("skipped: {reason}");
    }
    let (binary, thread) = (std::env::current_exe().unwrap(), std::thread::current());
    let output = unshare()
        .arg(binary)
        .args(["--exact", thread.name().unwrap()])
        .output()
        .unwrap();
    let output = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
    assert!(output.contains("test result: ok. 1 passed"), "{output}");
}
