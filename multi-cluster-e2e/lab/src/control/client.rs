//! The client side of the control socket.

use std::path::Path;

use anyhow::{Context, bail};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::{MAX_LINE, Reply, Request};
use crate::state::LabState;

/// Sends a command to the lab in `dir` and returns its reply.
pub async fn send(dir: &Path, request: &Request) -> anyhow::Result<String> {
    let state = LabState::read(dir)?;
    let stream = UnixStream::connect(&state.control).await.with_context(|| {
        let dir = dir.display();
        format!("the lab in {dir} has ended: start it again with `isthmus-lab up --dir {dir}`")
    })?;
    exchange(stream, request).await
}

/// Sends a command to the links of a kind node and returns its reply.
pub async fn send_to_socket(socket: &Path, request: &Request) -> anyhow::Result<String> {
    let stream = UnixStream::connect(socket).await;
    let stream =
        stream.context("this node simulates no links: run deploy/kind/up.sh with --wan")?;
    exchange(stream, request).await
}

/// Whether a lab runs in `dir`.
pub async fn is_running(dir: &Path) -> bool {
    send(dir, &Request::Ping).await.is_ok()
}

async fn exchange(mut stream: UnixStream, request: &Request) -> anyhow::Result<String> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.write_all(&line).await?;

    let mut reply = String::new();
    BufReader::new(stream.take(MAX_LINE))
        .read_line(&mut reply)
        .await?;

    match serde_json::from_str(&reply).context("the lab closed the connection without a reply")? {
        Reply::Done(message) => Ok(message),
        Reply::Failed(error) => bail!("{error}"),
    }
}
