//! A fake load balancer with a delay, whose connections can freeze.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, interval_at};

/// Selects connections by their number.
type Frozen = Box<dyn Fn(usize) -> bool + Send + Sync>;

pub(crate) struct Balancer {
    pub(crate) address: SocketAddr,
    accepted: Arc<AtomicUsize>,
    frozen: watch::Sender<Frozen>,
    /// The first megabyte of its traffic.
    pub(crate) recorded: Arc<Mutex<Vec<u8>>>,
}

impl Balancer {
    /// Sends connections to the gateways in turn, with `delay` in each direction.
    pub(crate) async fn start(gateways: Vec<SocketAddr>, delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let accepted = Arc::<AtomicUsize>::default();
        let (frozen, is_frozen) = watch::channel::<Frozen>(Box::new(|_| false));
        let count = Arc::clone(&accepted);
        let recorded = Arc::<Mutex<Vec<u8>>>::default();
        let record = Arc::clone(&recorded);

        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let number = count.fetch_add(1, Ordering::Relaxed);
                let Ok(far) = TcpStream::connect(gateways[number % gateways.len()]).await else {
                    continue;
                };

                let near = near.into_split();

                let far = far.into_split();
                for (from, to) in [(near.0, far.1), (far.0, near.1)] {
                    tokio::spawn(forward(
                        from,
                        to,
                        delay,
                        number,
                        is_frozen.clone(),
                        Arc::clone(&record),
                    ));
                }
            }
        });

        Self {
            address,
            accepted,
            frozen,
            recorded,
        }
    }

    pub(crate) fn accepted(&self) -> usize {
        self.accepted.load(Ordering::Relaxed)
    }

    /// These connections stay open, but transfer no data. All others continue.
    pub(crate) fn freeze(&self, is_frozen: impl Fn(usize) -> bool + Send + Sync + 'static) {
        drop(self.frozen.send_replace(Box::new(is_frozen)));
    }
}

async fn forward(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    delay: Duration,
    number: usize,
    mut frozen: watch::Receiver<Frozen>,
    recorded: Arc<Mutex<Vec<u8>>>,
) -> Option<()> {
    to.as_ref().set_nodelay(true).ok()?;

    let mut buffer = vec![0; 256 * 1024];
    loop {
        let read = from.read(&mut buffer).await.unwrap_or(0);
        interval_at(Instant::now() + delay, Duration::from_secs(1))
            .tick()
            .await;
        drop(frozen.wait_for(|is_frozen| !is_frozen(number)).await.ok()?);

        if read == 0 {
            return Some(());
        }

        if recorded.lock().unwrap().len() < 1_000_000 {
            recorded.lock().unwrap().extend(&buffer[..read]);
        }

        to.write_all(&buffer[..read]).await.ok()?;
    }
}
