//! Runs `kubectl`, which knows how to reach and authenticate to a cluster.

mod cluster;

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};

pub(crate) use self::cluster::Cluster;
use crate::arguments::KubectlArgs;
use crate::failure::{Failure, Kind};

/// The port of the agent's status page.
const AGENT_PORT: u16 = 15_014;

/// A port of this machine that is forwarded to a pod until it is dropped.
#[derive(Debug)]
pub(crate) struct ForwardedPort {
    /// `127.0.0.1:PORT`.
    pub(crate) address: String,
    /// Killed on drop.
    _kubectl: Child,
    /// `kubectl` writes a line for each connection, and ends if it cannot.
    _output: Lines<BufReader<ChildStdout>>,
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

/// Runs `kubectl` or `helm` with this input, and returns its output. `action` names the command in errors.
pub(crate) async fn execute(mut command: Command, input: &str, action: &str) -> Result<String, Failure> {
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(|error| not_installed(&program, &error))?;
    let stdin = child.stdin.take();
    // A command that fails early does not read its input. Its status decides.
    let write = async move { stdin?.write_all(input.as_bytes()).await.ok() };
    let output = tokio::join!(child.wait_with_output(), write).0.map_err(Failure::from_io)?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let error = String::from_utf8_lossy(&output.stderr);
    let kind = if error.contains("(NotFound)") { Kind::NotFound } else { Kind::Unreachable };
    Err(Failure::new(kind, format!("{program} {action} failed: {}", error.trim())))
}

/// Runs `kubectl` and returns its output.
pub(crate) async fn run(context: Option<&str>, arguments: &[&str]) -> Result<String, Failure> {
    let mut kubectl = command(context);
    kubectl.args(arguments);
    execute(kubectl, "", &arguments.join(" ")).await
}

/// The pods of the cluster's agent: the ready ones, or all if none is ready.
async fn agents(cluster: &KubectlArgs) -> Result<Vec<String>, Failure> {
    let (context, namespace) = (cluster.context.as_deref(), cluster.system_namespace.as_str());
    let selector = "app.kubernetes.io/name=isthmus-agent";
    let columns = r#"jsonpath={range .items[*]}{.metadata.name} {.status.conditions[?(@.type=="Ready")].status}{"\n"}{end}"#;
    let found =
        run(context, &["--namespace", namespace, "get", "pods", "-l", selector, "-o", columns]).await?;
    let has_ready = found.lines().any(|line| line.ends_with(" True"));
    let usable = found.lines().filter(|line| !has_ready || line.ends_with(" True"));
    Ok(usable.filter_map(|line| Some(line.split_whitespace().next()?.to_owned())).collect())
}

async fn page(cluster: &KubectlArgs, pod: &str, path: &str) -> Result<String, Failure> {
    let path =
        format!("/api/v1/namespaces/{}/pods/{pod}:{AGENT_PORT}/proxy/{path}", cluster.system_namespace);
    run(cluster.context.as_deref(), &["get", "--raw", &path]).await
}

fn no_agent(cluster: &KubectlArgs) -> Failure {
    Failure::new(Kind::NotFound, format!("no agent runs in the namespace {}", cluster.system_namespace))
        .hint("select another cluster or namespace with --context and --system-namespace")
}

/// Requests a page of one replica of the cluster's agent through the API server.
pub(crate) async fn agent_page(cluster: &KubectlArgs, path: &str) -> Result<String, Failure> {
    page(cluster, agents(cluster).await?.first().ok_or_else(|| no_agent(cluster))?, path).await
}

/// Requests a page of each replica. Each one knows only its own proxies.
pub(crate) async fn agent_pages(cluster: &KubectlArgs, path: &str) -> Result<Vec<(String, String)>, Failure> {
    let mut pages = Vec::new();
    for pod in agents(cluster).await? {
        let page = page(cluster, &pod, path).await?;
        pages.push((pod, page));
    }
    if pages.is_empty() { Err(no_agent(cluster)) } else { Ok(pages) }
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

async fn forward_with(mut kubectl: Command, pod: &str, port: u16) -> Result<ForwardedPort, Failure> {
    let (pod, port) = (format!("pod/{pod}"), format!(":{port}"));
    kubectl.args(["port-forward", &pod, &port]);
    kubectl.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut kubectl = kubectl.spawn().map_err(|error| not_installed("kubectl", &error))?;
    let mut lines = BufReader::new(kubectl.stdout.take().ok_or_else(no_output)?).lines();
    // `Forwarding from 127.0.0.1:43210 -> 15000`
    let first = lines.next_line().await.map_err(Failure::from_io)?;
    let address = first.as_deref().and_then(|line| line.strip_prefix("Forwarding from ")?.split(' ').next());
    if let Some(address) = address {
        return Ok(ForwardedPort { address: address.to_owned(), _kubectl: kubectl, _output: lines });
    }
    let output = kubectl.wait_with_output().await.map_err(Failure::from_io)?;
    let error = String::from_utf8_lossy(&output.stderr);
    let kind = if error.contains("(NotFound)") { Kind::NotFound } else { Kind::Unreachable };
    Err(Failure::new(kind, format!("cannot connect to {pod}: {}", error.trim())))
}

fn no_output() -> Failure {
    Failure::new(Kind::Refused, "kubectl has no output")
}
