//! Clients and the server behind the relay.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use futures::future::try_join_all;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

/// Size of a request and of its response, in bytes.
pub(crate) const MESSAGE: usize = 256;
/// Size of a block of bulk data, in bytes.
const BLOCK: usize = 64 * 1_024;
/// Number of blocks of one transfer.
const BLOCKS: usize = 1_000;
/// The server responds to this message with a transfer.
const DOWNLOAD: &[u8] = b"download";
/// Longest time for one exchange. Only a broken relay reaches it.
const TIMEOUT: Duration = Duration::from_secs(60);

/// What clients do.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Load {
    /// Requests on this number of open connections.
    Requests(usize),
    /// New connections, this number at a time.
    Connections(usize),
    /// Megabytes in both directions on one connection.
    Bulk,
    /// Megabytes from the server on one connection.
    Download,
}

impl Load {
    pub(crate) fn counts_megabytes(self) -> bool {
        matches!(self, Self::Bulk | Self::Download)
    }
}

/// A server that returns what it receives.
#[derive(Debug)]
pub(crate) struct Echo {
    pub(crate) address: SocketAddr,
    _task: AbortOnDropHandle<()>,
}

impl Echo {
    pub(crate) async fn start() -> anyhow::Result<Self> {
        Self::serve(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?)
    }

    pub(crate) fn serve(listener: TcpListener) -> anyhow::Result<Self> {
        let address = listener.local_addr()?;

        let serve = async move {
            let mut connections = JoinSet::new();
            loop {
                if let Ok((stream, _)) = listener.accept().await {
                    connections.spawn(echo(stream));
                }
                while connections.try_join_next().is_some() {}
            }
        };

        Ok(Self {
            address,
            _task: AbortOnDropHandle::new(tokio::spawn(serve)),
        })
    }
}

async fn echo(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;

    // Idle connections have no buffer.
    loop {
        stream.readable().await?;
        let mut buffer = vec![0; BLOCK];
        let length = match stream.try_read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(length) => length,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error),
        };

        match buffer.get(..length).unwrap_or_default() {
            DOWNLOAD => send_blocks(&mut stream).await?,
            message => stream.write_all(message).await?,
        }
    }
}

/// Sends `message`, and waits until it has come back.
pub(crate) async fn exchange(stream: &mut TcpStream, message: &[u8]) -> anyhow::Result<()> {
    let mut answer = vec![0; message.len()];
    stream.write_all(message).await?;
    timeout(TIMEOUT, stream.read_exact(&mut answer))
        .await
        .context("no answer")??;
    anyhow::ensure!(answer == message, "the answer differs from the request");
    Ok(())
}

pub(crate) async fn connect(relay: SocketAddr, hello: &[u8]) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(relay).await?;
    stream.set_nodelay(true)?;
    exchange(&mut stream, hello)
        .await
        .context("the connection was refused")?;
    Ok(stream)
}

/// Also sends one encrypted record. The gateway closes a relayed connection whose handshake does
/// not get that far.
async fn establish(relay: SocketAddr, hello: &[u8]) -> anyhow::Result<TcpStream> {
    let mut stream = connect(relay, hello).await?;
    exchange(&mut stream, &[23, 3, 3, 0, 1, 0]).await?;
    Ok(stream)
}

/// Opens connections, a few at a time.
pub(crate) async fn open(
    relay: SocketAddr,
    hello: &[u8],
    count: usize,
) -> anyhow::Result<Vec<TcpStream>> {
    let mut open = Vec::with_capacity(count);
    while open.len() < count {
        let some = (count - open.len()).min(64);
        open.extend(try_join_all((0..some).map(|_| establish(relay, hello))).await?);
    }
    Ok(open)
}

/// Opens this number of connections at once.
pub(crate) async fn open_at_once(
    relay: SocketAddr,
    hello: &[u8],
    count: usize,
) -> anyhow::Result<()> {
    try_join_all((0..count).map(|_| connect(relay, hello)))
        .await
        .map(drop)
}

/// Runs a load for this time. Returns the number of requests, connections or megabytes.
pub(crate) async fn run(
    relay: SocketAddr,
    hello: &Arc<[u8]>,
    load: Load,
    time: Duration,
) -> anyhow::Result<f64> {
    let (clients, end) = match load {
        Load::Requests(clients) | Load::Connections(clients) => (clients, Instant::now() + time),
        Load::Bulk | Load::Download => (1, Instant::now() + time),
    };

    let mut tasks = JoinSet::new();
    for _ in 0..clients {
        let hello = Arc::clone(hello);
        tasks.spawn(async move {
            let mut count = 0.0;

            let mut stream = establish(relay, &hello).await?;
            while Instant::now() < end {
                count += match load {
                    Load::Requests(_) => {
                        exchange(&mut stream, &[7; MESSAGE]).await?;
                        1.0
                    }
                    Load::Connections(_) => {
                        stream = connect(relay, &hello).await?;
                        1.0
                    }
                    Load::Bulk => transfer(&mut stream).await?,
                    Load::Download => download(&mut stream).await?,
                };
            }

            anyhow::Ok(count)
        });
    }

    let mut all = 0.0;
    while let Some(count) = tasks.join_next().await {
        all += count??;
    }

    Ok(all)
}

/// Sends and receives 64 MB at the same time. Returns the number of megabytes in both directions.
async fn transfer(stream: &mut TcpStream) -> anyhow::Result<f64> {
    let (mut from, mut to) = stream.split();
    tokio::try_join!(send_blocks(&mut to), receive_blocks(&mut from))?;
    Ok((2 * BLOCKS * BLOCK) as f64 / 1e6)
}

/// Receives 64 MB. Returns the number of megabytes.
async fn download(stream: &mut TcpStream) -> anyhow::Result<f64> {
    stream.write_all(DOWNLOAD).await?;
    receive_blocks(stream).await?;
    Ok((BLOCKS * BLOCK) as f64 / 1e6)
}

async fn send_blocks(to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    let block = vec![7; BLOCK];
    for _ in 0..BLOCKS {
        to.write_all(&block).await?;
    }
    Ok(())
}

async fn receive_blocks(from: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
    let mut block = vec![0; BLOCK];
    for _ in 0..BLOCKS {
        from.read_exact(&mut block).await?;
    }
    Ok(())
}
