//! Receives the configuration and the certificate from the agent.
//!
//! Each configuration is validated, written to disk, and then applied. The last good one stays
//! active while the agent is unavailable, also after a restart of the gateway.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_api::gateway::gateway_control_client::GatewayControlClient;
use agent_api::gateway_config::drains::connections_to_wire;
use agent_api::{MAX_LOCAL_MESSAGE_BYTES, gateway as wire};
use agent_data_plane::proxy_timing::GATEWAY_CONNECTION_DURATION;
use east_west_gateway_data_path::agent::AgentChannel;

use east_west_gateway_data_path::traffic::REPORT_INTERVAL;
use federation_api::convert::diagnostics::denials_to_wire;
use federation_kit::backoff::Backoff;
use federation_kit::build_info;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::readiness::ReadinessGate;
use federation_kit::renewal::RenewalSchedule;
use federation_model::drain::DrainScope;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_util::task::AbortOnDropHandle;

pub mod agent_status;
mod apply;
mod certificate;
mod local_addresses;
mod peer_records;
mod probe_reporter;
mod startup_hold;
pub mod store;
pub mod validate;

pub use agent_status::AgentStatus;
use agent_status::SessionError;
pub use east_west_gateway_data_path::agent::AgentEndpoint;
use probe_reporter::ProbeReporter;
use startup_hold::StartupHold;
pub use store::Store;

use crate::egress::EgressState;
use crate::probe::PeerLinks;
use crate::proxy_state::ProxyState;

/// Minimum and maximum delay between connection attempts to the agent.
const RECONNECT_DELAY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(3));
/// Timeout of one call to the agent.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

type AgentClient = GatewayControlClient<AgentChannel>;

/// Readiness gates; each is released when its condition is met.
#[derive(Debug)]
pub struct ReadinessGates {
    /// Waits for the first configuration.
    pub configuration: Option<ReadinessGate>,
    /// Waits for the first certificate.
    pub identity: Option<ReadinessGate>,
}

/// Watches the agent for configurations, and reports status to it.
#[derive(Debug)]
pub struct ConfigSource {
    name: String,
    agent: AgentEndpoint,
    proxy: Arc<ProxyState>,
    store: Store,
    egress: watch::Receiver<EgressState>,
    links: PeerLinks,
    agent_status: watch::Sender<AgentStatus>,
    gates: ReadinessGates,
    hold: Arc<StartupHold>,
    schedule: RenewalSchedule,
    last_result: Option<ApplyResult>,
    /// Counted with each traffic report, and when a drain appears or ends.
    drained_connections: BTreeMap<DrainScope, u32>,
}

/// Result of the last configuration that was received.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ApplyResult {
    version: String,
    /// False if the configuration was rejected.
    applied: bool,
    problems: Vec<String>,
}

/// Parameters of [`ConfigSource::start`].
#[derive(Debug)]
pub struct ConfigSourceParts {
    /// Name of the gateway.
    pub name: String,
    /// How to reach the agent.
    pub agent: AgentEndpoint,
    /// The state to update.
    pub proxy: Arc<ProxyState>,
    /// The files of the gateway.
    pub store: Store,
    /// State of the egress listeners.
    pub egress: watch::Receiver<EgressState>,
    /// Probe results.
    pub links: PeerLinks,
    /// Readiness gates to release.
    pub gates: ReadinessGates,
}

impl ConfigSource {
    /// Restores the certificate and the configuration from disk, if they exist.
    pub fn start(parts: ConfigSourceParts) -> Self {
        let ConfigSourceParts {
            name,
            agent,
            proxy,
            store,
            egress,
            links,
            mut gates,
        } = parts;

        let mut source = Self {
            hold: StartupHold::new(Arc::clone(&proxy), gates.configuration.take()).into(),
            name,
            agent,
            proxy,
            store,
            egress,
            links,
            agent_status: watch::Sender::new(AgentStatus::default()),
            gates,
            schedule: RenewalSchedule::default(),
            last_result: None,
            drained_connections: BTreeMap::new(),
        };

        local_addresses::restore(&source.proxy, &source.store);
        source.restore_identity();
        source.restore_configuration();
        source
    }

