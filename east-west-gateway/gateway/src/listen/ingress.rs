//! Handles ingress connections: TLS passthrough, mTLS termination, and probes from other gateways.

mod handshake;
mod http_upstream;
mod relayed;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::{ExportedPort, GatewayConfig, HTTP_POOL_ALPN, ServicePortId};
use east_west_gateway_data_path::dial::FirstData;
use east_west_gateway_data_path::standard_metrics::{Reporter, SeriesKey};
use east_west_gateway_route::decide::client_key;
use east_west_gateway_route::pick::{Choice, MAX_ATTEMPTS};
use east_west_gateway_route::select::Candidates;
use east_west_gateway_route::{ClientHello, ClientKey, RefusalReason, authorize, sni};
use federation_trust::verify::VerifiedPeer;
use futures::{FutureExt, TryFutureExt};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

pub(crate) use self::handshake::{accept, verify};
use self::http_upstream::HttpUpstream;
pub(crate) use self::relayed::Relayed;
use crate::access_log::LoggedConnection;
use crate::admission::Admitted;
use crate::applied_config::AppliedConfig;
use crate::forwarded::{ForwardGuard, Purpose};
use crate::metrics::{Direction, Mode};
use crate::probe::ping;
use crate::proxy_state::ProxyState;
use crate::relay::{Close, RelayOutcome};
use crate::reverse::copy::Side;
use crate::tls::{InboundConnection, RequestedAccess, preamble};
use crate::tracker::{CloseReason, ConnectionKind, EndpointRecorder, TrackedConnection};
use crate::{proxy_header, relay, tunnel};

/// The endpoints to try after mTLS was terminated, in order of preference.
pub(crate) fn order(
    route: &ExportedPort,
    subset: &str,
    client: Option<ClientKey>,
) -> Result<Vec<SocketAddr>, RefusalReason> {
    Ok(Candidates::new(route, subset)?
        .for_plaintext(Choice::new(rand::random(), client), MAX_ATTEMPTS))
}

/// Applies session affinity to the endpoints of a connection whose TLS is forwarded.
pub(super) fn prefer_last_endpoint(
    proxy: &ProxyState,
    config: &GatewayConfig,
    hello: &ClientHello,
    endpoints: &mut Vec<SocketAddr>,
) {
    if let Some(key) = client_key(hello)
        && let Some(Ok((port, subset))) = hello.server_name.as_deref().map(sni::parse)
        && let Some(route) = config.ingress.get(&port)
    {
        proxy
            .ingress_affinity
            .prefer_endpoint((&port, key), route, &subset, endpoints);
    }
}

/// Connects to an endpoint, and sends it the ClientHello of the client.
pub(super) async fn relay(
    proxy: &Arc<ProxyState>,
    target: ServicePortId,
    endpoints: &[SocketAddr],
    inbound: InboundConnection,
) -> Result<Box<Relayed>, RefusalReason> {
    let purpose = Purpose::Passthrough(target.clone());
    purpose.check_limits(proxy, inbound.client)?;
    inbound
        .reservation
        .enter(&proxy.unverified, purpose.handshake_step(), inbound.client);

    let mut tracked = proxy
        .tracker
        .register(ConnectionKind::Relayed { target })
        .map_err(refusal)?;
    let (endpoint, mut server) = proxy.dial_endpoint(endpoints, FirstData::Ours).await?;
    tracked.endpoint_recorder().record(Some(endpoint.ip()));
    inbound.log.update(|line| line.upstream = Some(endpoint));
    tracked.log = inbound.log;
    tracked
        .log
        .moved(relay::Direction::ToServer, inbound.bytes.len());

    server
        .write_all(&inbound.bytes)
        .await
        .map_err(|_| RefusalReason::Unreachable)?;
    proxy
        .metrics
        .bytes(Direction::Ingress)
        .from_client
        .inc_by(inbound.bytes.len() as u64);

    let guard = ForwardGuard::new(proxy, purpose, inbound.client, &inbound.reservation);
    let client = Side::new(inbound.stream, inbound.is_proxied, &inbound.bytes, &[]);
    Ok(Relayed::to_endpoint(
        [client, Side::direct(server)],
        tracked,
        guard,
    ))
}

/// Completes the same handshake as for an accepted client, and then refuses the connection.
pub(super) async fn refuse(
    proxy: &ProxyState,
    applied: Arc<AppliedConfig>,
    reason: RefusalReason,
    inbound: InboundConnection,
) -> Result<(), RefusalReason> {
    accept(proxy, applied, RequestedAccess::Denied(reason), inbound).await?;
    Err(reason)
}

