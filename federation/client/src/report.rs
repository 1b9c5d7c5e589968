//! Renews the cluster's lease and reports its progress. Uses its own stream, so that large publish and watch messages
//! cannot delay renewals.

use std::convert::Infallible;
use std::sync::Arc;

use federation_api::federation as wire;
use federation_model::{CaId, FailoverInputs, FederationView, UnixMillis};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_stream::wrappers::ReceiverStream;

use crate::agent_client::AppliedRevisions;
use crate::connect::{Connection, Connector, call};
use crate::error::ClientError;
use crate::publish::Publication;
use crate::watch::WatchStatus;

/// Status of the cluster's lease.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeaseStatus {
    /// When the lease expires unless renewed, by the leader's clock; absent before the first response.
    pub until: Option<UnixMillis>,
    /// When the last response was received.
    pub last_message_at: Option<Instant>,
    /// The CAs of the clusterset, the signing one first. Empty if the server does not name them.
    pub authorities: Vec<CaId>,
    /// The addresses of the servers. Empty if the server does not name them.
    pub servers: Vec<String>,
    /// Why the last renewal failed, if it did.
    pub problem: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Reporter {
    pub(crate) connector: Connector,
    pub(crate) publication: watch::Receiver<Arc<Publication>>,
    pub(crate) view: watch::Receiver<Arc<FederationView>>,
    pub(crate) watch: watch::Receiver<WatchStatus>,
    pub(crate) applied: AppliedRevisions,
    pub(crate) failover_inputs: watch::Receiver<Arc<FailoverInputs>>,
    pub(crate) version: String,
    pub(crate) status: watch::Sender<LeaseStatus>,
}

impl Reporter {
    pub(crate) async fn run(&mut self) {
        let mut connections = self.connector.connections();
        let mut succeeded = false;
        loop {
            let connection = connections.next(std::mem::take(&mut succeeded)).await;
            let Err(error) = self.stream(connection, &mut succeeded).await;
            let problem = error.chain();
            tracing::debug!(error = problem, "report stream interrupted, trying the next server");
            self.status.send_modify(|status| status.problem = Some(problem));
        }
    }

    async fn stream(
        &mut self,
        connection: Connection,
        succeeded: &mut bool,
    ) -> Result<Infallible, ClientError> {
        let Connection { server, mut stub } = connection;
        let server = server.as_str();
        let limit = self.connector.timing.response_timeout;
        let timed_out = |_| ClientError::Timeout { server: server.to_owned(), limit };
        let ended = || ClientError::StreamEnded { server: server.to_owned() };
        // Outdated reports are not worth queueing.
        let (sender, requests) = mpsc::channel(1);
        let inputs = Arc::clone(&self.failover_inputs.borrow_and_update());
        let first = wire::ReportRequest { outlook: Some(inputs.as_ref().into()), ..self.report() };
        sender.send(first).await.map_err(|_| ended())?;
        let mut responses = call(server, limit, stub.report(ReceiverStream::new(requests))).await?;
        let mut ticks = interval(self.connector.timing.report_interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        loop {
            let response = timeout(limit, responses.message())
                .await
                .map_err(timed_out)?
                .map_err(|status| ClientError::from_status(server, status))?
                .ok_or_else(ended)?;
            *succeeded = true;
            self.status.send_replace(LeaseStatus {
                until: Some(UnixMillis(response.lease_until_unix_millis)),
                last_message_at: Some(Instant::now()),
                authorities: response
                    .authorities
                    .into_iter()
                    .filter_map(|id| id.try_into().ok().map(CaId))
                    .collect(),
                servers: response.servers,
                problem: None,
            });
            tokio::select! {
                _ = ticks.tick() => {}
                // Reported at once, because CA rotations wait for it.
                Ok(()) = self.applied.trust.changed() => {}
            }
            let mut report = self.report();
            // Sent with the next regular report only: these inputs change often, and the servers do not act on them.
            if self.failover_inputs.has_changed().unwrap_or(false) {
                report.outlook = Some(self.failover_inputs.borrow_and_update().as_ref().into());
            }
            timeout(limit, sender.send(report)).await.map_err(timed_out)?.map_err(|_| ended())?;
        }
    }

    fn report(&self) -> wire::ReportRequest {
        let applied = *self.applied.view.borrow();
        // A view keeps its revision while its content does not change. A cluster that has applied the latest view has
        // therefore applied everything that the watch has received.
        let latest = self.view.borrow().revision;
        let received = self.watch.borrow().revision;
        let applied = if applied == latest { received.max(applied) } else { applied };
        wire::ReportRequest {
            instance: self.publication.borrow().registration.instance.to_string(),
            applied_revision: applied.0,
            version: self.version.clone(),
            trusted_revision: self.applied.trust.borrow().0,
            outlook: None,
        }
    }
}
