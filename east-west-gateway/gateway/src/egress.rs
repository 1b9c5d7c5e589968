//! Listeners for local clients of imported services. They are bound to the VIPs of the imports, or
//! to ports on the gateway's own addresses. On Kubernetes, kube-proxy forwards the VIPs to these
//! ports.
//!
//! A listener that cannot be bound is reported and retried, and does not affect the others. A
//! listener that is no longer needed is closed immediately. Its open connections remain and are
//! checked by the connection tracker. A TCP port has no listener while it has no target, or an
//! [outage](outages).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{EgressListener, ServicePortId};
use federation_kit::drain::DrainWatcher;
use federation_kit::readiness::ReadinessGate;
use tokio::sync::watch;

pub(crate) mod clients;
mod connection;
mod listener_slot;
mod outages;
pub(crate) mod peer_watchdog;
pub(crate) mod policies;
pub mod socket;
pub mod state;
#[cfg(test)]
mod tests;
mod trial;
pub(crate) mod upstream;

use listener_slot::{BindMode, ListenerSlot};
use outages::Outages;
pub use state::{EgressState, ListenerState, ListenerStatus};

use crate::applied_config::AppliedConfig;
use crate::proxy_state::ProxyState;
use crate::transport::Transport;

/// How often the listeners follow the health of their targets.
const HEALTH_INTERVAL: Duration = Duration::from_millis(100);

/// Settings of the egress listeners.
#[derive(Debug)]
pub struct EgressOptions {
    /// Whether egress is enabled.
    pub enabled: bool,
    /// Own addresses, for imports with an assigned port.
    pub listen: Vec<IpAddr>,
    /// Maximum number of listeners. Others fail with an error.
    pub max_listeners: usize,
}

/// Manages the egress listeners.
#[derive(Debug)]
pub struct Egress {
    proxy: Arc<ProxyState>,
    options: EgressOptions,
    state: watch::Sender<EgressState>,
    slots: BTreeMap<Address, ListenerSlot>,
    outages: Outages,
    /// Released after the first attempt to bind the listeners.
    first: Option<ReadinessGate>,
}

/// Where a listener is bound.
type Address = (Transport, SocketAddr);

/// The desired listener at an address.
#[derive(Debug)]
struct DesiredListener<'a> {
    target: &'a ServicePortId,
    mode: BindMode,
}

impl Egress {
    /// Creates the manager without listeners. `first` is released after the first attempt to bind
    /// listeners.
    pub fn new(
        proxy: Arc<ProxyState>,
        options: EgressOptions,
        first: Option<ReadinessGate>,
    ) -> Self {
        let state = watch::Sender::new(EgressState::default());
        Self {
            proxy,
            options,
            state,
            slots: BTreeMap::new(),
            outages: Outages::default(),
            first,
        }
    }

    /// The state of the listeners.
    pub fn subscribe(&self) -> watch::Receiver<EgressState> {
        self.state.subscribe()
    }

    /// Keeps the listeners in sync with the configuration until the drain begins, which closes
    /// them.
    pub async fn run(mut self, drain: DrainWatcher) {
        let mut changes = self.proxy.subscribe();
        loop {
            let current = changes.borrow_and_update().clone();
            if let Some(applied) = &current {
                self.reconcile(applied).await;
                self.first = None;
            }

            let retry_at = self.slots.values().filter_map(ListenerSlot::retry_at).min();
            let retry = async {
                match retry_at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };

            tokio::select! {
                () = drain.wait() => return,
                changed = changes.changed() => if changed.is_err() { return },
                () = retry => {}
                () = self.outages_changed(current.as_deref()) => {}
            }
        }
    }

    async fn outages_changed(&mut self, applied: Option<&AppliedConfig>) {
        let Some(applied) = applied else {
            return std::future::pending().await;
        };

        loop {
            tokio::time::sleep(HEALTH_INTERVAL).await;
            if self.outages.update(&self.proxy, &applied.config) {
                return;
            }
        }
    }

    async fn reconcile(&mut self, applied: &AppliedConfig) {
        self.outages.update(&self.proxy, &applied.config);
        let (mut desired, mut closed) = desired(applied, &self.options);
        closed.extend(self.take_refusing(&mut desired, applied));
        self.close_unwanted(&desired).await;

        let mut listening = self
            .slots
            .values()
            .filter(|slot| slot.is_listening())
            .count();

        let max_listeners = self.options.max_listeners;

        for (address, DesiredListener { target, mode }) in &desired {
            let slot = self
                .slots
                .entry(*address)
                .or_insert_with(|| ListenerSlot::new((*target).clone(), *mode));
            let before = slot.is_listening();
            let limit_error = || too_many_listeners(desired.len(), max_listeners);

            slot.advance(
                *address,
                &self.proxy,
                listening < max_listeners,
                limit_error,
            )
            .await;
            listening += usize::from(!before && slot.is_listening());
        }

        self.publish(applied, closed);
    }

