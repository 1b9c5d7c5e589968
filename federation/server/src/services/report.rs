//! `Report`: receives heartbeats of an agent. Each message renews the lease of its cluster.

use std::sync::Arc;
use std::time::Duration;

use federation_api::federation as wire;
use federation_model::{
    ClusterId, Command, FailoverInputs, Incarnation, InstanceId, Lease, Revision,
};
use futures::stream;
use prost::Message as _;
use tonic::{Code, Status, Streaming};

use super::{AgentStatus, Context, ResponseStream, stopping};
use crate::health::live::ConnectedAgent;
use crate::limits::StreamSlot;

/// Maximum length of an agent's version, in bytes.
const MAX_VERSION_BYTES: usize = 64;
/// How long to wait until this server has applied a committed renewal.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

struct Report {
    context: Arc<Context>,
    cluster: ClusterId,
    requests: Streaming<wire::ReportRequest>,
    _slot: StreamSlot,
    _connected: ConnectedAgent,
}

pub(super) fn report(
    context: Arc<Context>,
    cluster: ClusterId,
    slot: StreamSlot,
    requests: Streaming<wire::ReportRequest>,
) -> ResponseStream<wire::ReportResponse> {
    let _connected = context.health.live.connect(&cluster);
    let report = Report {
        context,
        cluster,
        requests,
        _slot: slot,
        _connected,
    };

    Box::pin(stream::unfold(Some(report), |report| async {
        let mut report = report?;
        match report.next().await {
            Ok(Some(response)) => Some((Ok(response), Some(report))),
            Ok(None) => None,
            Err(status) => Some((Err(status), None)),
        }
    }))
}

impl Report {
    async fn next(&mut self) -> Result<Option<wire::ReportResponse>, Status> {
        let context = &self.context;
        let request = tokio::select! {
            received = self.requests.message() => received.inspect_err(|status| context.count_stream_error(status))?,
            () = context.drain.wait() => return Err(stopping()),
        };
        let Some(request) = request else {
            return Ok(None);
        };
        context.report_rates.wait(&self.cluster).await;
        context
            .report_rates
            .charge(&self.cluster, request.encoded_len());
        let instance: InstanceId = request
            .instance
            .parse()
            .map_err(|error| context.refuse_invalid("invalid", &error))?;
        if request.version.len() > MAX_VERSION_BYTES {
            return Err(context.refuse(
                Code::InvalidArgument,
                "invalid",
                "the version is too long",
            ));
        }
        let inputs = request.outlook.map(FailoverInputs::try_from).transpose();
        let inputs = inputs.map_err(|error| context.refuse_invalid("invalid", &error))?;
        context.check_agent_version(&self.cluster, &request.version)?;
        context.admit_reporter(Incarnation(request.incarnation))?;

        let status = AgentStatus {
            applied_revision: request.applied_revision,
            version: request.version,
        };

        let cluster = self.cluster.clone();
        let applied = Revision(request.trusted_revision);
        let mut commands = vec![Command::RenewLease {
            cluster: cluster.clone(),
            instance: instance.clone(),
        }];
        // Sent only when a rotation waits for it: leases are renewed every few seconds, rotations
        // are rare.
        if context
            .node
            .read(|state, _| state.awaits_confirmation(&cluster, applied))
        {
            let cluster = cluster.clone();
            let instance = instance.clone();
            commands.push(Command::ConfirmTrust {
                cluster,
                instance,
                applied,
            });
        }
        let is_unchanged = |reported: &FailoverInputs| {
            context
                .node
                .read(|state, _| match state.failover_inputs().get(&cluster) {
                    Some(known) => **known == *reported,
                    None => *reported == FailoverInputs::default(),
                })
        };
        if let Some(inputs) = inputs.filter(|reported| !is_unchanged(reported)) {
            commands.push(Command::PutFailoverInputs {
                cluster,
                instance,
                inputs: Arc::new(inputs),
            });
        }
        let revision = context.commit_all(commands).await?;
        context.reports.record(&self.cluster, status, revision);
        let lease_end_millis = self.lease_end(revision).await;
        let authorities = context
            .trust
            .bundles()
            .load()
            .ca_ids(context.trust.clusterset());
        let authorities = authorities.iter().map(|ca| ca.0.to_vec()).collect();
        let servers = context.agent_addresses().unwrap_or_default();
        Ok(Some(wire::ReportResponse {
            lease_until_unix_millis: lease_end_millis,
            authorities,
            servers,
            revoked_digest: context
                .trust
                .server_bundles()
                .load()
                .revoked_digest(context.trust.clusterset()),
        }))
    }

    /// The end of the lease in this server's applied state. If this server lags, the earlier end is
    /// the safe answer.
    async fn lease_end(&self, revision: Revision) -> u64 {
        self.context
            .node
            .wait_applied(revision, CATCH_UP_TIMEOUT)
            .await;

        self.context.node.read(
            |state, _| match state.cluster(&self.cluster).map(|c| &c.lease) {
                Some(Lease::Held { until, .. }) => until.0,
                _ => 0,
            },
        )
    }
}
