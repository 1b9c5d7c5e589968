//! The server side of the control socket.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, bail};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};

use super::{MAX_LINE, Reply, Request};
use crate::lab::Lab;
use crate::wan::Wan;

/// Serves the commands of one lab. It handles one connection at a time, because commands change
/// processes.
#[derive(Debug)]
pub struct ControlServer {
    listener: UnixListener,
}

impl ControlServer {
    /// Binds the socket. Its directory is private, so only its owner can reach it.
    pub fn bind(path: &Path) -> anyhow::Result<Self> {
        let listener = UnixListener::bind(path)
            .with_context(|| format!("cannot listen on {}", path.display()))?;
        Ok(Self { listener })
    }

    /// Serves until a client sends [`Request::Down`], and returns that pending request.
    pub async fn run(&self, lab: &Arc<Lab>) -> PendingDown {
        self.run_with(async |request| handle(request, lab).await)
            .await
    }

    /// As [`Self::run`], for a process that has only links.
    pub async fn run_links(&self, wan: &Wan) -> PendingDown {
        self.run_with(async |request| handle_links(request, wan))
            .await
    }

    async fn run_with(
        &self,
        handle: impl AsyncFn(Request) -> anyhow::Result<String>,
    ) -> PendingDown {
        loop {
            let Ok((stream, _)) = self.listener.accept().await else {
                continue;
            };
            if let Ok(Some(pending)) = serve(stream, &handle).await {
                return pending;
            }
        }
    }
}

/// A [`Request::Down`] that is answered after all processes have ended.
#[derive(Debug)]
pub struct PendingDown(UnixStream);

impl PendingDown {
    /// Confirms that the lab has ended.
    pub async fn confirm(mut self) {
        // The client may have exited.
        let _ = send(&mut self.0, &Reply::Done("the lab has ended".to_owned())).await;
    }
}

async fn serve(
    mut stream: UnixStream,
    handle: &impl AsyncFn(Request) -> anyhow::Result<String>,
) -> anyhow::Result<Option<PendingDown>> {
    let mut line = String::new();
    BufReader::new((&mut stream).take(MAX_LINE))
        .read_line(&mut line)
        .await?;

    let reply = match serde_json::from_str(&line) {
        Ok(Request::Down) => return Ok(Some(PendingDown(stream))),
        Ok(request) => handle(request)
            .await
            .map_or_else(|error| Reply::Failed(format!("{error:#}")), Reply::Done),
        Err(error) => Reply::Failed(format!("the lab cannot parse the request: {error}")),
    };

    send(&mut stream, &reply).await?;
    Ok(None)
}

async fn handle(request: Request, lab: &Arc<Lab>) -> anyhow::Result<String> {
    match request {
        Request::Ping | Request::Down => Ok("the lab is up".to_owned()),
        Request::Stop { name, hard } => lab.stop(&name, hard).await.map(|()| {
            let how = if hard { "killed" } else { "stopped" };
            format!("{name} is {how}; to start it again: isthmus-lab start {name}")
        }),
        Request::Start { name } => lab
            .start(&name)
            .await
            .map(|pid| format!("{name} runs with pid {pid}")),
        request => handle_links(request, lab.wan()?),
    }
}

fn handle_links(request: Request, wan: &Wan) -> anyhow::Result<String> {
    Ok(match request {
        Request::Links => serde_json::to_string(&wan.links())?,
        Request::Link {
            between: [one, other],
            change,
        } => serde_json::to_string(&wan.change([&one, &other], &change)?)?,
        Request::Connections {
            between: [one, other],
        } => serde_json::to_string(&wan.connections([&one, &other])?)?,
        Request::KillConnection {
            between: [one, other],
            port,
        } => {
            wan.kill_connection([&one, &other], port)?;
            serde_json::to_string(&wan.connections([&one, &other])?)?
        }
        Request::FlushNat { cluster } => {
            wan.flush_nat(&cluster)?;
            format!(
                "the NAT of {cluster} has lost its state, and drops the packets of all open connections"
            )
        }
        _ => bail!("this process accepts only commands for links"),
    })
}

async fn send(stream: &mut UnixStream, reply: &Reply) -> anyhow::Result<()> {
    let mut line = serde_json::to_vec(reply)?;
    line.push(b'\n');
    stream.write_all(&line).await?;
    Ok(stream.shutdown().await?)
}
