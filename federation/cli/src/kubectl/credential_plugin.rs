//! Lets a credential plugin prompt the user, as for single sign-on. All other requests capture the
//! input and output of `kubectl`, and use what the plugin has cached.

use std::process::Stdio;

use tokio::process::Command;

use super::command;

/// Authenticates to a context, by default the current one. After a failure, the next request fails
/// too, and names the cause.
pub(crate) async fn authenticate(context: Option<&str>) {
    authenticate_with(|| command(context)).await;
}

pub(super) async fn authenticate_with(kubectl: impl Fn() -> Command) {
    // The `kubectl` of the Google Cloud CLI starts the plugin even for this command.
    let of_plugin = "--output=jsonpath={.users[0].user.exec.command}";
    let plugin = run_attached(kubectl(), &["config", "view", "--minify", of_plugin]).await;

    if plugin.is_some_and(|name| !name.is_empty()) {
        run_attached(kubectl(), &["get", "--raw", "/version"]).await;
    }
}

/// Captures only the standard output.
async fn run_attached(mut kubectl: Command, arguments: &[&str]) -> Option<Vec<u8>> {
    kubectl.args(arguments);
    kubectl.stdin(Stdio::inherit()).stdout(Stdio::piped());

    let output = kubectl.spawn().ok()?.wait_with_output().await.ok()?;
    Some(output.stdout)
}
