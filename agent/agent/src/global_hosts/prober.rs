//! Holds an idle TCP connection to each listener of the Envoys with global hosts. The kernel closes
//! it when the Envoy ends, long before the kubelet reports that.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use agent_translate::ingress::global::health::Probe;
use futures::stream::{self, BoxStream, StreamExt};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::StreamMap;

/// Minimum time between two attempts.
const PAUSE: Duration = Duration::from_millis(250);
/// Allows for one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Time after which a connection is replaced, because a failed machine closes none.
const LIFETIME: Duration = Duration::from_secs(5);

/// The probes of all Envoys. They make progress in [`Prober::changed`].
#[derive(Default)]
pub(super) struct Prober {
    attempts: StreamMap<SocketAddr, BoxStream<'static, Probe>>,
    results: BTreeMap<SocketAddr, Probe>,
}

impl Prober {
    /// Probes exactly these addresses from now on.
    pub(super) fn follow(&mut self, addresses: &BTreeSet<SocketAddr>) {
        for (address, _) in self
            .results
            .extract_if(.., |address, _| !addresses.contains(address))
        {
            self.attempts.remove(&address);
        }

        for &address in addresses {
            self.results.entry(address).or_insert_with(|| {
                self.attempts.insert(address, attempts(address));
                Probe::Pending
            });
        }
    }

    pub(super) fn results(&self) -> &BTreeMap<SocketAddr, Probe> {
        &self.results
    }

    /// Waits until a result changes. Cancel-safe.
    pub(super) async fn changed(&mut self) {
        while let Some((address, result)) = self.attempts.next().await {
            if self.results.insert(address, result) != Some(result) {
                if result == Probe::Refused {
                    tracing::warn!(%address, "an ingress gateway with global hosts refuses connections");
                }
                return;
            }
        }

        std::future::pending().await
    }
}

fn attempts(address: SocketAddr) -> BoxStream<'static, Probe> {
    let attempt = move |(not_before, last): (Instant, Option<TcpStream>)| async move {
        if let Some(mut connection) = last {
            let _ = timeout(LIFETIME, connection.read(&mut [0])).await;
        }

        sleep_until(not_before).await;
        let next_at = Instant::now() + PAUSE;

        let (result, connection) = match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await
        {
            Ok(Ok(connection)) => (Probe::Accepted, Some(connection)),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                (Probe::Refused, None)
            }
            _ => (Probe::Unanswered, None),
        };
        Some((result, (next_at, connection)))
    };

    stream::unfold((Instant::now(), None), attempt).boxed()
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn prober_notices_the_end_of_a_listener() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut prober = Prober::default();
        prober.follow(&[address].into());
        assert_eq!(prober.results()[&address], Probe::Pending);

        prober.changed().await;
        assert_eq!(prober.results()[&address], Probe::Accepted);

        drop(listener);
        prober.changed().await;
        assert_eq!(prober.results()[&address], Probe::Refused);

        prober.follow(&BTreeSet::new());
        assert!(prober.results().is_empty() && prober.attempts.is_empty());
    }
}
