//! A minimal HTTP/1.1 server and client, which fill a link also in a debug build.
//!
//! `GET /N` returns N bytes, and `POST /N` sends N bytes.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::task::AbortOnDropHandle;

pub(super) const SERVICE: &str = "far";
pub(super) const HOST: &str = "far.demo.svc.clusterset.local";
/// A body that outlasts every measurement.
const ENDLESS_BYTES: u64 = 1 << 50;
const BLOCK_BYTES: usize = 128 * 1024;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Serves until it is dropped.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    uploaded_bytes: watch::Sender<Arc<AtomicU64>>,
    _task: AbortOnDropHandle<()>,
}

impl Server {
    pub(super) async fn start(ip: IpAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((ip, 0)).await?;
        let address = listener.local_addr()?;
        let (uploaded_bytes, counter) = watch::channel(Arc::default());

        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, counter.clone()));
            }
        });

        Ok(Self {
            address,
            uploaded_bytes,
            _task: AbortOnDropHandle::new(task),
        })
    }

    /// Counts the received bytes of uploads that start from now on. Ends earlier ones, whose rest
    /// in a proxy would still load the link.
    pub(super) fn count_new_uploads(&self) -> Arc<AtomicU64> {
        let counter = Arc::default();
        self.uploaded_bytes.send_replace(Arc::clone(&counter));
        counter
    }
}

async fn serve(
    stream: TcpStream,
    mut uploaded_bytes: watch::Receiver<Arc<AtomicU64>>,
) -> anyhow::Result<()> {
    let mut connection = Connection::new(stream)?;
    loop {
        let request = connection.read_head().await?;
        let bytes = request
            .split(['/', ' '])
            .nth(2)
            .context("the request has no path")?
            .parse()?;

        if request.starts_with("POST") {
            let counter = Arc::clone(&uploaded_bytes.borrow_and_update());
            return tokio::select! {
                read = connection.read_body(bytes, &counter) => read,
                _ = uploaded_bytes.changed() => Ok(()),
            };
        }

        connection.write("HTTP/1.1 200 OK", bytes).await?;
    }
}

pub(super) struct Client(Connection);

impl Client {
    pub(super) async fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        Connection::new(TcpStream::connect(address).await?).map(Self)
    }

    /// Returns the time until the last byte of the response.
    pub(super) async fn get(&mut self, bytes: u64) -> anyhow::Result<Duration> {
        let started = Instant::now();
        let received = AtomicU64::new(0);
        tokio::time::timeout(REQUEST_TIMEOUT, self.fetch(bytes, &received))
            .await
            .context("a request timed out")??;
        Ok(started.elapsed())
    }

    /// Receives until it is dropped.
    pub(super) async fn download(mut self, received_bytes: &AtomicU64) -> anyhow::Result<()> {
        self.fetch(ENDLESS_BYTES, received_bytes).await
    }

    /// Sends until it is dropped.
    pub(super) async fn upload(mut self) -> anyhow::Result<()> {
        // Otherwise the kernel would send the rest of its buffer during the next measurement.
        self.0.stream.get_ref().set_zero_linger()?;
        self.0
            .write(&request_head("POST", ENDLESS_BYTES), ENDLESS_BYTES)
            .await
    }

    async fn fetch(&mut self, bytes: u64, received: &AtomicU64) -> anyhow::Result<()> {
        self.0.write(&request_head("GET", bytes), 0).await?;
        let head = self.0.read_head().await?;
        ensure!(
            head.starts_with("HTTP/1.1 200"),
            "unexpected response: {}",
            head.trim()
        );
        self.0.read_body(bytes, received).await
    }
}

fn request_head(method: &str, bytes: u64) -> String {
    format!("{method} /{bytes} HTTP/1.1\r\nhost: {HOST}:{SERVICE_PORT}")
}

struct Connection {
    stream: BufReader<TcpStream>,
}

impl Connection {
    fn new(stream: TcpStream) -> anyhow::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self {
            stream: BufReader::with_capacity(BLOCK_BYTES, stream),
        })
    }

    async fn read_head(&mut self) -> anyhow::Result<String> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(
                self.stream.read_line(&mut head).await? > 0,
                "the connection was closed"
            );
        }
        Ok(head)
    }

    /// Messages are not pipelined, so all waiting bytes belong to the body.
    async fn read_body(&mut self, mut left: u64, received: &AtomicU64) -> anyhow::Result<()> {
        while left > 0 {
            let length = self.stream.fill_buf().await?.len();
            ensure!(length > 0, "the connection was closed");
            self.stream.consume(length);
            received.fetch_add(length as u64, Ordering::Relaxed);
            left = left.saturating_sub(length as u64);
        }
        Ok(())
    }

    /// Sends a body of zeros. A small message is a single write, and so takes no more packets than
    /// necessary.
    async fn write(&mut self, head: &str, body_bytes: u64) -> anyhow::Result<()> {
        let bytes = usize::try_from(body_bytes)?;
        let block = &[0; BLOCK_BYTES];
        let head = format!("{head}\r\ncontent-length: {bytes}\r\n\r\n");
        let (remainder, _) = block.split_at(bytes % BLOCK_BYTES);
        self.stream
            .write_all(&[head.as_bytes(), remainder].concat())
            .await?;

        for _ in 0..bytes / BLOCK_BYTES {
            self.stream.write_all(block).await?;
        }

        Ok(())
    }
}
