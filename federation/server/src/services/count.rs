//! `Count`: tells agents how many requests count against limits for all clusters.

use std::sync::Arc;
use std::time::Duration;

use federation_api::convert::request_counts::request_counts;
use federation_api::federation as wire;
use federation_model::{ClusterId, InstanceId};
use futures::stream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::{Status, Streaming};

use super::{Context, ResponseStream, stopping};
use crate::limits::StreamSlot;

/// Interval without changes. Agents notice from this that the stream works.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long changes are collected.
const DELAY: Duration = Duration::from_millis(10);

struct Count {
    context: Arc<Context>,
    cluster: ClusterId,
    requests: Streaming<wire::CountRequest>,
    changes: watch::Receiver<u64>,
    /// The number of the last change that the agent knows.
    sent: u64,
    _slot: StreamSlot,
}

pub(super) fn count(
    context: Arc<Context>,
    cluster: ClusterId,
    slot: StreamSlot,
    requests: Streaming<wire::CountRequest>,
) -> ResponseStream<wire::CountResponse> {
    let changes = context.health.live.counts.changes();
    let count = Count {
        context,
        cluster,
        requests,
        changes,
        sent: 0,
        _slot: slot,
    };

    Box::pin(stream::unfold(Some(count), |count| async {
        let mut count = count?;
        match count.next().await {
            Ok(Some(response)) => Some((Ok(response), Some(count))),
            Ok(None) => None,
            Err(status) => Some((Err(status), None)),
        }
    }))
}

impl Count {
    async fn next(&mut self) -> Result<Option<wire::CountResponse>, Status> {
        let changed = async {
            loop {
                if self.sent < *self.changes.borrow_and_update() {
                    sleep(DELAY).await;

                    let counts = self
                        .context
                        .health
                        .live
                        .counts
                        .of_others(&self.cluster, &mut self.sent);
                    if !counts.is_empty() {
                        return counts;
                    }
                } else if self.changes.changed().await.is_err() {
                    return Vec::new();
                }
            }
        };

        let received = async {
            loop {
                let received = self.requests.message().await;
                let request =
                    received.inspect_err(|status| self.context.count_stream_error(status))?;
                let Some(request) = request else {
                    return Ok(());
                };
                record(&self.context, &self.cluster, request)?;
            }
        };

        tokio::select! {
            counts = timeout(INTERVAL, changed) => {
                let counts = counts.unwrap_or_default().iter().map(Into::into).collect();
                Ok(Some(wire::CountResponse { counts }))
            }
            ended = received => ended.map(|()| None),
            () = self.context.drain.wait() => Err(stopping()),
        }
    }
}

fn record(
    context: &Context,
    cluster: &ClusterId,
    request: wire::CountRequest,
) -> Result<(), Status> {
    let instance: InstanceId = request
        .instance
        .parse()
        .map_err(|error| context.refuse_invalid("invalid", &error))?;
    context.check_instance(cluster, &instance)?;

    let counts = request_counts(request.counts)
        .map_err(|error| context.refuse_invalid("invalid", &error))?;
    context
        .health
        .live
        .counts
        .record(cluster, counts, context.node.now());
    Ok(())
}
