//! A TCP proxy before an API server, like a load balancer that loses a backend. A silent connection
//! stays open, and the kernel still acknowledges its segments.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Selects connections by their number.
type Selection = Box<dyn Fn(usize) -> bool + Send + Sync>;

/// A running proxy. Dropping it closes all connections.
pub struct Proxy {
    address: SocketAddr,
    accepted: Arc<AtomicUsize>,
    silent: watch::Sender<Selection>,
    _task: JoinSet<()>,
}

impl Proxy {
    /// Listens on the IP address of `target`, for which its certificate is valid.
    ///
    /// # Errors
    /// If no port is free.
    pub async fn start(target: SocketAddr) -> anyhow::Result<Self> {
        let listener = TcpListener::bind((target.ip(), 0)).await?;
        let address = listener.local_addr()?;
        let accepted = Arc::new(AtomicUsize::new(0));
        let (silent, selection) = watch::channel::<Selection>(Box::new(|_| false));

        let counter = Arc::clone(&accepted);
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let number = counter.fetch_add(1, Ordering::Relaxed);
                connections.spawn(forward(client, target, number, selection.clone()));
            }
        });
        Ok(Self {
            address,
            accepted,
            silent,
            _task: task,
        })
    }

    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The number of connections so far, which is also the number of the next connection.
    pub fn accepted(&self) -> usize {
        self.accepted.load(Ordering::Relaxed)
    }

    /// Replaces the selection of open and future connections that become silent. A silent
    /// connection never recovers.
    pub fn silence(&self, selects: impl Fn(usize) -> bool + Send + Sync + 'static) {
        self.silent
            .send_modify(|selection| *selection = Box::new(selects));
    }
}

async fn forward(
    mut client: TcpStream,
    target: SocketAddr,
    number: usize,
    mut silent: watch::Receiver<Selection>,
) -> std::io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    tokio::select! {
        biased;
        _ = silent.wait_for(|selects| selects(number)) => {}
        result = tokio::io::copy_bidirectional(&mut client, &mut server) => return result.map(drop),
    }

    tokio::io::copy(&mut client, &mut tokio::io::sink())
        .await
        .map(drop)
}

impl std::fmt::Debug for Proxy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Proxy")
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}
