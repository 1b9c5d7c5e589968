//! Collects the line of one connection while the gateway handles it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Instant, SystemTime};

use agent_data_plane::{GatewayConfig, ServicePortId, Target};
use east_west_gateway_route::{ClientHello, RefusalReason, sni};
use federation_model::{SpiffeId, UnixMillis};

use super::Queue;
use super::line::{Line, Path, Verdict};
use crate::relay::{Direction, RelayOutcome};
use crate::transport::Transport;

/// Maximum length of an SNI in the log, in characters.
const MAX_SERVER_NAME: usize = 256;

/// Clones share the line. With the default value, all methods do nothing.
#[derive(Debug, Clone, Default)]
pub struct LoggedConnection(Option<Arc<Entry>>);

#[derive(Debug)]
struct Entry {
    queue: Arc<Queue>,
    started: Instant,
    bytes_sent: AtomicU64,
    bytes_received: AtomicU64,
    line: Mutex<Line>,
}

impl LoggedConnection {
    pub(super) fn new(queue: &Arc<Queue>, line: Line) -> Self {
        Self(Some(Arc::new(Entry {
            queue: Arc::clone(queue),
            started: Instant::now(),
            bytes_sent: AtomicU64::new(0),
            bytes_received: AtomicU64::new(0),
            line: Mutex::new(line),
        })))
    }

    /// A connection in this session. It begins with the session's fields.
    pub(crate) fn begin_stream(&self) -> Self {
        match &self.0 {
            Some(entry) => Self::new(&entry.queue, entry.line().clone()),
            None => Self::default(),
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Line)) {
        if let Some(entry) = &self.0 {
            change(&mut entry.line());
        }
    }

    pub(crate) fn set_service(&self, transport: Transport, service: &ServicePortId) {
        self.update(|line| {
            line.protocol = transport.as_str();
            line.service = Some(service.clone());
            line.server_name = None;
        });
    }

    /// Records what a client from another cluster asks this cluster for.
    pub(crate) fn set_hello(&self, config: &GatewayConfig, hello: &ClientHello) {
        self.update(|line| {
            line.server_cluster = Some(config.trust.cluster.clone());
            line.path.get_or_insert(Path::Direct);

            let Some(name) = &hello.server_name else {
                return;
            };
            match sni::parse(name) {
                Ok((service, _subset)) => line.service = Some(service),
                Err(_) => line.server_name = Some(printable(name)),
            }
        });
    }

    /// Records the verified certificate of a client.
    pub(crate) fn set_identity(&self, config: &GatewayConfig, identity: &SpiffeId) {
        self.update(|line| {
            let domains = &config.trust.cluster_domains;
            line.client_cluster = domains.get(identity.trust_domain()).cloned();
            line.identity = Some(identity.clone());
        });
    }

    /// Counts an attempt to reach a target for a local client.
    pub(crate) fn count_attempt(&self, config: &GatewayConfig, target: &Target) {
        self.update(|line| line.attempts = Some(line.attempts.unwrap_or(0).saturating_add(1)));
        self.set_target(config, target);
    }

    pub(crate) fn set_target(&self, config: &GatewayConfig, target: &Target) {
        let Target {
            cluster, address, ..
        } = target;

        self.update(|line| {
            line.server_cluster = Some(cluster.clone());
            line.upstream = Some(*address);
            line.via = config.paths.relay_at(cluster, *address).cloned();
            line.is_denied_by_exporter = false;
            line.path = Some(if *cluster == config.trust.cluster {
                Path::Local
            } else {
                Path::to_remote(&config.paths, cluster, *address)
            });
        });
    }

    pub(crate) fn moved(&self, direction: Direction, bytes: usize) {
        let Some(entry) = &self.0 else { return };
        let counter = match direction {
            Direction::ToServer => &entry.bytes_sent,
            Direction::ToClient => &entry.bytes_received,
        };
        counter.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Writes the line of a connection that reached no endpoint.
    pub(crate) fn refused(&self, reason: RefusalReason) {
        let Some(entry) = &self.0 else { return };

        let is_denied_by_exporter = entry.line().is_denied_by_exporter;
        if is_denied_by_exporter {
            entry.finish(Verdict::Denied, "denied_by_exporter");
        } else {
            entry.finish(reason.into(), reason.label());
        }
    }

    /// Writes the line of a connection that was open.
    pub(crate) fn closed(&self, outcome: &RelayOutcome) {
        if let Some(entry) = &self.0 {
            entry.finish(outcome.into(), outcome.label());
        }
    }
}

impl Entry {
    fn line(&self) -> MutexGuard<'_, Line> {
        self.line.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn finish(&self, verdict: Verdict, reason: &'static str) {
        if !self.queue.wants(verdict) {
            return;
        }

        let mut line = self.line().clone();
        line.time = UnixMillis::of(SystemTime::now()).to_rfc3339();
        line.bytes_sent = self.bytes_sent.load(Ordering::Relaxed);
        line.bytes_received = self.bytes_received.load(Ordering::Relaxed);
        line.duration_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        line.verdict = verdict;
        line.reason = reason;
        self.queue.push(line);
    }
}

/// JSON escapes only some control characters, and tools such as `jq -r` print them again.
fn printable(text: &str) -> String {
    let escaped = text.chars().flat_map(char::escape_default);
    escaped.take(MAX_SERVER_NAME).collect()
}