/// Terminates the TLS of another gateway's probe and responds to it.
pub(super) async fn respond_to_probe(
    proxy: &ProxyState,
    applied: Arc<AppliedConfig>,
    inbound: InboundConnection,
) -> Result<(), RefusalReason> {
    let (client, caller) =
        accept(proxy, Arc::clone(&applied), RequestedAccess::Probe, inbound).await?;
    let domains = &applied.config.trust.cluster_domains;
    let cluster = domains
        .get(caller.id.trust_domain())
        .ok_or(RefusalReason::UnknownCallerDomain)?
        .clone();
    drop(applied);
    tokio::select! {
        () = ping::respond(client, &proxy.records, &cluster) => {}
        () = proxy.draining.cancelled() => {}
    }
    Ok(())
}

/// Terminates mTLS and relays the connection to an endpoint of the subset if the client is
/// authorized.
pub(super) async fn terminate(
    proxy: &Arc<ProxyState>,
    applied: Arc<AppliedConfig>,
    (target, subset): (ServicePortId, String),
    inbound: InboundConnection,
) -> Result<(), RefusalReason> {
    let from = inbound.client;
    let log = inbound.log.clone();
    let is_http_pool = inbound
        .hello
        .alpn
        .iter()
        .any(|offered| **offered == *HTTP_POOL_ALPN.as_bytes());

    let (mut client, caller) = accept(
        proxy,
        applied,
        RequestedAccess::Service(target.clone()),
        inbound,
    )
    .await?;

    let mut terminated = Terminated::register(proxy, target, caller, log)?;
    let limit = Duration::from_secs(proxy.limits.handshake_seconds);
    let client_key =
        preamble::read_client_key(&mut client, Some(ClientKey::of(from.ip())), limit).await?;
    let server = match terminated.connect(proxy, &subset, from, client_key).await {
        Err(reason) if reason.is_hidden() => return Err(reason),
        server => server,
    };

    let (mut client, mut server) = preamble::send_reply(client, server).await?;
    let Terminated { call, tracked, .. } = &mut terminated;
    client.get_ref().0.get_ref().set_close(Close::Reset);

    let outcome = if is_http_pool {
        let count_refusal = |reason: &RefusalReason| proxy.metrics.connection_refused(*reason);
        let connect = || {
            call.connect(proxy, &subset, from, client_key)
                .inspect_err(count_refusal)
                .boxed()
        };

        let mut server = HttpUpstream::new(server, &connect, &call.endpoint);
        call.relay(proxy, tracked, &mut client, &mut server, |close, server| {
            server.set_close(close)
        })
        .await
    } else {
        call.relay(proxy, tracked, &mut client, &mut server, Close::set)
            .await
    };

    // A reset would discard a response that is still on a long link: the last one before the
    // gateway stops, or an early one of an application that has not read the request.
    let socket = client.get_mut().0.get_mut();
    match outcome {
        RelayOutcome::Finished | RelayOutcome::Closed(CloseReason::Draining) => {
            socket.set_close(Close::Orderly);
        }
        RelayOutcome::Failed(_) if is_http_pool => socket.set_close(Close::Orderly),
        _ => socket.reset(),
    }

    Ok(())
}

/// Serves a client that opens connections in a session.
pub(super) async fn serve_session(
    proxy: &Arc<ProxyState>,
    applied: Arc<AppliedConfig>,
    inbound: InboundConnection,
    retired: &CancellationToken,
) -> Result<(), RefusalReason> {
    let from = inbound.client;
    let log = inbound.log.clone();
    let (client, caller) = accept(proxy, applied, RequestedAccess::Session, inbound).await?;
    Box::pin(tunnel::server::serve(
        proxy, client, caller, from, retired, log,
    ))
    .await
}

/// A connection of an authorized client to a service port.
#[derive(Debug)]
pub(crate) struct Terminated {
    call: Call,
    tracked: TrackedConnection,
    _admitted: Admitted,
}

impl Terminated {
    /// Checks whether the client may call the service.
    pub(crate) fn register(
        proxy: &ProxyState,
        target: ServicePortId,
        caller: VerifiedPeer,
        log: LoggedConnection,
    ) -> Result<Self, RefusalReason> {
        let kind = ConnectionKind::Terminated {
            target: target.clone(),
            caller: caller.clone().into(),
        };

        let mut tracked = proxy
            .tracker
            .register(kind)
            .map_err(|reason| match reason {
                CloseReason::TrustWithdrawn if proxy.bundles.load().revokes(&caller) => {
                    RefusalReason::Revoked
                }
                other => refusal(other),
            })?;

        let current = proxy.current();
        let cluster = current.as_ref().and_then(|it| {
            it.config
                .trust
                .cluster_domains
                .get(caller.id.trust_domain())
        });

        let _admitted = proxy.admission.admit(&target, cluster)?;
        tracked.log = log.clone();

        Ok(Self {
            call: Call {
                target,
                caller,
                endpoint: tracked.endpoint_recorder(),
                log,
            },
            tracked,
            _admitted,
        })
    }

