//! This test sends a signal to its whole process, so it is the only test in its binary.

use std::process::{Command, id};

use federation_kit::signal;

#[tokio::test]
async fn signal_before_first_poll_is_not_lost() {
    let stop = signal::shutdown().unwrap();
    let sent = Command::new("sh")
        .args(["-c", &format!("kill -TERM {}", id())])
        .status()
        .unwrap();
    assert!(sent.success());
    assert_eq!(stop.await, "SIGTERM");
}
