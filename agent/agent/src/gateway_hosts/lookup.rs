//! Looks one host name up at intervals.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use federation_kit::backoff::Backoff;
use federation_model::cluster::MAX_GATEWAYS;
use federation_model::ids::GatewayHost;
use futures::stream::{self, BoxStream};
use tokio::sync::{Semaphore, oneshot};

/// Time between two lookups. The system's resolver does not report TTLs; load balancers usually
/// have a TTL of a minute.
const INTERVAL: Duration = Duration::from_secs(10);
/// Delay after the first failed lookup. It increases up to [`INTERVAL`].
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Returns the addresses of a host. Blocking.
pub(super) type Lookup = Arc<dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync>;

/// The results of the successful lookups of one host: 1 to [`MAX_GATEWAYS`] addresses each.
pub(super) type Answers = BoxStream<'static, BTreeSet<IpAddr>>;

/// The [`Lookup`] that follows `/etc/hosts` and `/etc/resolv.conf`.
pub(super) fn ask_system(host: &str) -> io::Result<Vec<IpAddr>> {
    Ok((host, 0)
        .to_socket_addrs()?
        .map(|address| address.ip())
        .collect())
}

/// Looks `host` up now, and then forever. Each running lookup holds one of `permits`.
pub(super) fn repeat(host: GatewayHost, lookup: Lookup, permits: Arc<Semaphore>) -> Answers {
    let query = Query {
        host,
        lookup,
        permits,
    };

    Box::pin(stream::unfold(
        (query, Duration::ZERO),
        |(query, delay)| async move {
            tokio::time::sleep(delay).await;
            Some((query.retry().await, (query, INTERVAL)))
        },
    ))
}

struct Query {
    host: GatewayHost,
    lookup: Lookup,
    permits: Arc<Semaphore>,
}

impl Query {
    /// Logs only the first failure, because a name may exist only in other clusters.
    async fn retry(&self) -> BTreeSet<IpAddr> {
        match self.attempt().await {
            Ok(addresses) => return addresses,
            Err(error) => {
                tracing::warn!(host = %self.host, %error, "the host name of a gateway cannot be resolved")
            }
        }

        let mut backoff = Backoff::new(MIN_RETRY_DELAY, INTERVAL);
        loop {
            backoff.wait().await;
            if let Ok(addresses) = self.attempt().await {
                return addresses;
            }
        }
    }

    async fn attempt(&self) -> io::Result<BTreeSet<IpAddr>> {
        let permit = Arc::clone(&self.permits)
            .acquire_owned()
            .await
            .map_err(io::Error::other)?;
        let host = self.host.clone();
        let lookup = Arc::clone(&self.lookup);
        let (sender, result) = oneshot::channel();

        // In Tokio's blocking pool, slow names would delay file writes and the shutdown.
        std::thread::Builder::new()
            .name("dns-lookup".to_owned())
            .spawn(move || {
                let _ = sender.send(lookup(host.as_str()));
                drop(permit);
            })?;
        let found = result.await.map_err(io::Error::other)??;

        // DNS filters answer 0.0.0.0, which is not valid as a configured address either.
        let usable: BTreeSet<IpAddr> = found
            .iter()
            .map(IpAddr::to_canonical)
            .filter(|ip| !ip.is_unspecified())
            .collect();
        if usable.is_empty() {
            return Err(io::Error::other("the name has no usable address"));
        }

        Ok(usable.into_iter().take(MAX_GATEWAYS).collect())
    }
}
