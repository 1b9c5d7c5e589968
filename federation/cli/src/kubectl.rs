//! Runs `kubectl`, which knows how to reach and authenticate to a cluster.

mod agent;
mod agent_status;
mod cluster;
mod credential_plugin;
mod deletion;
mod pages;
mod tool_error;

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

pub(crate) use self::agent::{AGENT_PORT, Agent};
pub(crate) use self::agent_status::AgentStatus;
pub(crate) use self::cluster::{Cluster, FIELD_MANAGER, parse_objects};
pub(crate) use self::credential_plugin::authenticate;
pub(crate) use self::pages::Pages;
pub(crate) use self::tool_error::ToolError;
use crate::failure::{Failure, Kind};

/// A port of this machine that is forwarded to a pod until it is dropped.
#[derive(Debug)]
pub(crate) struct ForwardedPort {
    /// `127.0.0.1:PORT`.
    pub(crate) address: String,
    /// Killed on drop.
    kubectl: Child,
    /// `kubectl` writes a line for each connection, and ends if it cannot.
    output: Lines<BufReader<ChildStdout>>,
}

impl ForwardedPort {
    /// Waits until `kubectl` has lost the pod. Meanwhile, it reads the output, because a full pipe
    /// would block `kubectl`.
    pub(crate) async fn ended(&mut self) {
        let mut stderr = self.kubectl.stderr.take();
        let errors = async {
            tokio::io::copy(stderr.as_mut()?, &mut tokio::io::sink())
                .await
                .ok()
        };

        tokio::join!(errors, async {
            while let Ok(Some(_)) = self.output.next_line().await {}
        });
    }
}

fn command(context: Option<&str>) -> Command {
    let mut command = Command::new("kubectl");
    if let Some(context) = context {
        command.args(["--context", context]);
    }
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

fn not_installed(program: &str, error: &std::io::Error) -> Failure {
    Failure::new(Kind::Usage, format!("cannot run {program}: {error}"))
        .hint(format!("install {program}, so that it is on PATH"))
}

/// Runs `kubectl` or `helm` with this input, and returns its output. `action` names the command in
/// errors.
pub(crate) async fn execute(
    mut command: Command,
    input: impl AsRef<[u8]>,
    action: &str,
) -> Result<String, Failure> {
    let program = command
        .as_std()
        .get_program()
        .to_string_lossy()
        .into_owned();

    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true);

    let mut child = command
        .spawn()
        .map_err(|error| not_installed(&program, &error))?;
    let stdin = child.stdin.take();

    // A command that fails early does not read its input. Its status decides.
    let write = async move { stdin?.write_all(input.as_ref()).await.ok() };
    let output = tokio::join!(child.wait_with_output(), write)
        .0
        .map_err(Failure::from_io)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }

    let error = String::from_utf8_lossy(&output.stderr);
    let cause = format!("{program} {action} failed: {}", error.trim());
    Err(ToolError::classify(&error).into_failure(cause))
}

/// Runs `kubectl` and returns its output.
pub(crate) async fn run(context: Option<&str>, arguments: &[&str]) -> Result<String, Failure> {
    let mut kubectl = command(context);
    kubectl.args(arguments);
    execute(kubectl, "", &arguments.join(" ")).await
}

/// Forwards a free port to a port of a pod, including those on its loopback interface.
pub(crate) async fn forward(
    context: Option<&str>,
    namespace: &str,
    pod: &str,
    port: u16,
) -> Result<ForwardedPort, Failure> {
    let mut kubectl = command(context);
    kubectl.args(["--namespace", namespace]);
    forward_with(kubectl, pod, port).await
}

async fn forward_with(
    mut kubectl: Command,
    pod: &str,
    port: u16,
) -> Result<ForwardedPort, Failure> {
    let pod = format!("pod/{pod}");
    let port = format!(":{port}");
    kubectl.args(["port-forward", &pod, &port]);
    kubectl.stdout(Stdio::piped()).stderr(Stdio::piped());

    let mut kubectl = kubectl
        .spawn()
        .map_err(|error| not_installed("kubectl", &error))?;
    let mut lines = BufReader::new(kubectl.stdout.take().ok_or_else(no_output)?).lines();

    // `Forwarding from 127.0.0.1:43210 -> 15000`
    let first = lines.next_line().await.map_err(Failure::from_io)?;
    let address = first
        .as_deref()
        .and_then(|line| line.strip_prefix("Forwarding from ")?.split(' ').next());
    if let Some(address) = address {
        return Ok(ForwardedPort {
            address: address.to_owned(),
            kubectl,
            output: lines,
        });
    }

    let output = kubectl.wait_with_output().await.map_err(Failure::from_io)?;
    let error = String::from_utf8_lossy(&output.stderr);
    let cause = format!("cannot connect to {pod}: {}", error.trim());
    let failure = ToolError::classify(&error).into_failure(cause);

    if failure.is(ToolError::NotPermitted) {
        let next = "ask for the permissions to get pods and to create pods/portforward in the namespace of the pod";
        return Err(failure.hint(next));
    }
    Err(failure)
}

fn no_output() -> Failure {
    Failure::new(Kind::Refused, "kubectl has no output")
}