    /// Connects to an endpoint of the subset, and names the client to it if the service wants that.
    pub(crate) async fn connect(
        &self,
        proxy: &ProxyState,
        subset: &str,
        client: SocketAddr,
        key: Option<ClientKey>,
    ) -> Result<TcpStream, RefusalReason> {
        self.call.connect(proxy, subset, client, key).await
    }

    /// Forwards data until the connection ends.
    pub(crate) async fn relay(
        mut self,
        proxy: &ProxyState,
        mut client: impl AsyncRead + AsyncWrite + Unpin,
        mut server: TcpStream,
    ) {
        self.call
            .relay(
                proxy,
                &mut self.tracked,
                &mut client,
                &mut server,
                Close::set,
            )
            .await;
    }
}

/// The client and the service port of a [`Terminated`] connection.
#[derive(Debug)]
struct Call {
    target: ServicePortId,
    caller: VerifiedPeer,
    endpoint: EndpointRecorder,
    log: LoggedConnection,
}

impl Call {
    async fn connect(
        &self,
        proxy: &ProxyState,
        subset: &str,
        client: SocketAddr,
        key: Option<ClientKey>,
    ) -> Result<TcpStream, RefusalReason> {
        let applied = proxy.current().ok_or(RefusalReason::NotReady)?;
        let route = authorize(&applied.config, &self.target, &self.caller.id)?.service;
        let key = if route.sticky { key } else { None };
        let mut order = order(route, subset, key)?;
        if let Some(key) = key {
            proxy
                .ingress_affinity
                .prefer_endpoint((&self.target, key), route, subset, &mut order);
        }

        let (endpoint, mut server) = proxy
            .dial_endpoint(&order, FirstData::Unknown)
            .await
            .inspect_err(|reason| {
                proxy.count(|| self.series().failed(*reason));
            })?;

        self.endpoint.record(Some(endpoint.ip()));
        self.log.update(|line| line.upstream = Some(endpoint));

        if route.proxy_protocol {
            let name_client = async {
                let header = proxy_header::encode(client, server.peer_addr()?, &self.caller.id)?;
                server.write_all(&header).await
            };
            name_client
                .await
                .map_err(|_disconnected| RefusalReason::Unreachable)?;
        }

        Ok(server)
    }

    fn series(&self) -> SeriesKey {
        SeriesKey::new(
            Reporter::Destination,
            &self.target.service,
            Some(&self.caller),
        )
    }

    async fn relay<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        proxy: &ProxyState,
        tracked: &mut TrackedConnection,
        client: &mut (impl AsyncRead + AsyncWrite + Unpin),
        server: &mut S,
        set_close: impl Fn(Close, &S),
    ) -> RelayOutcome {
        let bytes = proxy.metrics.bytes(Direction::Ingress);
        let _open = proxy
            .metrics
            .connection_opened(Direction::Ingress, Mode::Terminate);
        tracked.counted = proxy.count(|| self.series());

        let set_close = |close, _client: &_, server: &_| set_close(close, server);
        let outcome = relay::relay(
            client,
            server,
            &bytes,
            &proxy.relay_limits,
            tracked,
            set_close,
        )
        .await;
        proxy.record_close(&self.log, &outcome);

        let Self { target, caller, .. } = self;
        tracing::debug!(caller = %caller.id, service = %target.service, port = target.port, outcome = outcome.label(), "connection closed");
        outcome
    }
}

/// Converts the reason for closing a connection into the reason for refusing a new one.
pub(crate) fn refusal(reason: CloseReason) -> RefusalReason {
    match reason {
        CloseReason::NoLongerAllowed(reason) => reason,
        CloseReason::TrustWithdrawn => RefusalReason::UnknownIssuer,
        CloseReason::NoLongerImported => RefusalReason::UnknownName,
        CloseReason::TargetGone | CloseReason::Drained => RefusalReason::NoEndpoint,
        CloseReason::Silent => RefusalReason::Unreachable,
        CloseReason::Draining => RefusalReason::NotReady,
    }
}
