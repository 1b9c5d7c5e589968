//! The listeners of a pod.
//!
//! Each process takes the first free ports. The rules then move all new connections to it in one
//! step, while the previous process accepts those that were under way. With a shared port, the
//! kernel would reset them when the old listener closes.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use agent_inject::ClientAddress;
use east_west_gateway_data_path::affinity::AffinityTable;
use east_west_gateway_data_path::copy::reset;
use east_west_gateway_data_path::dial::set_socket_options;
use east_west_gateway_data_path::health::HealthTracker;
use federation_kit::netns::Network;
use federation_kit::tasks::Tasks;
use socket2::{Domain, SockRef, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::connection::{Accepted, PodProxy};
use crate::handshake_limit::HandshakeLimit;
use crate::refusals::{self, Refusals, RefusedSets};
use crate::session::Pool;
use crate::state::{Node, Pod};
use crate::{inbound, outbound};

/// The ranges are separate, so that the rules of a crashed process never lead to a listener for the
/// other direction.
const INBOUND_PORTS: Range<u16> = 15_100..15_110;
const OUTBOUND_PORTS: Range<u16> = 15_110..15_120;

const BACKLOG: i32 = 4_096;
/// Maximum number of service ports whose endpoints the proxy remembers for a pod.
const MAX_STICKY_PORTS: usize = 1_024;

/// The pause after an error, such as too many open files.
const ACCEPT_DELAY: Duration = Duration::from_millis(100);

/// Dropping it closes the listeners and their connections.
#[derive(Debug)]
pub(crate) struct Listeners {
    pub(crate) inbound_port: u16,
    pub(crate) outbound_port: u16,
    proxy: Arc<PodProxy>,
    _tasks: Tasks,
}

impl Listeners {
    pub(crate) fn start(
        node: &Arc<Node>,
        pod: Arc<Pod>,
        network: &Arc<Network>,
    ) -> io::Result<Self> {
        let (inbound_port, inbound) =
            network.enter(|| bind(Ipv4Addr::UNSPECIFIED, Ipv6Addr::UNSPECIFIED, INBOUND_PORTS))?;
        let (outbound_port, outbound) =
            network.enter(|| bind(Ipv4Addr::LOCALHOST, Ipv6Addr::LOCALHOST, OUTBOUND_PORTS))?;
        let refused_sets = RefusedSets::open(network, outbound_port)?;
        let health = HealthTracker::default();
        let ended = CancellationToken::new();

        let proxy = Arc::new(PodProxy {
            hedger: Default::default(),
            node: Arc::clone(node),
            budget: node.budgets.for_pod(&pod.name),
            pod,
            network: Arc::clone(network),
            health,
            affinity: AffinityTable::new(MAX_STICKY_PORTS),
            refusals: Refusals::new(),
            client_address: watch::Sender::new(node.settings.client_address),
            sessions: Pool::new(Arc::clone(&node.lifetimes)),
            handshakes: HandshakeLimit::new(),
            ended,
        });

        let tasks = Tasks::new();
        spawn(&tasks, inbound, &proxy, inbound::serve);
        spawn(&tasks, outbound, &proxy, outbound::serve);
        tasks.spawn(
            "refusals",
            refusals::write(Arc::clone(&proxy), refused_sets),
        );

        Ok(Self {
            inbound_port,
            outbound_port,
            proxy,
            _tasks: tasks,
        })
    }

    /// Applies the annotation of the pod to new connections.
    pub(crate) fn set_client_address(&self, annotated: Option<ClientAddress>) {
        let address = annotated.unwrap_or(self.proxy.node.settings.client_address);
        self.proxy.client_address.send_replace(address);
    }

    /// New rules have empty sets.
    pub(crate) fn refill_refusals(&self) {
        self.proxy.refusals.write_again();
    }

    /// False if the pod was missing in a configuration since their start. They would not get its
    /// later policies.
    pub(crate) fn serve(&self, pod: &Arc<Pod>) -> bool {
        Arc::ptr_eq(&self.proxy.pod, pod)
    }
}

impl Drop for Listeners {
    fn drop(&mut self) {
        self.proxy.ended.cancel();
    }
}

fn bind(ipv4: Ipv4Addr, ipv6: Ipv6Addr, ports: Range<u16>) -> io::Result<(u16, Vec<TcpListener>)> {
    for port in ports.clone() {
        match (listen(ipv4.into(), port), listen(ipv6.into(), port)) {
            (Err(error), _) | (_, Err(error)) if error.kind() == io::ErrorKind::AddrInUse => {}
            // IPv6 can be disabled.
            (first, second) => return Ok((port, [first?].into_iter().chain(second).collect())),
        }
    }

    Err(io::Error::other(format!(
        "the ports {} to {} are in use",
        ports.start,
        ports.end - 1
    )))
}

fn listen(address: IpAddr, port: u16) -> io::Result<TcpListener> {
    let address = SocketAddr::new(address, port);
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM.nonblocking(),
        None,
    )?;

    if address.is_ipv6() {
        socket.set_only_v6(true)?;
    }

    socket.set_reuse_address(true)?;
    set_socket_options(&socket);
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

fn spawn<F: Future<Output = ()> + Send + 'static>(
    tasks: &Tasks,
    listeners: Vec<TcpListener>,
    proxy: &Arc<PodProxy>,
    serve: fn(Arc<PodProxy>, Accepted) -> F,
) {
    let permits = Arc::new(Semaphore::new(
        proxy.node.settings.max_connections.get() as usize
    ));

    for listener in listeners {
        let proxy = Arc::clone(proxy);

        let permits = Arc::clone(&permits);
        tasks.spawn("listener", async move {
            loop {
                match listener.accept().await {
                    Ok((stream, source)) => {
                        // Until a proper end, also a crash of the proxy must not look like the end
                        // of the data.
                        reset(&stream);

                        match original_destination(&stream)
                            .zip(Arc::clone(&permits).try_acquire_owned().ok())
                        {
                            Some((destination, permit)) => {
                                let accepted = Accepted {
                                    stream,
                                    source,
                                    destination,
                                    permit,
                                };

                                proxy
                                    .node
                                    .connections
                                    .spawn("connection", serve(Arc::clone(&proxy), accepted));
                            }
                            None => drop(proxy.node.rejected.inc()),
                        }
                    }
                    Err(error) => {
                        tracing::warn!(pod = proxy.pod.name, %error, "cannot accept a connection");
                        tokio::time::sleep(ACCEPT_DELAY).await;
                    }
                }
            }
        });
    }
}

/// `None` if forwarding would loop, or would expose a port on loopback.
fn original_destination(stream: &TcpStream) -> Option<SocketAddr> {
    let socket = SockRef::from(stream);
    let local = stream.local_addr().ok()?;
    let original = if local.is_ipv4() {
        socket.original_dst_v4()
    } else {
        socket.original_dst_v6()
    };

    let original = original.ok()?.as_socket()?;
    let address = original.ip().to_canonical();

    if original != local && !address.is_loopback() && !address.is_unspecified() {
        Some(original)
    } else {
        None
    }
}
