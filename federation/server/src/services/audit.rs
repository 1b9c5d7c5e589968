//! `Audit`: streams the audit log from this server's applied state.

use std::collections::VecDeque;
use std::sync::Arc;

use federation_api::federation as wire;
use federation_model::Revision;
use federation_model::audit::Record;
use futures::stream;
use tokio::sync::watch;
use tonic::Status;

use super::{Context, ResponseStream, stopping};

/// Records read at once. The state is not locked while they are sent.
const PAGE: usize = 256;

struct Audit {
    context: Arc<Context>,
    applied: watch::Receiver<Revision>,
    after: u64,
    follow: bool,
    pending: VecDeque<Record>,
}

pub(super) fn audit(
    context: Arc<Context>,
    request: &wire::AuditRequest,
) -> ResponseStream<wire::AuditRecord> {
    let applied = context.node.applied();
    let after = request.after;
    let follow = request.follow;

    let audit = Audit {
        context,
        applied,
        after,
        follow,
        pending: VecDeque::new(),
    };

    Box::pin(stream::unfold(Some(audit), |audit| async {
        let mut audit = audit?;
        match audit.next().await {
            Ok(Some(record)) => Some((Ok(wire_record(&record)), Some(audit))),
            Ok(None) => None,
            Err(status) => Some((Err(status), None)),
        }
    }))
}

impl Audit {
    async fn next(&mut self) -> Result<Option<Record>, Status> {
        loop {
            if let Some(record) = self.pending.pop_front() {
                return Ok(Some(record));
            }

            // Marked before the state is read, so that an entry applied in between wakes the next
            // round.
            self.applied.mark_unchanged();

            let after = self.after;
            let context = &self.context;
            self.pending = context
                .node
                .read(|state, _| state.audit().after(after).take(PAGE).cloned().collect());

            if let Some(last) = self.pending.back() {
                self.after = last.number;
                continue;
            }

            if !self.follow {
                return Ok(None);
            }

            tokio::select! {
                changed = self.applied.changed() => changed.map_err(|_| stopping())?,
                () = self.context.drain.wait() => return Err(stopping()),
            }
        }
    }
}

pub(super) fn wire_record(record: &Record) -> wire::AuditRecord {
    let origin = record.origin();
    let values = record.values.as_deref();

    wire::AuditRecord {
        number: record.number,
        revision: record.revision.0,
        at_unix_millis: record.at.0,
        actor: record.actor.name(),
        action: record.change.action().to_owned(),
        subject: record.change.subject(),
        source: origin.source.map(|it| it.to_string()).unwrap_or_default(),
        via: origin.via.map(|it| it.to_string()).unwrap_or_default(),
        old_value: values.map(|it| it.old.clone()).unwrap_or_default(),
        new_value: values.map(|it| it.new.clone()).unwrap_or_default(),
    }
}