    /// Removes the TCP listeners whose connections would fail.
    fn take_refusing(
        &self,
        desired: &mut BTreeMap<Address, DesiredListener<'_>>,
        applied: &AppliedConfig,
    ) -> Vec<ListenerStatus> {
        let would_fail = |port: &ServicePortId| {
            let listener = applied.config.egress.get(port);
            listener.is_some_and(|it| it.groups.is_empty()) || self.outages.contains(port)
        };

        desired
            .extract_if(.., |(transport, _), listener| {
                *transport == Transport::Tcp && would_fail(listener.target)
            })
            .map(|((transport, listen), listener)| ListenerStatus {
                transport,
                listen,
                target: listener.target.clone(),
                state: ListenerState::Refusing,
            })
            .collect()
    }

    /// Closes listeners that are not needed, or that serve another service. Runs first, to free
    /// their addresses.
    async fn close_unwanted(&mut self, desired: &BTreeMap<Address, DesiredListener<'_>>) {
        let is_desired = |address: &Address, slot: &mut ListenerSlot| {
            desired
                .get(address)
                .is_some_and(|desired| desired.target == &slot.target)
        };

        let unwanted = self
            .slots
            .extract_if(.., |address, slot| !is_desired(address, slot));
        let closing: Vec<_> = unwanted
            .filter_map(|(address, slot)| Some((address, slot.close()?)))
            .collect();

        for ((transport, address), accepting) in closing {
            // Already aborted. Waiting ensures that the address is free afterwards.
            let _aborted = accepting.await;
            tracing::info!(%address, protocol = transport.as_str(), "egress listener closed");
        }
    }

    fn publish(&self, applied: &AppliedConfig, closed: Vec<ListenerStatus>) {
        let slots = self.slots.iter().map(|(listen, slot)| slot.status(*listen));
        let listeners = slots.chain(closed).collect();
        let state = EgressState {
            version: Some(applied.version.clone()),
            listeners,
        };
        for name in ListenerState::NAMES {
            self.proxy.metrics.set_listeners(name, state.count(name));
        }

        self.state.send_if_modified(|before| {
            let changed = *before != state;
            *before = state;
            changed
        });
    }
}

/// Returns the desired listener for each address, and the failed listeners whose address is
/// assigned twice.
fn desired<'a>(
    applied: &'a AppliedConfig,
    options: &EgressOptions,
) -> (BTreeMap<Address, DesiredListener<'a>>, Vec<ListenerStatus>) {
    let mut desired = BTreeMap::new();
    let mut conflicts = Vec::new();
    if !options.enabled {
        return (desired, conflicts);
    }

    let tcp = applied
        .config
        .egress
        .iter()
        .map(|port| (Transport::Tcp, port));

    let udp = applied
        .config
        .udp_egress
        .iter()
        .map(|port| (Transport::Udp, port));

    for (transport, (target, port)) in tcp.chain(udp) {
        for (listen, mode) in listen_addresses(target, port, options) {
            let existing = desired
                .entry((transport, listen))
                .or_insert(DesiredListener { target, mode });

            if existing.target != target {
                let existing = existing.target;
                let error = format!(
                    "the address is used by {}:{}",
                    existing.service, existing.port
                );
                let state = ListenerState::Failed(error);

                conflicts.push(ListenerStatus {
                    transport,
                    listen,
                    target: target.clone(),
                    state,
                });
            }
        }
    }

    (desired, conflicts)
}

/// The listen addresses for a port of an import.
fn listen_addresses(
    target: &ServicePortId,
    port: &EgressListener,
    options: &EgressOptions,
) -> Vec<(SocketAddr, BindMode)> {
    match port.listen_port {
        Some(own) => {
            let mode = BindMode::OwnAddress {
                only_address: options.listen.len() == 1,
            };
            options
                .listen
                .iter()
                .map(|ip| (SocketAddr::new(*ip, own.get()), mode))
                .collect()
        }
        None => port
            .vip
            .iter()
            .map(|vip| (SocketAddr::new(*vip, target.port.get()), BindMode::Vip))
            .collect(),
    }
}

fn too_many_listeners(desired: usize, max_listeners: usize) -> String {
    format!(
        "{desired} listeners are required, but the limit of open files allows only {max_listeners}: raise the limit to \
         at least twice the number of listeners"
    )
}