    /// The state of the connection to the agent.
    pub fn agent_status(&self) -> watch::Receiver<AgentStatus> {
        self.agent_status.subscribe()
    }

    /// Watches the agent until the drain begins. The configuration stays active during the drain.
    pub async fn run(mut self, drain: DrainWatcher) {
        let hold = Arc::clone(&self.hold);
        let _deadline = AbortOnDropHandle::new(tokio::spawn(hold.release_at_deadline()));

        let mut backoff = Backoff::new(RECONNECT_DELAY.0, RECONNECT_DELAY.1);
        loop {
            let Err(error) = tokio::select! {
                () = drain.wait() => return,
                outcome = self.session(&mut backoff) => outcome,
            };
            self.log_disconnect(&error);

            tokio::select! {
                () = drain.wait() => return,
                () = backoff.wait() => {}
            }
        }
    }

    /// Logs each reason once, because there may be many attempts.
    fn log_disconnect(&self, error: &SessionError) {
        let now = AgentStatus {
            connected: false,
            problem: Some(error.text()),
        };

        let before = self.agent_status.send_replace(now.clone());
        if before != now {
            tracing::warn!(
                error = now.problem,
                "agent unavailable, keeping the last configuration"
            );
        }
    }

    fn restore_identity(&mut self) {
        match self.store.load_identity() {
            Ok(Some(identity)) if identity.not_after() > std::time::SystemTime::now() => {
                tracing::info!(id = %identity.id(), "certificate restored");
                self.proxy.identity.set(identity);
                self.gates.identity = None;
            }
            Ok(Some(_expired)) => tracing::warn!("ignoring expired certificate on disk"),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(error = %chain(&error), "ignoring invalid certificate on disk")
            }
        }
    }

    async fn session(
        &mut self,
        backoff: &mut Backoff,
    ) -> Result<std::convert::Infallible, SessionError> {
        // During a CA rotation, the configuration contains the new CA before the CA file does.
        let own = self
            .proxy
            .current()
            .and_then(|applied| applied.own_bundle().cloned());
        let connection = self.agent.open(own).await?;
        let mut client = AgentClient::new(connection.channel.clone())
            .max_decoding_message_size(MAX_LOCAL_MESSAGE_BYTES);
        let ca_replaced = connection.ca_replaced();
        tokio::pin!(ca_replaced);

        let mut stream = client
            .watch(self.watch_request())
            .await
            .map_err(SessionError::Watch)?
            .into_inner();

        // A task, so that new pods do not wait for the calls below.
        let local_clients = local_addresses::follow(
            Arc::clone(&self.proxy),
            connection.channel.clone(),
            self.store.clone(),
        );
        let _local_clients = AbortOnDropHandle::new(tokio::spawn(local_clients));
        let records = peer_records::follow(Arc::clone(&self.proxy), connection.channel.clone());
        let _records = AbortOnDropHandle::new(tokio::spawn(records));
        let mut machines = Box::pin(crate::machines::follow(
            Arc::clone(&self.proxy),
            connection.channel,
        ));

        let mut denial = None;
        let mut reported = None;
        let mut probe_reporter = ProbeReporter::new(
            &self.name,
            &self.links,
            self.proxy.metrics.peer_traffic.clone(),
        );
        let mut traffic_reports = interval(REPORT_INTERVAL);
        traffic_reports.set_missed_tick_behavior(MissedTickBehavior::Delay);

        loop {
            let domain = self
                .proxy
                .current()
                .map(|applied| applied.config.trust.trust_domain.clone());
            let renewal_due = self.renewal_due(domain.as_ref());

            tokio::select! {
                message = stream.message() => {
                    let message = message.map_err(SessionError::Watch)?.ok_or(SessionError::StreamClosed)?;
                    backoff.reset();
                    self.set_connected();
                    self.handle_message(message).await?;
                }
                () = renewal_due => {}
                never = &mut machines => match never {},
                () = &mut ca_replaced => return Err(SessionError::CaReplaced),
                changed = self.egress.changed() => changed.map_err(|_| SessionError::StreamClosed)?,
                () = probe_reporter.changed() => probe_reporter.report(&mut client).await,
                _ = traffic_reports.tick() => {
                    report_traffic(&self.name, &self.proxy, &mut client).await;
                    let previous_denial = std::mem::replace(&mut denial, self.proxy.local_clients.problem());
                    if !self.count_drained_connections() && denial == previous_denial {
                        continue;
                    }
                }
            }

            self.renew_if_due(&mut client).await;
            self.report(&mut client, &mut reported).await?;
        }
    }

    fn watch_request(&self) -> wire::WatchRequest {
        wire::WatchRequest {
            gateway: self.name.clone(),
            version: build_info::version().to_owned(),
            // An agent of release 0.5 uses a feature only if its flag is set.
            selects_endpoints: true,
            accepts_patches: true,
            keeps_connections: self.proxy.relay_limits.idle > GATEWAY_CONNECTION_DURATION,
            knows_paths: true,
            filters_clients: true,
        }
    }

    fn set_connected(&self) {
        let before = self.agent_status.send_replace(AgentStatus {
            connected: true,
            problem: None,
        });
        if !before.connected {
            tracing::info!("connected to the agent");
        }
    }

    /// Returns whether a count has changed.
    fn count_drained_connections(&mut self) -> bool {
        let Some(applied) = self.proxy.current() else {
            return false;
        };
        let counts = self.proxy.tracker.count_drained(&applied.config);
        std::mem::replace(&mut self.drained_connections, counts) != self.drained_connections
    }

    /// Reports the result of the last configuration after the egress listeners have been updated,
    /// and again when the result, the certificate or the number of drained connections changes.
    async fn report(
        &self,
        client: &mut AgentClient,
        reported: &mut Option<wire::ReportRequest>,
    ) -> Result<(), SessionError> {
        let Some(ApplyResult {
            version,
            applied,
            problems,
        }) = self.last_result.clone()
        else {
            return Ok(());
        };

        let mut problems = problems;
        {
            let egress = self.egress.borrow();
            if applied && egress.version.as_ref() != Some(&version) {
                return Ok(());
            }
            problems.extend(egress.problems());
        }

        problems.extend(self.proxy.local_clients.problem());

        let request = wire::ReportRequest {
            gateway: self.name.clone(),
            version,
            problems,
            authority: self.signer(),
            certificate: self.proxy.identity.lifetime().map(Into::into),
            drained_connections: connections_to_wire(&self.drained_connections),
        };
        if reported.as_ref() == Some(&request) {
            return Ok(());
        }

        // Limited in time, so that a slow agent does not delay the next configuration.
        let timed_out = |_| tonic::Status::deadline_exceeded("the agent did not respond in time");
        let response = timeout(CALL_TIMEOUT, client.report(request.clone()))
            .await
            .map_err(timed_out);

        response
            .and_then(|response| response)
            .map_err(SessionError::Report)?;
        *reported = Some(request);
        Ok(())
    }
}

/// Sends the traffic, the denials and the reached limits since the last report. They are lost if
/// the agent does not respond.
async fn report_traffic(name: &str, proxy: &ProxyState, agent: &mut AgentClient) {
    let request = wire::CalledRequest {
        denials: denials_to_wire(&proxy.denials.take()),
        reached_limits: proxy.metrics.reached_limits.take(name),
        ..wire::CalledRequest::from(&proxy.traffic.take())
    };

    if request != wire::CalledRequest::default()
        && let Ok(Err(status)) = timeout(CALL_TIMEOUT, agent.called(request)).await
    {
        tracing::debug!(%status, "the agent did not accept the traffic statistics");
    }
}
