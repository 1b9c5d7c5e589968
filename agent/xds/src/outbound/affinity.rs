//! Keeps a sidecar on its endpoint while other endpoints come and go, as kube-proxy does for
//! `sessionAffinity: ClientIP`.
//!
//! Envoy has only a hash, which moves clients to new pods. But a sidecar has one client, so the agent
//! chooses its endpoint, and gives that endpoint the first priority. The choice changes only after a
//! report of the Envoy has shown that the client is idle.

mod ports;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_ir::BackendId;
use east_west_gateway_route::ClientKey;

use crate::open_connections::calls::CalledPort;
use crate::resource::{ByName, Resource, ResourceSet};
use crate::upstream::{self, endpoint};

pub(super) use self::ports::{StickyPort, StickyPorts};

/// The default of `sessionAffinityConfig.clientIP.timeoutSeconds`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10_800);
/// In the version of a resource, it precedes the endpoint of an active session. The next agent gets
/// the version back from Envoy.
const VERSION_SEPARATOR: char = '@';

/// The sessions of one sidecar.
#[derive(Debug)]
pub(crate) struct Sessions {
    client: ClientKey,
    by_backend: BTreeMap<BackendId, Session>,
}

#[derive(Debug)]
struct Session {
    port: Arc<StickyPort>,
    /// The candidate that a new session would get.
    by_hash: SocketAddr,
    /// The candidate that gets the calls.
    current: SocketAddr,
    /// `None` while the client is idle.
    last_call: Option<Instant>,
    /// The load assignments for `current`.
    resources: ByName,
}

impl Sessions {
    pub(crate) fn new(client: ClientKey) -> Self {
        Self {
            client,
            by_backend: BTreeMap::new(),
        }
    }

    /// The load assignments for all `ports` of the sidecar. A session whose endpoint has left the
    /// first priority gets another endpoint.
    pub(super) fn assignments(&mut self, ports: Vec<Arc<StickyPort>>) -> ResourceSet {
        let mut before = std::mem::take(&mut self.by_backend);
        for port in ports {
            let id = port.backend.id.clone();
            let session = match before.remove(&id) {
                Some(session) if Arc::ptr_eq(&session.port, &port) => Some(session),
                earlier => Session::new(self.client, port, earlier.as_ref()),
            };
            self.by_backend.extend(session.map(|it| (id, it)));
        }

        let sessions = self.by_backend.values();
        sessions.flat_map(|it| it.resources.clone()).collect()
    }

    /// Takes the ports that the client has called since the last report. Returns whether the load
    /// assignments have changed.
    pub(crate) fn record_calls(&mut self, called: &[CalledPort], now: Instant) -> bool {
        let mut has_changed = false;
        for session in self.by_backend.values_mut() {
            let is_called = called.iter().any(|it| it.matches(&session.port.backend));
            has_changed |= session.advance(is_called, now);
        }
        has_changed
    }

    /// Continues the sessions in the load assignments that Envoy has from an earlier stream. Their
    /// timeouts begin again. Returns whether there are any.
    pub(crate) fn restore(&mut self, held: &[(&str, &str)], now: Instant) -> bool {
        let addresses: BTreeMap<&str, SocketAddr> = held
            .iter()
            .filter_map(|(name, version)| {
                let (_, address) = version.split_once(VERSION_SEPARATOR)?;
                Some((*name, address.parse().ok()?))
            })
            .collect();

        for session in self.by_backend.values_mut() {
            let mut names = session.resources.keys();
            let address = names.find_map(|name| addresses.get(name.as_str()));
            if let Some(address) = address
                && session.port.candidates.contains_key(address)
            {
                session.current = *address;
                session.last_call = Some(now);
                session.encode();
            }
        }
        !addresses.is_empty()
    }
}

impl Session {
    /// `None` if the port has no endpoint.
    fn new(client: ClientKey, port: Arc<StickyPort>, earlier: Option<&Self>) -> Option<Self> {
        let mut order = client.order(&port.candidates, 1, |(address, it)| (**address, it.weight));
        let by_hash = *order.pop()?.0;

        // An idle client can have begun to call since the last report.
        let current = match earlier {
            Some(earlier) if port.candidates.contains_key(&earlier.current) => earlier.current,
            _ => by_hash,
        };
        let mut session = Self {
            current,
            last_call: earlier.and_then(|it| it.last_call),
            resources: ByName::new(),
            by_hash,
            port,
        };
        session.encode();
        Some(session)
    }

    /// Handles a report, and returns whether the load assignments have changed.
    fn advance(&mut self, is_called: bool, now: Instant) -> bool {
        let was_active = self.last_call.is_some();
        let timeout = self.timeout();
        if is_called {
            self.last_call = Some(now);
        }
        self.last_call
            .take_if(|last| now.duration_since(*last) >= timeout);

        let is_active = self.last_call.is_some();
        let moves = !is_active && self.current != self.by_hash;
        if moves {
            self.current = self.by_hash;
        }

        let has_changed = moves || is_active != was_active;
        if has_changed {
            self.encode();
        }
        has_changed
    }

    fn timeout(&self) -> Duration {
        let seconds = self.port.backend.port.affinity_seconds;
        seconds.map_or(DEFAULT_TIMEOUT, |it| Duration::from_secs(it.get().into()))
    }

    fn encode(&mut self) {
        let StickyPort {
            backend,
            candidates,
            fallback,
        } = &*self.port;
        let Some(preferred) = candidates.get(&self.current) else {
            return;
        };

        for name in upstream::names(backend) {
            let first = endpoint::preferred(name.clone(), backend, preferred);
            let mut resource = Resource::with_tail(&first, fallback);
            if self.last_call.is_some() {
                let version = format!("{}{VERSION_SEPARATOR}{}", resource.version, self.current);
                resource.version = version.into();
            }
            self.resources.insert(name, resource);
        }
    }
}
