//! Retries a failing target in place of the clients, whose connections the kernel refuses.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_data_plane::{ServicePortId, Target, Via};
use east_west_gateway_data_path::copy::reset;
use east_west_gateway_data_path::dial::{FirstData, connect_tcp};
use east_west_gateway_data_path::health::HealthKey;
use east_west_gateway_data_path::preamble;
use east_west_gateway_route::health::Failure;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::upstream::{Upstream, dial_target, peer_of};
use crate::probe::RemoteGateway;
use crate::proxy_state::ProxyState;
use crate::tunnel::NotOpened;

/// For this long, the attempts are frequent.
const FREQUENT_FOR: Duration = Duration::from_secs(60);
/// Pause between frequent attempts. `drain --abort-on-errors` needs 20 connections in ten seconds.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
/// Pause between later attempts, and between the probes of a gateway.
const LONG_PAUSE: Duration = Duration::from_secs(1);

/// What a trial connects to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    /// A local endpoint, or the endpoints of one port behind a gateway.
    Endpoint(ServicePortId, Target),
    /// The gateway of another cluster.
    Gateway(RemoteGateway),
}

/// A task that retries a target until this value is dropped.
#[derive(Debug)]
pub(super) struct Trial {
    pub(super) subject: Subject,
    has_failed: Arc<AtomicBool>,
    _task: AbortOnDropHandle<()>,
}

impl Subject {
    pub(super) fn endpoint(port: &ServicePortId, target: &Target) -> Self {
        // A new weight must not restart the trial.
        let target = Target {
            weight: 1,
            ..target.clone()
        };
        Self::Endpoint(port.clone(), target)
    }

    pub(super) fn gateway(target: &Target) -> Self {
        Self::Gateway(peer_of(target))
    }
}

impl Trial {
    /// The results go to the health of `key`.
    pub(super) fn start(proxy: &Arc<ProxyState>, key: HealthKey, subject: Subject) -> Self {
        let proxy = Arc::clone(proxy);
        let has_failed = Arc::<AtomicBool>::default();
        let task = match subject.clone() {
            Subject::Endpoint(port, target) => {
                tokio::spawn(retry(proxy, key, port, target, Arc::clone(&has_failed)))
            }
            Subject::Gateway(gateway) => tokio::spawn(request_probes(proxy, gateway)),
        };

        Self {
            subject,
            has_failed,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Whether the recorded failures are current. Those of an endpoint can be hours old, if other
    /// targets have served the clients since. Gateways are probed all the time.
    pub(super) fn confirms_outage(&self) -> bool {
        matches!(self.subject, Subject::Gateway(_)) || self.has_failed.load(Ordering::Relaxed)
    }

    /// Reports that the target accepts connections again. A connection from another cluster can
    /// show that before the next attempt does. Without this report, the failed attempts would be
    /// the last news about an import that has no clients in this cluster.
    pub(super) fn report_recovery(&self, proxy: &ProxyState) {
        if let Subject::Endpoint(port, target) = &self.subject {
            let recorder = &proxy.traffic.recorder;
            recorder.trial(&port.service, &target.cluster, true);
        }
    }
}

/// On their own, the probes of a failing gateway back off.
async fn request_probes(proxy: Arc<ProxyState>, gateway: RemoteGateway) {
    loop {
        sleep(LONG_PAUSE).await;
        proxy.links.probe_now(gateway.clone());
    }
}

async fn retry(
    proxy: Arc<ProxyState>,
    key: HealthKey,
    port: ServicePortId,
    target: Target,
    has_failed: Arc<AtomicBool>,
) {
    let started = Instant::now();
    loop {
        let result = connect(&proxy, &target).await;
        let recorder = &proxy.traffic.recorder;
        recorder.trial(&port.service, &target.cluster, result.is_ok());

        let Err(failure) = result else {
            proxy.health.record_success(Some(&port), &target);
            // The owner drops this trial meanwhile, unless the target fails again.
            sleep(LONG_PAUSE).await;
            continue;
        };

        proxy.health.record_failure(key.clone(), failure);
        has_failed.store(true, Ordering::Relaxed);

        let is_frequent = started.elapsed() < FREQUENT_FOR;
        sleep(if is_frequent { SHORT_PAUSE } else { LONG_PAUSE }).await;
    }
}

/// Opens a connection, and closes it without data. It succeeds also if a policy denies the
/// connection, or this gateway is at fault: the errors of clients then show the cause.
async fn connect(proxy: &ProxyState, target: &Target) -> Result<(), Failure> {
    // The reset precedes the last packet of the handshake, so the endpoint accepts nothing.
    if target.via == Via::Plain {
        return match connect_tcp(target.address, FirstData::Ours, proxy.limits.dial()).await {
            Ok(half_open) => {
                reset(&half_open);
                Ok(())
            }
            Err(error) => error.failure().map_or(Ok(()), Err),
        };
    }

    let mut server = match dial_target(proxy, target, None, false, None).await {
        Ok(Upstream::Remote(server, _)) if preamble::is_negotiated(server.get_ref().1) => server,
        Ok(Upstream::Tunnelled(Err(NotOpened::Unreachable), _)) => return Err(Failure::Refused),
        Ok(_) => return Ok(()),
        // Unlike a silent address, a failing sidecar stays the last resort of its clients.
        Err(error) if error.failure().is_some() && target.via.reaches_workload() => {
            return Err(Failure::Refused);
        }
        Err(error) => return error.failure().map_or(Ok(()), Err),
    };

    let is_accepted = async {
        preamble::send_key(&mut server, None).await?;
        preamble::read_reply(&mut server).await
    };
    match timeout(proxy.limits.dial() * 3, is_accepted).await {
        Ok(Ok(false)) => Err(Failure::Refused),
        _ => Ok(()),
    }
}
