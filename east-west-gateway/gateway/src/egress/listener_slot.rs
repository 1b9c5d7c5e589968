//! An egress listener, including its retries.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::ServicePortId;
use east_west_gateway_data_path::dial::set_socket_options;
use federation_kit::backoff::Backoff;
use federation_kit::bind::{self, BindError};
use federation_kit::exit::chain;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::state::{ListenerState, ListenerStatus};
use super::{Address, connection, socket};
use crate::proxy_state::ProxyState;
use crate::transport::Transport;
use crate::{datagrams, listen};

/// Minimum and maximum delay between attempts to bind an address.
const RETRY_DELAY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(15));

/// How an address is bound.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BindMode {
    /// A VIP, which may not be assigned to this machine yet.
    Vip,
    /// An own address of the gateway.
    OwnAddress {
        /// Whether it is the only address for this port.
        only_address: bool,
    },
}

/// One of several addresses of the gateway.
const SHARED_PORT: BindMode = BindMode::OwnAddress {
    only_address: false,
};

/// An egress listener.
#[derive(Debug)]
pub(super) struct ListenerSlot {
    pub(super) target: ServicePortId,
    mode: BindMode,
    state: SlotState,
}

#[derive(Debug)]
enum SlotState {
    /// Not tried yet.
    New,
    /// Accepting connections in a task that ends with this value.
    Listening(AbortOnDropHandle<()>),
    /// Failed; will be retried.
    Failed {
        error: String,
        backoff: Backoff,
        retry_at: Instant,
    },
}

impl ListenerSlot {
    pub(super) fn new(target: ServicePortId, mode: BindMode) -> Self {
        Self {
            target,
            mode,
            state: SlotState::New,
        }
    }

    /// Stops the accept task and returns it. The address is free when the task has ended.
    pub(super) fn close(self) -> Option<AbortOnDropHandle<()>> {
        match self.state {
            SlotState::Listening(accepting) => {
                accepting.abort();
                Some(accepting)
            }
            SlotState::New | SlotState::Failed { .. } => None,
        }
    }

    pub(super) fn is_listening(&self) -> bool {
        matches!(&self.state, SlotState::Listening(accepting) if !accepting.is_finished())
    }

    /// Time of the next attempt, if the last one failed.
    pub(super) fn retry_at(&self) -> Option<Instant> {
        match &self.state {
            SlotState::Failed { retry_at, .. } => Some(*retry_at),
            SlotState::New | SlotState::Listening(_) => None,
        }
    }

    /// Binds the address if an attempt is due. If `has_capacity` is false, the listener fails with
    /// the error `limit_error`.
    pub(super) async fn advance(
        &mut self,
        (transport, address): Address,
        proxy: &Arc<ProxyState>,
        has_capacity: bool,
        limit_error: impl FnOnce() -> String,
    ) {
        let backoff = match &self.state {
            SlotState::Listening(accepting) if !accepting.is_finished() => return,
            SlotState::Failed { retry_at, .. } if *retry_at > Instant::now() => return,
            SlotState::Failed { backoff, .. } => backoff.clone(),
            SlotState::New | SlotState::Listening(_) => Backoff::new(RETRY_DELAY.0, RETRY_DELAY.1),
        };

        if !has_capacity {
            self.failed(address, limit_error(), backoff, proxy);
            return;
        }

        let shared = Arc::clone(proxy);
        let target = self.target.clone();
        let serving = match transport {
            Transport::Tcp => self
                .bind(address)
                .await
                .map(|listener| tokio::spawn(accept(listener, shared, target))),
            Transport::Udp => socket::bind_udp(address, self.mode != SHARED_PORT)
                .map(|socket| tokio::spawn(datagrams::egress::serve(socket, shared, target))),
        };

        match serving {
            Ok(serving) => {
                tracing::info!(%address, protocol = transport.as_str(), service = %self.target.service, "egress listener opened");
                self.state = SlotState::Listening(AbortOnDropHandle::new(serving));
            }
            Err(error) => self.failed(address, chain(&error).to_string(), backoff, proxy),
        }
    }

    async fn bind(&self, address: SocketAddr) -> Result<TcpListener, BindError> {
        match self.mode {
            BindMode::Vip => bind::tcp(address).await.inspect(set_socket_options),
            BindMode::OwnAddress { only_address } => socket::bind(address, only_address),
        }
    }

    fn failed(
        &mut self,
        address: SocketAddr,
        error: String,
        mut backoff: Backoff,
        proxy: &ProxyState,
    ) {
        proxy.metrics.bind_failures.inc();

        // Logged once. The status page and reports show the current error.
        if matches!(self.state, SlotState::New) {
            tracing::warn!(%address, service = %self.target.service, error, "cannot open egress listener, retrying");
        }

        let retry_at = Instant::now() + backoff.next_delay();
        self.state = SlotState::Failed {
            error,
            backoff,
            retry_at,
        };
    }

    pub(super) fn status(&self, (transport, listen): Address) -> ListenerStatus {
        let state = match &self.state {
            SlotState::Listening(_) => ListenerState::Listening,
            SlotState::New => ListenerState::Failed("not tried yet".to_owned()),
            SlotState::Failed { error, .. } => ListenerState::Failed(error.clone()),
        };

        ListenerStatus {
            transport,
            listen,
            target: self.target.clone(),
            state,
        }
    }
}

/// Accepts connections until aborted. Open connections have their own tasks and continue.
async fn accept(listener: TcpListener, proxy: Arc<ProxyState>, target: ServicePortId) {
    loop {
        let accepted = listen::accept(&listener, &proxy).await;
        let handled = connection::handle(Arc::clone(&proxy), accepted, target.clone());
        proxy.connections.spawn("egress connection", handled);
    }
}
