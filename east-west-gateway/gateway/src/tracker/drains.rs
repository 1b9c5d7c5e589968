//! Counts and closes the connections that end at a drained endpoint of the local cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_data_plane::GatewayConfig;
use federation_model::drain::DrainScope;

use super::{CloseReason, ConnectionKind, ConnectionTracker, Entry, TrackedConnection};
use crate::metrics::Direction;

/// Tells the tracker which local endpoint a TCP connection uses.
#[derive(Debug)]
pub struct EndpointRecorder {
    key: u64,
    tracker: ConnectionTracker,
}

impl EndpointRecorder {
    /// `None` while a kept connection has no endpoint.
    pub fn record(&self, endpoint: Option<IpAddr>) {
        if let Some(entry) = self.tracker.lock().tracked.get_mut(&self.key) {
            entry.endpoint = endpoint;
        }
    }
}

impl TrackedConnection {
    /// A handle that remains usable while the relay borrows the connection.
    pub fn endpoint_recorder(&self) -> EndpointRecorder {
        EndpointRecorder {
            key: self.key,
            tracker: self.tracker.clone(),
        }
    }
}

impl Entry {
    /// The completed drains that cover the connection.
    fn drains<'a>(
        &self,
        config: &'a GatewayConfig,
    ) -> impl Iterator<Item = &'a DrainScope> + use<'a> {
        let export = match &self.kind {
            ConnectionKind::Terminated { target, .. } | ConnectionKind::Relayed { target } => {
                Some((target, self.endpoint))
            }
            ConnectionKind::Outbound { port, .. } if self.endpoint.is_some() => {
                Some((port, self.endpoint))
            }
            ConnectionKind::Datagrams(flow)
                if flow.direction == Direction::Ingress || flow.peer.is_none() =>
            {
                Some((&flow.port, Some(flow.to.ip())))
            }
            ConnectionKind::Outbound { .. }
            | ConnectionKind::Datagrams(_)
            | ConnectionKind::Forwarded(_)
            | ConnectionKind::Machine(_) => None,
        };

        export
            .map(|(port, endpoint)| config.drains_covering(&port.service, endpoint))
            .into_iter()
            .flatten()
    }
}

impl ConnectionTracker {
    /// The number of open connections for each completed drain. A connection counts for all drains
    /// that cover it.
    pub fn count_drained(&self, config: &GatewayConfig) -> BTreeMap<DrainScope, u32> {
        let mut counts: BTreeMap<_, _> = config
            .drains
            .keys()
            .map(|scope| (scope.clone(), 0_u32))
            .collect();
        if counts.is_empty() {
            return counts;
        }

        let inner = self.lock();
        let open = inner.tracked.values().filter(|entry| entry.close.is_some());
        for scope in open.flat_map(|entry| entry.drains(config)) {
            if let Some(count) = counts.get_mut(scope) {
                *count = count.saturating_add(1);
            }
        }

        counts
    }

    /// Closes the connections of the drains that close in `config`, and did not in `previous`.
    /// Later connections have no other target, or their client has not seen the drain, so they stay
    /// open.
    pub fn close_drained(&self, previous: &GatewayConfig, config: &GatewayConfig) {
        let closes = |config: &GatewayConfig, scope| {
            config.drains.get(scope).is_some_and(|drain| drain.closes)
        };

        let due: BTreeSet<_> = config
            .drains
            .keys()
            .filter(|scope| closes(config, *scope) && !closes(previous, *scope))
            .collect();
        if due.is_empty() {
            return;
        }

        let mut closed = 0_usize;
        for entry in self.lock().tracked.values_mut() {
            if entry.drains(config).any(|scope| due.contains(scope)) {
                closed += usize::from(entry.close(CloseReason::Drained));
            }
        }

        let scopes: Vec<_> = due.iter().map(ToString::to_string).collect();
        tracing::info!(
            ?scopes,
            closed,
            "closed the remaining connections to drained endpoints"
        );
    }
}
